package engine

import "github.com/paxbench/paxbench/wire"

// The results of a run are sent to the waiting clients, and sessions also keep them to answer retries. Both uses are
// bounded, because the state machine controls the size of results. The commands are already in the log, so a replica
// that ran out of memory here would do so again on every restart.

// remember stores the results of the run's block i in its session.
func (a *applier) remember(i int) {
	rb := &a.run.blocks[i]
	results, _ := a.replies.Block(i)
	if a.replies.blocks[i].cut {
		results = nil
	}
	a.sessions.Executed(rb.session, rb.first, results, a.replies.allEmpty(i))
}

// keep implements resultKeeper. Results of a session's block move to the session table and need not stay in Replies.
func (a *applier) keep(i int) bool {
	if a.run.blocks[i].session != 0 {
		a.remember(i)
		return false
	}
	return a.run.waiters != nil
}

// fits implements resultKeeper. For a block in a session, the answer depends only on the block's own size. The
// session's results are replicated state, so every replica must decide alike, whatever its waiting clients or its space
// in Replies.
func (a *applier) fits(i int, size, total int) bool {
	switch {
	case a.run.blocks[i].session != 0:
		return int64(size) <= a.sessions.ReplyMax()
	case a.run.waiters == nil:
		return false
	}
	return total <= a.replies.max
}

// answerBlock answers block i of the run.
func (a *applier) answerBlock(i int) {
	r, rb := &a.run, &a.run.blocks[i]
	results, count := a.replies.Block(i)
	a.result = Result{Reply: wire.Reply{
		Slot: r.slot, Index: uint32(r.index + i), Count: uint32(count), Session: rb.session, First: rb.first,
	}}
	m := &a.replies.blocks[i]
	_, single := r.waiters[r.index+i].(*gathered)
	switch {
	case m.filled == 0:
		a.result.Empty = true
	case m.gone:
		a.recall(rb)
	case single:
		a.result.Results = results // each command checks separately whether its result was dropped
	case m.cut || len(results) > wire.SessionReplyBytesMax:
		// executed, but the results don't fit in a frame; a retry gets the same status
		a.result.Status = wire.StatusUnknown
	default:
		a.result.Results = results
	}
	a.complete(r.index + i)
}

// recall fills in the reply from the session table, for a block whose results have left Replies. The status is unknown
// if the session no longer has them either.
func (a *applier) recall(rb *runBlock) {
	a.result.Status = wire.StatusUnknown
	if b := a.sessions.Find(rb.session, rb.first); b != nil {
		b.Fill(&a.result.Reply)
	}
}

// slotResultBytes is the target for the total result size of the Group.Go commands in one slot. It is well below
// ResultsBytesMax so that results are rarely dropped.
const slotResultBytes = ResultsBytesMax / 3
