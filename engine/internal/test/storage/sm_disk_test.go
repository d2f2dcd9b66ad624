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
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// With Save alone, a node would trim its log and then be unable to start.
func TestSimpleRefusesSaveWithoutLoad(t *testing.T) {
	_, err := rig.OpenSimple(t.TempDir(), io.Discard, engine.Simple{Save: func(io.Writer) error { return nil }})
	if err == nil || !strings.Contains(err.Error(), "Simple.Load") {
		t.Fatal(err)
	}
}

// A state that survives a restart gets the log's commands twice. The node must say so, but not for an empty state.
func TestStateThatIsNotEmptyIsReported(t *testing.T) {
	t.Parallel()
	dir, state := t.TempDir(), []byte("header")
	sm := engine.Simple{
		Do:   func(cmd []byte) []byte { state = append(state, cmd...); return nil },
		Save: func(w io.Writer) error { _, err := w.Write(state); return err },
		Load: func(r io.Reader) (err error) { state, err = io.ReadAll(r); return err },
	}
	for i, kept := range []bool{false, false, true} {
		if !kept {
			state = []byte("header")
		}
		var log bytes.Buffer
		node, err := rig.OpenSimple(dir, &log, sm)
		if err != nil {
			t.Fatal(err)
		}
		testcluster.Eventually(t, "a write", func() bool {
			_, err := node.Group(1).Propose(t.Context(), []byte("x"))
			return err == nil
		})
		if err := node.Close(); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(log.String(), "does not seem to be empty") != kept {
			t.Errorf("start %d:\n%s", i+1, &log)
		}
	}
}

type wrongCommit struct{ engine.Simple }

func (wrongCommit) Open(string) (string, error) { return "", nil }
func (wrongCommit) Commit(string) error         { return nil }
func (wrongCommit) Close() error                { return nil }

type closer struct{ engine.Simple }

func (closer) Close() error { return nil }

// books has a method SetTime, which only a pointer to it has.
type books struct {
	engine.Simple
	date time.Time
}

func (b *books) SetTime(date time.Time) { b.date = date }

// A state machine that narrowly misses an optional interface must get a warning, and must still start.
func TestNearMissesAreReported(t *testing.T) {
	t.Parallel()
	for want, machines := range map[string][]engine.StateMachine{
		"DiskStateMachine": {wrongCommit{}, &wrongCommit{}}, "Clocked": {books{}}, "": {closer{}, &books{}},
	} {
		for _, sm := range machines {
			var log bytes.Buffer
			n, err := rig.OpenSimple(t.TempDir(), &log, sm)
			if err != nil {
				t.Fatal(err)
			}
			n.Close()
			if strings.Contains(log.String(), "is not an engine."+want) != (want != "") {
				t.Errorf("%T: want a warning about %q, got:\n%s", sm, want, &log)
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
