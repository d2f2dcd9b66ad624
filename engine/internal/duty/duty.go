// Package duty holds a node's small duties, and defines what any duty sees of its node. A duty is work beside the
// path of a command, such as watching a certificate. Larger ones have a package each, and engine/duties.go lists them all.
package duty

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// Node is a node as its duties see it. Package engine fills it in while it opens the node, and changes nothing once the
// duties run.
type Node struct {
	Host

	ID        wire.NodeID
	Auxiliary []wire.NodeID
	Mode      paxos.Mode
	Quorums   paxos.Quorums
	Tick      time.Duration
	Log       *slog.Logger
	Stopping  <-chan struct{} // closed when the node fails or is closed

	WAL    WAL
	Groups []*Group // indexed by group ID - 1
}

// Host has the node's clocks and network, which a simulation replaces.
type Host interface {
	Now() int64      // nanoseconds on the lease clock
	WallTime() int64 // nanoseconds since the Unix epoch

	// Send passes a report to the same duty on a peer. It bypasses flow control, and may deliver the report at once.
	Send(to wire.NodeID, kind wire.Kind, report []byte)
	// Fail stops the node.
	Fail(error)
}

// WAL is the part of the write-ahead log that duties use.
type WAL interface {
	Stats() wal.Stats
	Holders() []wire.GroupID
	LimitSegments(bytes int64)
}

// IsAuxiliary reports whether this node holds no state.
func (n *Node) IsAuxiliary() bool { return slices.Contains(n.Auxiliary, n.ID) }

// Members returns the members of the first group, which stands for all of them.
func (n *Node) Members() *replica.Members { return n.Groups[0].Loop.Members() }

// Leads reports whether this node leads g.
func (n *Node) Leads(g *Group) bool { return g.Loop.Leader() == n.ID }

// Peers returns the other members and read replicas of all groups, in ascending order.
func (n *Node) Peers() []wire.NodeID {
	var ids []wire.NodeID
	for _, g := range n.Groups {
		ids = append(ids, g.Loop.Members().Replicas()...)
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id wire.NodeID) bool { return id == n.ID })
}

// Sleep waits for d, and reports whether the node is still running.
func (n *Node) Sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-n.Stopping:
		return false
	}
}

// Within returns a context that ends after the given duration or when the node stops. Each step of a connection's
// handshake restarts the duration.
func (n *Node) Within(limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := await.WithIdleTimeout(context.Background(), limit)
	go func() {
		select {
		case <-n.Stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// Group holds the stages of one group.
type Group struct {
	ID        wire.GroupID
	Loop      *replica.Loop
	Applier   *apply.Applier
	Snapshots *snapshotter.Keeper
	Store     *datadir.StoreWatch // nil unless the state machine is a DiskStateMachine; set by the Scrubber

	Propose func(cmd []byte, done api.CommandDone) error // see engine.Group.Go
}

// RetrySnapshot asks the applier to take a snapshot, or to commit, if that is overdue.
func (g *Group) RetrySnapshot() { g.Applier.RetrySnapshot(g.Loop.LogBytes(), g.Applier.Applied()) }

// StateBytes returns the size of the state, or else of its store's files. It is 0 if both are unknown.
func (g *Group) StateBytes() int64 {
	if n := g.Applier.Sizes.StateSize().Bytes; n > 0 || g.Store == nil {
		return int64(n)
	}
	return g.Store.Bytes.Load()
}
