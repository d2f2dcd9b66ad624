package replica

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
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
	eventTransfer                      // a leadership transfer to the peer is requested
	eventVotesLost                     // the replica may have lost votes; why holds the reason
	eventDismissed                     // a member has reported in the handshake that this node was removed
	eventUUIDProposed                  // the proposal of the cluster UUID has completed
	eventTrim                          // a snapshot is durable, so the log can be trimmed up to slot
	eventRead                          // the syncer has read slots back from disk that were evicted from memory
)

// event is one entry of a loop's mailbox.
type event struct {
	kind       eventKind
	frame      *wire.Buffer
	block      wire.Block // points into frame
	done       request.Completion
	query      *request.Query
	feed       *request.Feed
	read       *commit.Read
	change     *changeRequest
	onTransfer func(error) // called once with the outcome of eventTransfer
	peer       wire.NodeID
	slot       wire.Slot
	at         int64 // arrival time, in nanotime
	why        string
	until      int64 // the block's deadline in nanotime, or 0 for none
}

// Nudge wakes the loop, so that it rereads the state that other goroutines write. Several calls may result in a single
// wakeup.
func (l *Loop) Nudge() {
	if !l.shared.nudged.Swap(true) {
		l.mailbox.PutUrgent(event{kind: eventNudge})
	}
}

// Due reports whether events are queued.
func (l *Loop) Due() bool {
	items, _ := l.mailbox.Len()
	return items > 0
}

// Waiting returns the number of queued events and single commands.
func (l *Loop) Waiting() int {
	items, _ := l.mailbox.Len()
	return items + l.gatherer.Len()
}

// Receive queues a peer's frame and takes over the reference to it. It drops the frame if the mailbox is full.
func (l *Loop) Receive(f *wire.Buffer) {
	if !l.mailbox.Put(event{kind: eventFrame, frame: f}, f.Cap()) {
		l.Count.PeerDropped.Inc()
		f.Release()
	}
}

// Propose queues blk, which points into frame. If it returns StatusOK, it takes over the reference to frame, and done
// is completed later. Otherwise the caller keeps the reference, and done is not called. The timeout is in nanoseconds,
// and 0 means none.
func (l *Loop) Propose(frame *wire.Buffer, blk wire.Block, timeout uint64, done request.Completion) wire.Status {
	cost := request.FrameCost(frame)
	if !l.requests.Admit(cost) {
		return wire.StatusBusy
	}
	e := event{kind: eventPropose, frame: frame, block: blk, done: done, at: l.host.Now()}
	e.until = request.Deadline(e.at, timeout)
	if !l.mailbox.PutUrgent(e) {
		l.requests.Release(cost)
		return wire.StatusClosed
	}
	return wire.StatusOK
}

// Go queues a copy of a single command. It calls done exactly once unless it returns an error.
func (l *Loop) Go(cmd []byte, done request.CommandDone) error {
	if len(cmd) > wire.CommandBytesMax {
		return fmt.Errorf("%w: command of %d bytes, limit %d", request.ErrTooLarge, len(cmd), wire.CommandBytesMax)
	}
	cost := int64(len(cmd)) + request.CommandCost
	if !l.requests.Admit(cost) {
		return request.ErrBusy
	}
	first, ok := l.gatherer.Add(cmd, done, cost)
	if !ok {
		l.requests.Release(cost)
		return request.ErrClosed
	}
	if first {
		// this fails only during shutdown, and Shutdown then calls done
		l.mailbox.PutUrgent(event{kind: eventGathered})
	}
	return nil
}

// Query queues a query that a quorum must confirm.
func (l *Loop) Query(q *request.Query) {
	if !l.mailbox.PutUrgent(event{kind: eventQuery, query: q}) {
		q.Fail(l.requests, wire.StatusClosed)
	}
}

// Feed queues a subscriber's request. It returns false if the loop has stopped.
func (l *Loop) Feed(f *request.Feed) bool {
	return l.mailbox.PutUrgent(event{kind: eventFeed, feed: f})
}

// ChangeMembers queues a membership change. It returns false if the loop has stopped, and otherwise calls done once.
func (l *Loop) ChangeMembers(ch paxos.Change, done func(error)) bool {
	return l.mailbox.PutUrgent(event{kind: eventChange, change: &changeRequest{ch, done}})
}

// Transfer queues a leadership transfer. It returns false if the loop has stopped, and otherwise calls started once.
func (l *Loop) Transfer(to wire.NodeID, started func(error)) bool {
	return l.mailbox.PutUrgent(event{kind: eventTransfer, peer: to, onTransfer: started})
}

// PeerGone reports that a peer's process may have exited. This is only a hint, and is dropped if the mailbox is full.
func (l *Loop) PeerGone(id wire.NodeID) { l.mailbox.Put(event{kind: eventGone, peer: id}, 1) }

// PeerBack reports that a peer is reachable again.
func (l *Loop) PeerBack(id wire.NodeID) { l.mailbox.PutUrgent(event{kind: eventBack, peer: id}) }

// VotesLost puts the replica into recovery before it handles another frame, and cancels the messages that are waiting
// for a sync.
func (l *Loop) VotesLost(why string) {
	l.shared.lossReports.Inc()
	l.mailbox.PutUrgent(event{kind: eventVotesLost, why: why})
}

// Dismiss reports that a member has said in the handshake that this node was removed.
func (l *Loop) Dismiss() { l.mailbox.PutUrgent(event{kind: eventDismissed}) }

// Trim reports that a durable snapshot covers the slots up to s.
func (l *Loop) Trim(s wire.Slot) { l.mailbox.PutUrgent(event{kind: eventTrim, slot: s}) }
