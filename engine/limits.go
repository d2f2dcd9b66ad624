package engine

import (
	"cmp"
	"math"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// Limits bounds the engine's internal queues. Limits on network and disk formats are in package wire. The zero value of
// a field selects its default. Only simulations change these values, using small ones so that the limits are actually
// reached and tested.
//
// The limits in bytes hold for each group, in addition to Config.MemoryBudget for the whole node. Their defaults follow
// the budget, and are given here for a budget of 1 GiB.
type Limits struct {
	// Memory replaces Config.MemoryBudget as the memory that the groups share, and has no minimum.
	Memory int64

	// PeerItems and PeerBytes limit the number and total size of the frames from peers that are queued for a group's
	// event loop. They should allow at least 128 frames, the most that a peer sends in response to one catch-up request
	// (Fetch). Excess frames are dropped, and their senders retransmit them. The defaults are 65536 and 128 MiB.
	PeerItems int
	PeerBytes int

	// ClientBytes bounds the memory used by blocks queued for a group's loop and by pending queries. Requests beyond it
	// get ErrBusy. Each request counts as at least 2 KiB, which also bounds their number (64 MiB / 2 KiB =
	// 32768). The budget is separate from PeerBytes so that clients cannot starve peers. The commands of
	// pending Group.Do calls have a budget of their own, twice as large. The default is 64 MiB.
	ClientBytes int64

	// SyncBacklog bounds the size of a group's records waiting to be synced, including the messages that wait for those
	// records. Above it, the loop proposes nothing and drops peer frames that would add to the backlog, until the disk
	// catches up. The bound can be exceeded by the output of one loop iteration. The default is 128 MiB.
	SyncBacklog int64

	// ApplyBacklog bounds the size of the chosen slots waiting for the state machine. It is enforced like SyncBacklog.
	// The default is 128 MiB.
	ApplyBacklog int64

	// ReceiverItems and ReceiverBytes bound the received snapshot chunks waiting to be written. Excess chunks are
	// dropped and retransmitted. The defaults, 256 and 64 MiB, hold all that a sender keeps in flight.
	ReceiverItems int
	ReceiverBytes int

	// Sessions bounds the number of client sessions per group. It affects the replicated state, so it must be the same
	// on every node. The default is wire.SessionsMax.
	Sessions int

	// Frame is the memory used by the largest frame that carries a batch. It is not enforced, only used to compute
	// other bounds. The default is wire.FrameMax.
	Frame int64

	// TailBytes is how much of a group's applied log stays in memory when no peer or subscriber needs older slots. The
	// default is 2 MiB. A group keeps less if the node cannot spare it.
	TailBytes int64

	// PieceBytes is the smallest piece into which a frame is cut on a slow link. The default is 4 KiB.
	PieceBytes int

	// BusyGroups is the number of groups with slots in flight for which a node lengthens the heartbeat interval of its
	// leaders by one step. The default is 8.
	BusyGroups int
}

// withDefaults returns l with every zero field set to its default.
func (l Limits) withDefaults(c *Config) Limits {
	queue := c.queueBytes()
	l.Memory = cmp.Or(l.Memory, c.MemoryBudget)
	l.PeerItems = cmp.Or(l.PeerItems, 1<<16)
	l.PeerBytes = cmp.Or(l.PeerBytes, 2*queue)
	l.ClientBytes = cmp.Or(l.ClientBytes, int64(max(queue, 2*wire.QueryBytesMax)))
	l.SyncBacklog = cmp.Or(l.SyncBacklog, 2*int64(queue))
	l.ApplyBacklog = cmp.Or(l.ApplyBacklog, 2*int64(queue))
	l.ReceiverItems = cmp.Or(l.ReceiverItems, 256)
	l.ReceiverBytes = cmp.Or(l.ReceiverBytes, queue)
	l.Sessions = cmp.Or(l.Sessions, wire.SessionsMax)
	l.Frame = cmp.Or(l.Frame, wire.FrameMax)
	l.TailBytes = cmp.Or(l.TailBytes, 2<<20)
	l.PieceBytes = cmp.Or(l.PieceBytes, 4<<10)
	l.BusyGroups = cmp.Or(l.BusyGroups, 8)
	return l
}

// queueBytes returns the size of a typical part of the memory budget. It is capped so that twice as much fits in an int.
func (c *Config) queueBytes() int {
	return int(min(max(c.MemoryBudget, budget.Min)/16, math.MaxInt/2, 1<<40))
}

// slotBytesMin returns the least that a slot counts toward SnapshotBytes and RetainBytes. In the modes basic and fast,
// each slot of the log stays in memory, and a small budget cannot afford the half million that the defaults allow.
func (c *Config) slotBytesMin() int64 {
	const smallSlot = 128
	if c.Mode == paxos.ModeMulti || c.MemoryBudget >= budget.Default {
		return 0
	}
	return smallSlot * budget.Default / c.MemoryBudget
}

// snapshotBytesMax returns how much the log may grow between two snapshots. The engine takes large snapshots less
// often, so the result is a multiple of SnapshotBytes. On an auxiliary node, which takes no snapshots, it is
// SnapshotBytes itself.
func (c *Config) snapshotBytesMax() int64 {
	if c.auxiliary() {
		return c.SnapshotBytes
	}
	return snapshotStretch * c.SnapshotBytes
}

// logBytesMax returns the size limit for a group's log. At the limit, the group accepts no commands until a snapshot
// succeeds. Failing snapshots therefore stall the group instead of exhausting memory.
//
// The limit is about twice the size that the log reaches in normal operation. That size is the sum of:
//
//   - the growth between two snapshots (snapshotBytesMax)
//   - the log retained for lagging peers (RetainBytes, or up to pinFactor times as much; mode multi counts no more)
//   - a few frames, because the log is trimmed only at slot boundaries
//
// The limit also leaves space for the slots that are waiting to be applied. It rises with a large state; see
// snapshotter.Keeper.ExtraLog.
func (c *Config) logBytesMax(l *Limits) int64 {
	return 2*c.snapshotBytesMax() + (pinFactor+2)*c.RetainBytes + l.ApplyBacklog + 4*l.Frame
}

// Limits that cannot be configured.
const (
	// pinFactor bounds the log kept for peers that are catching up, as a multiple of Config.RetainBytes. In mode multi,
	// twice the size of a snapshot is added.
	pinFactor = 4

	// snapshotStretch bounds the log growth between two large snapshots, as a multiple of Config.SnapshotBytes.
	snapshotStretch = 4
)
