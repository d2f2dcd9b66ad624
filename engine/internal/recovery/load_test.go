package recovery

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/base/doubt"
	"github.com/paxbench/paxbench/wire"
)

// testHost is a node whose groups have no snapshots.
type testHost struct {
	Host
	Applier
	s *Settings
}

func (h testHost) Paxos(g wire.GroupID) paxos.Config                  { return h.s.Paxos(g) }
func (h testHost) NewGroup(*paxos.Config) (Snapshots, Applier, error) { return h, h, nil }
func (testHost) Machine() api.StateMachine                            { return nil }
func (testHost) RecoveryReason() string                               { return "" }
func (testHost) Latest() (*snapshot.File, error)                      { return nil, snapshot.ErrNone }
func (testHost) Recovered(wire.Slot, bool) error                      { return nil }

// start loads the directory of s with the options in l, and returns whether the node must recover its votes.
func start(s Settings, l Loader) (recovering bool, err error) {
	l.Settings, l.Host, l.Log, l.Tuning.SegmentBytes = s, testHost{s: &s}, slog.New(slog.DiscardHandler), 1<<20
	log, err := l.OpenLog()
	if err != nil {
		return false, err
	}
	states, err := l.Load()
	for _, st := range states {
		st.Close()
	}
	return l.Evidence.Verdict() != doubt.Intact, errors.Join(err, log.Close())
}

// TestKindsOfStart takes one directory through a series of starts. A node must never vote from an empty directory
// unless it is new, or from a directory that was made for other settings.
func TestKindsOfStart(t *testing.T) {
	s := Settings{Dir: t.TempDir(), FS: vfs.NewMem(), Node: 1, Cluster: 7, Groups: 2, GroupsFixed: true,
		Members: map[wire.NodeID]string{1: "", 2: "", 3: ""}}
	if _, err := start(s, Loader{}); !errors.Is(err, wal.ErrNotBootstrapped) {
		t.Errorf("an empty directory: %v", err)
	}
	for _, l := range []Loader{{Bootstrap: true}, {}, {Unattended: true}} {
		if recovering, err := start(s, l); recovering || err != nil {
			t.Fatalf("%+v: recovering: %v, %v", l, recovering, err)
		}
	}
	other := s
	other.Groups = 3
	if _, err := start(other, Loader{}); !errors.As(err, new(*api.GroupsError)) {
		t.Errorf("another number of groups: %v", err)
	}
	other = s
	other.Mode = paxos.ModeBasic
	if _, err := start(other, Loader{}); !errors.As(err, new(*wal.IdentityError)) {
		t.Errorf("another mode: %v", err)
	}
	for _, l := range []Loader{{Rejoin: true}, {}} { // the second start must remember the first
		if recovering, err := start(s, l); !recovering || err != nil {
			t.Errorf("%+v: recovering: %v, %v", l, recovering, err)
		}
	}
	if got := Examine(s); !got.Whole || !got.CanRejoin() || len(got.Members) != 3 {
		t.Errorf("situation: %+v", got)
	}
}

func (testHost) Replayed(wire.Slot, int64) {}
