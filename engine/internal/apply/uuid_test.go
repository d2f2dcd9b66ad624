package apply

import (
	"io"
	"log/slog"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

type uuidHost struct{ *testHost }

func (uuidHost) LearnedUUID(UUID)                                 {}
func (uuidHost) OwnMembers(m paxos.Memberships) paxos.Memberships { return m }

// TestSnapshotReplacesUUID loads a snapshot from before a recovery as a new cluster, and then one from after it.
// Checkpoints are loaded in the same way. With the old UUID, the replica would give sessions other IDs than its peers.
func TestSnapshotReplacesUUID(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	h := uuidHost{&testHost{}}
	a := New(Config{Requests: request.NewTracker(nil, 1<<20, nil), Log: log, Latency: h,
		Snapshots: snapshotter.New(snapshotter.Config{Dir: dir, Cluster: 7, Group: 1, First: 1 << 30, Every: 1 << 30,
			EveryMax: 1 << 30, Log: log}, keeperHost{})}, h, &counter{})
	uuids := []UUID{{wire.FoundingMin + 1<<40, true}, {wire.FoundingMin + 2<<40, true}}
	for i, uuid := range uuids {
		head := frozen{members: AppendMembers(nil, paxos.Config{Nodes: []wire.NodeID{1}}.Founding(), uuid, 0),
			sessions: session.New(session.Limits{}).View()}
		meta := snapshot.Meta{Cluster: 7, Group: 1, Slot: wire.Slot(i + 1), Ballot: wire.NewBallot(1, 1)}
		if _, _, err := snapshot.Write(nil, dir, meta, head.encodeHead); err != nil {
			t.Fatal(err)
		}
		f, err := snapshot.Latest(nil, dir, 7, 1)
		if err == nil {
			err = a.decode(f, func(io.Reader) error { return nil })
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	opened := choose(t, a, 3, 0, 0)
	if a.Step(); opened.Session != uuids[1].session(3, 0) {
		t.Errorf("the session's ID is %x, want %x", opened.Session, uuids[1].session(3, 0))
	}
}
