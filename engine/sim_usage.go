package engine

import (
	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// Indexes into the slice returned by GroupDriver.Usage.
const (
	usedMailboxItems = iota
	usedMailboxBytes
	usedClients
	usedBatcher
	usedInflights
	usedReadBatches
	usedReadsCore
	usedReadsApplied
	usedSync
	usedApply
	usedLog
	usedPromises
	usedChunkItems
	usedChunkBytes
	usedTransfers
	usedJobs
	usedSessions
	usedBlocks
	usedReplies
	usedKinds
)

func (d *groupDriver) Usage() []inspect.Usage {
	if n := d.g.loop.Core().Contacts(); n != d.contacts { // the bounds depend on the number of peers
		d.contacts = n
		d.bound()
	}
	g, u := d.g, &d.usage
	loop := g.loop.Usage()
	u[usedMailboxItems].Used, u[usedMailboxBytes].Used = int64(loop.MailboxItems), int64(loop.MailboxBytes)
	items, bytes := d.snapshots.Chunks()
	u[usedChunkItems].Used, u[usedChunkBytes].Used = int64(items), int64(bytes)
	held := g.loop.Core().Held()
	u[usedReadsCore].Used = int64(held.Reads)
	u[usedPromises].Used = held.PromiseBytes
	u[usedLog].Used = max(held.LogBytes-g.snapshots.ExtraLog(), 0)
	u[usedClients].Used = g.requests.Bytes()
	u[usedBatcher].Used = int64(loop.BatcherBytes)
	u[usedInflights].Used = int64(loop.Inflights)
	u[usedReadBatches].Used = int64(loop.ReadBatches)
	u[usedReadsApplied].Used = int64(d.applier.WaitingReads())
	u[usedSync].Used = g.loop.SyncBacklog()
	u[usedApply].Used = g.loop.ApplyBacklog()
	u[usedTransfers].Used = int64(d.snapshots.Peers())
	u[usedJobs].Used = int64(len(d.jobs))
	t := d.applier.Sessions().Usage()
	u[usedSessions].Used, u[usedBlocks].Used, u[usedReplies].Used = int64(t.Sessions), int64(t.Blocks), t.Replies
	return u[:]
}

// bound computes the Max of every usage entry.
func (d *groupDriver) bound() {
	c, l := &d.d.n.c, &d.d.n.limits
	pc := d.g.loop.Core().Config()
	t := d.applier.Sessions().Bounds()
	peers := int64(d.contacts)
	clients := l.ClientBytes / request.ItemBytes
	frame := l.Frame
	// a part of a promise may exceed PromiseBytes, because it holds at least one vote
	promise := frame + 2*int64(pc.PromiseBytes)

	// A backlog can exceed its limit by the bytes that one loop iteration adds. At most, that is the sum of:
	//
	//   - a full mailbox of frames from peers
	//   - the proposals that a leader may have in flight
	//   - a burst of promises to each peer or, if larger, the values that a new leader proposes again
	iteration := int64(l.PeerBytes) + pc.AheadBytesMax + max(peers*paxos.PromiseBurst*promise,
		pc.PromiseTotalMax) + 2*frame
	log := pc.LogBytesBound(frame)
	set := func(i int, name string, most int64) { d.usage[i] = inspect.Usage{Name: name, Max: most} }
	// Besides peer frames and client requests, the mailbox holds at most one each of eventNudge, eventTrim,
	// eventCovered, eventGathered and eventReplay.
	set(usedMailboxItems, "mailbox, items", int64(l.PeerItems)+clients+5)
	set(usedMailboxBytes, "mailbox, bytes", max(int64(l.PeerBytes), promise))
	set(usedClients, "clients waiting, bytes", l.ClientBytes)
	// The batcher always accepts at least one frame, whose buffer may be 1.5 times as large as the frame.
	set(usedBatcher, "batcher, bytes", max(int64(c.QueueBytes), frame+frame/2))
	set(usedInflights, "flights", int64(c.Window))
	set(usedReadBatches, "read batches", clients)
	set(usedReadsCore, "reads in the core", clients+peers*paxos.ReadIndexWindow)
	set(usedReadsApplied, "reads to be applied", clients)
	set(usedSync, "waiting for the disk, bytes", l.SyncBacklog+iteration)
	// The entire log can be queued for the applier at once, after a restart or when a missing early slot is finally
	// chosen.
	set(usedApply, "waiting to be applied, bytes", max(l.ApplyBacklog+iteration, log)+log)
	set(usedLog, "log in memory, bytes", log)
	set(usedPromises, "promises, bytes", pc.PromiseTotalMax+peers*paxos.PromiseBurst*2*promise)
	set(usedChunkItems, "pieces of a snapshot, items", int64(l.ReceiverItems))
	set(usedChunkBytes, "pieces of a snapshot, bytes", max(int64(l.ReceiverBytes), 2*wire.SnapChunkBytes))
	set(usedTransfers, "snapshots being sent", peers-1)
	set(usedJobs, "snapshots being written", 1)
	set(usedSessions, "sessions", int64(t.Sessions))
	set(usedBlocks, "blocks of a session", int64(t.Blocks))
	set(usedReplies, "kept replies, bytes", t.Replies)
}

func (d *driver) Usage() []inspect.Usage {
	n, b := d.n, d.n.budget()
	frame := n.limits.Frame
	groups := int64(n.c.Groups)
	peers := int64(d.groups[0].g.loop.Core().Contacts())
	// A node cannot refuse the votes that it finds in its log or in promises, nor its next slot. Only mode multi refuses any.
	votes := 2*b.Votes.Share() + 2*groups*frame
	if n.c.Mode != paxos.ModeMulti {
		votes = groups * d.groups[0].g.loop.Core().Config().LogBytesBound(frame)
	}
	d.usage = d.usage[:0]
	together := inspect.Usage{Name: "these parts together"} // borrowing must not raise their sum
	add := func(p *budget.Part, over int64) {
		together.Used += p.Used()
		together.Max += 2*p.Share() + over
		d.usage = append(d.usage, inspect.Usage{Name: p.Name, Used: p.Used(), Max: p.Max() + over})
	}
	add(b.Calls, frame)
	add(b.Requests, max(frame, request.ItemBytes))
	add(b.Batches, max(frame, 2*request.GatherBytes))
	add(b.Inbox, frame)
	add(b.Chunks, 2*wire.SnapChunkBytes)
	add(b.Votes, votes)
	add(b.Sync, votes+peers*frame)
	add(b.Apply, votes+frame)
	d.usage = append(d.usage, together)
	return d.usage
}
