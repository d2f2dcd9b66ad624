package apply

import (
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/results"
	"github.com/paxbench/paxbench/wire"
)

// The results of an Apply call are sent to the waiting clients, and are also stored in the clients' sessions to answer
// retries. The engine limits the memory for both, because a state machine may return results of any size. A replica
// that ran out of memory here would do so again after every restart, when it replays the same commands.

// remember stores the results of block i of the current Apply call in the client's session, to answer retries.
func (a *Applier) remember(i int) {
	rb := &a.run.blocks[i]
	if encoded, _ := a.replies.Block(i); a.replies.Blocks[i].Cut {
		a.sessions.Overflowed(rb.session, rb.first, encoded)
	} else {
		a.sessions.Executed(rb.session, rb.first, encoded, a.replies.AllEmpty(i))
		if limit := int(a.sessions.ReplyMax()); len(encoded) > limit && a.replies.Blocks[i].Filled <= limit {
			a.sessions.KeepExtra(rb.session, rb.first, encoded)
		}
	}
}

// Keep implements results.Keeper. If block i belongs to a session, Keep moves its results to the session table and
// returns false. Otherwise it returns true if a local client is waiting for the results.
func (a *Applier) Keep(i int) bool {
	if a.run.blocks[i].session != 0 {
		a.remember(i)
		return false
	}
	return a.run.waiters != nil
}

// Fits implements results.Keeper. A result that is within its command's share of the space always fits, whatever the
// other results are.
//
// A session's result is dropped only if its block exceeds the session's limit. Whether a session has all results of a
// block is replicated state, so it must not depend on anything local, such as free buffer space.
func (a *Applier) Fits(i, n, size, total int) bool {
	switch limit := int(a.sessions.ReplyMax()); {
	case a.run.blocks[i].session != 0:
		return size <= limit || a.replies.Blocks[i].Filled <= limit || n <= limit/a.replies.Blocks[i].Count
	case a.run.waiters == nil:
		return false
	}
	return total <= a.replies.Max || n <= slotResultBytes/a.run.commands
}

// answerBlock sends the results of block i of the current Apply call to the waiting client.
func (a *Applier) answerBlock(i int) {
	r, rb := &a.run, &a.run.blocks[i]
	encoded, count := a.replies.Block(i)
	a.result = api.Result{Reply: wire.Reply{
		Slot: r.slot, Index: uint32(r.index + i), Count: uint32(count), Session: rb.session, First: rb.first,
	}}
	m := &a.replies.Blocks[i]
	_, single := r.waiters[r.index+i].(*request.Gathered)
	switch {
	case m.Filled == 0:
		a.result.Empty = true
	case m.Gone:
		a.recall(rb)
	case single:
		a.result.Results = encoded // a block of Group.Go commands; Gathered.Complete detects dropped results
	case m.Cut || m.Filled > wire.SessionReplyBytesMax:
		limit := wire.SessionReplyBytesMax
		if _, local := r.waiters[r.index+i].(request.InProcess); local {
			limit = api.ResultsBytesMax
		}
		a.result.Status, a.result.Results = wire.StatusUnknown, results.Shed(encoded, count, limit)
	default:
		a.result.Results = encoded
	}
	a.complete(r.index + i)
}

// recall fills in the reply for a block whose results were moved from the Replies buffer to the session table. If the
// table no longer has the results, the reply's status is StatusUnknown.
func (a *Applier) recall(rb *runBlock) {
	a.result.Status = wire.StatusUnknown
	if b := a.sessions.Find(rb.session, rb.first); b != nil {
		b.Fill(&a.result.Reply)
	}
}

// slotResultBytes is the total size of results that the engine aims for when it decides how many Group.Go commands to
// put in one slot. It is well below ResultsBytesMax, the size at which results are dropped.
const slotResultBytes = api.ResultsBytesMax / 3
