package replica

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// eventKind is the kind of an event in a loop's mailbox.
type eventKind uint8

const (
	eventNudge        eventKind = iota // a wakeup: the syncer or the applier may have advanced
	eventFrame                         // a frame from a peer; the event holds one reference
	eventPropose                       // a block from a client; the event holds one reference to frame
	eventQuery                         // a linearizable query
	eventGathered                      // Group.Go commands are waiting in the gatherer
	eventFeed                          // a subscriber requests slots
	eventGone                          // the peer's process may have exited
	eventBack                          // the peer is reachable again
	eventChange                        // a membership change is requested
	eventReached                       // the links of a new voter have been checked; why holds the refusal, if any
	eventTransfer                      // a leadership transfer to the peer is requested
	eventHandOver                      // the node is degraded and the peer should lead; why holds the reason
	eventRetire                        // the node is about to close
	eventVotesLost                     // the replica may have lost votes; why holds the reason
	eventDismissed                     // a member has reported in the handshake that this node was removed
	eventNeverMember                   // a member has confirmed that the group has never had this node
	eventIntroduce                     // a joining node has found the members
	eventUUIDProposed                  // the proposal of the cluster UUID has completed
	eventSaving                        // a snapshot of slot is being written
	eventTrim                          // a snapshot is durable, so the log can be trimmed up to slot
	eventCovered                       // the log could be trimmed up to slot, but a peer needs it
	eventRead                          // the syncer has read slots back from disk that were evicted from memory
	eventReplay                        // the syncer has read slots that were chosen before the start
)

// event is one entry of a loop's mailbox.
type event struct {
	kind       eventKind
	frame      *wire.Buffer
	block      wire.Block // points into frame
	done       api.Completion
	query      *request.Query
	feed       *request.Feed
	read       *commit.Read
	change     *changeRequest
	members    *[]wire.Member // a pointer keeps the event small
	onTransfer func(error)    // called once with the outcome of eventTransfer
	peer       wire.NodeID
	slot       wire.Slot
	at         int64 // arrival time, in nanotime
	cost       int64 // what a peer's frame is charged; see chargeInbox
	why        string
	until      int64 // the block's deadline in nanotime, or 0 for none
}

// put queues an event and wakes the loop. It returns false if the loop has stopped.
func (l *Loop) put(e event) bool {
	ok := l.inbox.mailbox.PutUrgent(e)
	l.wake()
	return ok
}

// putCommands is like put for an event with new commands. It does not wake a leader that could only queue them, because
// its window is full, or it waits for more clients or the batch interval. A vote, the last client or a timer wakes it.
func (l *Loop) putCommands(e event) bool {
	ok := l.inbox.mailbox.PutUrgent(e)
	if e.kind == eventPropose && l.shared.growth.takes(e.block) {
		return ok
	}
	if s := &l.shared.spareBlocks; s.Load() <= 0 || s.Dec() < 0 {
		l.wake()
	}
	return ok
}

// growth publishes pacer.growth while a batch waits for the interval.
type growth struct{ commands, bytes aligned.Int64 }

func (g *growth) set(commands, bytes int) {
	if commands != 0 || g.commands.Load() != 0 {
		g.bytes.Store(int64(bytes))
		g.commands.Store(int64(commands))
	}
}

// takes counts a new block, and reports whether the batch goes on waiting with it.
func (g *growth) takes(b wire.Block) bool {
	return g.commands.Load() > 0 && g.commands.Sub(int64(b.Count())) > 0 && g.bytes.Sub(int64(len(b.Bytes()))) > 0
}

// wake makes sure that an iteration begins after this call.
func (l *Loop) wake() {
	if !l.shared.woken.Load() && !l.shared.woken.Swap(true) && !l.shared.claim.CompareAndSwap(claimed, claimedDue) {
		l.shared.wokenAt.Store(l.host.Now())
		l.host.Wake()
	}
}

// takeEvents empties the mailbox into l.inbox.events. It clears the flags first. A caller that has seen one of them set, and so
// has not woken the loop, has therefore queued its event in time for this iteration.
func (l *Loop) takeEvents() {
	s := &l.shared
	s.woken.Store(false)
	if s.spareBlocks.Load() != 0 {
		s.spareBlocks.Store(0)
	}
	s.growth.set(0, 0)
	if s.spareVotes.Load() != 0 {
		s.spareVotes.Store(0)
	}
	l.inbox.events = l.inbox.mailbox.Swap(l.inbox.events)
}

// postponeEvents publishes which events can wait for the next iteration. It does so only for a leader that is not
// quiescent, which has another iteration when its next heartbeat is due.
func (l *Loop) postponeEvents() {
	if !l.leading() || l.quiescence.idle || !l.core.Steady() {
		return
	}
	l.shared.spareVotes.Store(uint64(l.chosen))
	pacer := &l.proposer.pacer
	if pacer.intervalWait(l.now) > 0 {
		l.shared.growth.set(pacer.growth())
		return
	}
	if n := pacer.spareBlocks(l.now); n > 0 {
		l.shared.spareBlocks.Store(n)
	}
}

// lastVote returns the last slot that an Accepted frame votes in, or 0 for any other frame.
func lastVote(kind wire.Kind, f *wire.Buffer) uint64 {
	var m wire.Message
	if kind != wire.KindAccepted || wire.DecodeMessage(f, &m) != nil {
		return 0
	}
	return uint64(m.Slot) + uint64(m.Count) - 1
}

// Nudge wakes the loop, so that it rereads the state that other goroutines write. Several calls may result in a single
// wakeup.
func (l *Loop) Nudge() {
	if !l.shared.nudged.Swap(true) {
		l.put(event{kind: eventNudge})
	}
}

// Due reports whether the loop has been woken since its last iteration began.
func (l *Loop) Due() bool { return l.shared.woken.Load() }

// Waiting returns the number of queued events, single commands and local reads.
func (l *Loop) Waiting() int {
	items, _ := l.inbox.mailbox.Len()
	return items + l.singles.gatherer.Len() + l.requests.Unsealed()
}

// Receive queues a peer's frame of the given kind and takes over the reference to it. It drops the frame if the mailbox
// is full.
func (l *Loop) Receive(kind wire.Kind, f *wire.Buffer) {
	last := lastVote(kind, f)
	if !l.putFrame(kind, f) {
		l.Count.PeerDropped.Inc()
		f.Release()
	} else if last != 0 && last <= l.shared.spareVotes.Load() {
		return // the slots are already chosen, as they usually are when the slower followers vote
	}
	l.wake()
}

// putFrame queues a peer's frame, and reports whether the node had room for it.
func (l *Loop) putFrame(kind wire.Kind, f *wire.Buffer) bool {
	cost, ok := l.chargeInbox(kind, f)
	if !ok {
		return false
	}
	if !l.inbox.mailbox.Put(event{kind: eventFrame, frame: f, cost: cost}, f.Cap()) {
		l.memory.inbox.Release(cost)
		return false
	}
	return true
}

// Propose queues blk, which points into frame. If it returns StatusOK, it takes over the reference to frame, and done
// is completed later. Otherwise the caller keeps the reference, and done is not called. The timeout is in nanoseconds,
// and 0 means none.
func (l *Loop) Propose(frame *wire.Buffer, blk wire.Block, timeout uint64, done api.Completion) wire.Status {
	cost := request.FrameCost(frame)
	if !l.requests.Admit(cost) {
		return wire.StatusBusy
	}
	e := event{kind: eventPropose, frame: frame, block: blk, done: done, at: l.host.Now()}
	e.until = request.Deadline(e.at, timeout)
	if !l.putCommands(e) {
		l.requests.Release(cost)
		return wire.StatusClosed
	}
	return wire.StatusOK
}

// ProposeDirective is like Propose, for a directive of the engine.
func (l *Loop) ProposeDirective(d wire.Directive, timeout uint64, done api.Completion) wire.Status {
	frame := wire.GetCopy(d.Append(nil))
	blk, _, err := wire.ParseBlock(frame.Bytes())
	if err != nil {
		panic("BUG: engine: " + err.Error())
	}
	status := l.Propose(frame, blk, timeout, done)
	if status != wire.StatusOK {
		frame.Release()
	}
	return status
}

// Go queues a copy of a single command. It calls done exactly once unless it returns an error. If epoch is not 0, the
// command is executed before all commands of later leaders, or never.
func (l *Loop) Go(cmd []byte, epoch wire.Ballot, done api.CommandDone) error {
	if len(cmd) > wire.CommandBytesMax {
		return fmt.Errorf("%w: command of %d bytes, limit %d", api.ErrTooLarge, len(cmd), wire.CommandBytesMax)
	}
	cost := int64(len(cmd)) + request.CommandCost
	if !l.requests.Admit(cost) {
		return api.ErrBusy
	}
	first, ok := l.singles.gatherer.Add(cmd, epoch, done, cost)
	if !ok {
		l.requests.Release(cost)
		return api.ErrClosed
	}
	if first {
		// this fails only during shutdown, and Shutdown then calls done
		l.putCommands(event{kind: eventGathered})
	}
	return nil
}

// Query queues a query that a quorum must confirm.
func (l *Loop) Query(q *request.Query) {
	if !l.put(event{kind: eventQuery, query: q}) {
		q.Fail(l.requests, wire.StatusClosed)
	}
}

// Feed queues a subscriber's request. It returns false if the loop has stopped.
func (l *Loop) Feed(f *request.Feed) bool {
	return l.put(event{kind: eventFeed, feed: f})
}

// ChangeMembers queues a membership change. It returns false if the loop has stopped, and otherwise calls done once.
func (l *Loop) ChangeMembers(ch paxos.Change, done func(error)) bool {
	return l.put(event{kind: eventChange, change: &changeRequest{ch, done}})
}

// Transfer queues a leadership transfer. It returns false if the loop has stopped, and otherwise calls started once.
func (l *Loop) Transfer(to wire.NodeID, started func(error)) bool {
	return l.put(event{kind: eventTransfer, peer: to, onTransfer: started})
}

// HandOver asks a degraded leader to hand over to a peer. The request is dropped if the mailbox is full.
func (l *Loop) HandOver(to wire.NodeID, reason string) {
	l.inbox.mailbox.Put(event{kind: eventHandOver, peer: to, why: reason}, 1)
	l.wake()
}

// Retire asks a leader to resign because its node is about to close. Unless it returns false, the loop calls started,
// with nil if a successor will be named.
func (l *Loop) Retire(started func(error)) bool {
	return l.put(event{kind: eventRetire, onTransfer: started})
}

// PeerGone reports that a peer's process may have exited. This is only a hint, and is dropped if the mailbox is full.
func (l *Loop) PeerGone(id wire.NodeID) {
	l.inbox.mailbox.Put(event{kind: eventGone, peer: id}, 1)
	l.wake()
}

// PeerBack reports that a peer is reachable again.
func (l *Loop) PeerBack(id wire.NodeID) { l.put(event{kind: eventBack, peer: id}) }

// VotesLost puts the replica into recovery before it handles another frame, and cancels the messages that are waiting
// for a sync.
func (l *Loop) VotesLost(why string) {
	l.shared.lossReports.Inc()
	l.put(event{kind: eventVotesLost, why: why})
}

// LossesHandled returns how many calls to VotesLost the core has been told of. Only the loop may call it.
func (l *Loop) LossesHandled() uint64 { return l.lossReports }

// Dismiss reports that a member has said in the handshake that this node was removed.
func (l *Loop) Dismiss() { l.put(event{kind: eventDismissed}) }

// NeverMember reports that a member has confirmed that the group has never had this node, which therefore has no votes to
// recover.
func (l *Loop) NeverMember() { l.put(event{kind: eventNeverMember}) }

// Introduce tells a joining replica who the members are; see paxos.Replica.Introduce.
func (l *Loop) Introduce(members []wire.Member) {
	l.put(event{kind: eventIntroduce, members: &members})
}

// Saving reports that a snapshot or a checkpoint of slot s is being written.
func (l *Loop) Saving(s wire.Slot) { l.put(event{kind: eventSaving, slot: s}) }

// Covered reports that the slots up to s are in the log only for peers that are catching up.
func (l *Loop) Covered(s wire.Slot) { l.put(event{kind: eventCovered, slot: s}) }

// Trim reports that a durable snapshot covers the slots up to s.
func (l *Loop) Trim(s wire.Slot) { l.put(event{kind: eventTrim, slot: s}) }
