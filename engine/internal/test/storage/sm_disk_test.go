package storage

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// With Save alone, a node would trim its log and then be unable to start.
func TestSimpleRefusesSaveWithoutLoad(t *testing.T) {
	_, err := rig.OpenSimple(t.TempDir(), io.Discard, engine.Simple{Save: func(io.Writer) error { return nil }})
	if err == nil || !strings.Contains(err.Error(), "Simple.Load") {
		t.Fatal(err)
	}
}

type wrongCommit struct{ engine.Simple }

func (wrongCommit) Open(string) (string, error) { return "", nil }
func (wrongCommit) Commit(string) error         { return nil }
func (wrongCommit) Close() error                { return nil }

type wrongMigrate struct{ engine.Simple }

func (wrongMigrate) MigrateVersion(from, to int) {}

type closer struct{ engine.Simple }

func (closer) Close() error { return nil }

// books has a method SetTime, which only a pointer to it has.
type books struct {
	engine.Simple
	date time.Time
}

func (b *books) SetTime(date time.Time) { b.date = date }

// A state machine that narrowly misses an optional interface would run without it, so Open must refuse it.
func TestNearMissesAreRefused(t *testing.T) {
	t.Parallel()
	for want, machines := range map[string][]engine.StateMachine{
		"DiskStateMachine": {wrongCommit{}, &wrongCommit{}}, "Clocked": {books{}}, "Migrator": {wrongMigrate{}},
		"": {closer{}, &books{}},
	} {
		for _, sm := range machines {
			n, err := rig.OpenSimple(t.TempDir(), io.Discard, sm)
			if err == nil {
				n.Close()
			}
			if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), "is not an engine."+want) {
				t.Errorf("%T: want an error about %q, got %v", sm, want, err)
			}
		}
	}
}

// A log without times comes from a build that never called SetTime. Replaying it must give the same state, and the node
// must say that the engine will call the method from now on.
func TestOldCommandsKeepTheirOwnTime(t *testing.T) {
	t.Parallel()
	dir, b := t.TempDir(), &books{}
	var booked []int
	b.Do = func(cmd []byte) []byte {
		if string(cmd) == "open" {
			b.SetTime(time.Date(2001, 2, 3, 0, 0, 0, 0, time.UTC))
		}
		booked = append(booked, b.date.Year())
		return nil
	}
	for i, sm := range []engine.StateMachine{b.Simple, b} {
		var log bytes.Buffer
		booked = nil
		n, err := rig.OpenSimple(dir, &log, sm)
		if err != nil {
			t.Fatal(err)
		}
		for _, cmd := range []string{"open", "book"}[i:] {
			if _, err := n.Group(1).Do(t.Context(), []byte(cmd)); err != nil {
				t.Fatal(err)
			}
		}
		n.Close()
		if booked[1] != 2001 || i == 1 && booked[2] <= 2001 || strings.Count(log.String(), "method SetTime") != i {
			t.Errorf("start %d: the bookings have the years %v, and the log is:\n%s", i+1, booked, &log)
		}
	}
}

// watchedClose is a store that calls a function when it is closed.
type watchedClose struct {
	engine.DiskStateMachine
	closing func()
}

func (s watchedClose) Close() error {
	s.closing()
	return s.DiskStateMachine.Close()
}

// A store may take seconds to close. Peers that expect its node to lead wait until they see the transport close.
func TestTransportClosesBeforeStore(t *testing.T) {
	var served error
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
			return watchedClose{rig.NewDiskTally(g), func() { served = c.Transport.Serve(nil) }}
		}
	})
	c.Stop(1)
	if !errors.Is(served, transport.ErrClosed) {
		t.Errorf("while the store closes, Serve returns %v", served)
	}
}
