package engine

import (
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// answerWaiting answers the queries whose slot has been reached.
func (a *applier) answerWaiting() {
	kept := a.waiting[:0]
	for _, b := range a.waiting {
		if b.slot > a.applied {
			kept = append(kept, b)
			continue
		}
		a.answerReads(b)
	}
	clear(a.waiting[len(kept):])
	a.waiting = kept
}

func (a *applier) answerReads(b *readBatch) {
	for _, q := range b.queries {
		if b.byLease {
			a.byLease(q)
		} else {
			a.answerQuery(q, b.epoch)
		}
	}
	putReadBatch(b)
}

func (a *applier) answerQuery(q *query, epoch wire.Ballot) {
	if a.expire(q) {
		return
	}
	a.read(q)
	a.finish(q, epoch)
}

// finish answers a query with what read has left in out.
func (a *applier) finish(q *query, epoch wire.Ballot) {
	a.g.count.queries.Add(uint64(max(q.told, 1)))
	a.out.Epoch = epoch
	q.finish(a.g, &a.out)
	a.out.Body = nil
}

// expire refuses a query if nobody waits for its answer any more.
func (a *applier) expire(q *query) bool {
	if q.until == 0 || !q.expired(a.node.nanotime()) {
		return false
	}
	a.g.count.expired.Inc()
	q.fail(a.g, wire.StatusExpired)
	return true
}

// read asks the state machine, and leaves the answer in out. What that points to is valid until the next call.
func (a *applier) read(q *query) {
	q.seal()
	a.out = wire.Answer{Slot: a.applied}
	if q.barrier() {
		q.told = q.count
		return
	}
	if q.count > 0 {
		a.readAll(q)
		return
	}
	body, err := a.query(q.req)
	a.out.Status, a.out.Body = outcomeOf(body, err)
}

// outcomeOf is what a client is told of an answer of the state machine.
func outcomeOf(body []byte, err error) (wire.Status, []byte) {
	status := wire.StatusOK
	if err != nil {
		status, body = wire.StatusInvalid, []byte(fmt.Sprint(err)) // Sprint survives an Error that panics, as that of a nil pointer may
	}
	if len(body) > wire.QueryBytesMax { // an error may repeat its query, and more
		return wire.StatusTooLarge, nil
	}
	return status, body
}

const (
	// readNanos ends a turn with one block of queries: what waits behind it must not wait for a thousand slow ones. It is long enough for a busy
	// machine, on which other processes have the processor for a while.
	readNanos = int64(50 * time.Millisecond)
	// readLook is how many queries share a look at the clock, and are told to a Foreseer at once.
	readLook = 32
)

// readAll asks the state machine the questions of a block, all of the same state. If that takes too long, or the answers too much room,
// it answers only the first ones, at least one. Their client asks for the others again.
func (a *applier) readAll(q *query) {
	a.answers, q.told = a.answers[:0], 0
	if q.many != nil {
		q.many.causes = q.many.causes[:0]
	}
	questions, begun := wire.Questions(q.req, q.count), int64(0)
	for q.told < q.count && len(a.answers) < wire.AnswersBytes {
		if q.told > 0 {
			now := a.node.nanotime()
			if begun == 0 {
				begun = now
			}
			if now-begun > readNanos {
				break
			}
		}
		n := 0
		for ok := true; n < readLook; n++ {
			if a.coming[n], ok = questions.Next(); !ok {
				break
			}
		}
		begin := q.told
		foreseer, _ := a.sm.(Foreseer)
		for q.told < begin+n && len(a.answers) < wire.AnswersBytes {
			a.readSome(q, a.coming[q.told-begin:n], foreseer)
			foreseer = nil
		}
	}
	clear(a.coming[:]) // q dies
	a.out.Body = a.answers
	if cap(a.answers) > 2*wire.AnswersBytes { // it would hold the memory for good
		a.answers = nil
	}
}

var errQuestion = errors.New("engine: malformed query")

// readSome asks questions up to one that makes the state machine panic, or as far as there is room for answers.
func (a *applier) readSome(q *query, reqs [][]byte, foreseer Foreseer) {
	a.enter(callQuery)
	defer func() {
		a.enter(callNone)
		if err := a.survive(recover()); err != nil {
			a.say(q, nil, err)
		}
	}()
	if foreseer != nil {
		foreseer.Foresee(reqs)
	}
	for _, req := range reqs {
		if req == nil {
			a.say(q, nil, errQuestion)
		} else {
			body, err := a.sm.Query(a.answer[:0], req)
			if err == nil && len(body) <= wire.QueryBytesMax { // say, without its calls
				a.answers = wire.AppendAnswered(a.answers, wire.StatusOK, body)
				q.told++
			} else {
				a.say(q, body, err)
			}
			a.reuse(body)
		}
		if len(a.answers) >= wire.AnswersBytes {
			return
		}
	}
}

// say appends the answer to the next question of a block.
func (a *applier) say(q *query, body []byte, err error) {
	status, text := outcomeOf(body, err)
	if err != nil && q.many != nil {
		q.many.causes = append(q.many.causes, cause{q.told, err})
	}
	a.answers = wire.AppendAnswered(a.answers, status, text)
	q.told++
}

// reuse keeps the memory of an answer for the next one.
func (a *applier) reuse(body []byte) {
	if body != nil && cap(body) <= 2*wire.QueryBytesMax { // else it would hold the memory for good
		a.answer = body[:0]
	}
}

// panicLogPause bounds how often a panic is logged: whoever asks decides how many there are.
const panicLogPause = int64(time.Second)

// query calls the state machine's Query. If that panics, only this query fails: it changes nothing, so the state is still good. It must
// not end the node, because the client would send the same query to the next one.
func (a *applier) query(req []byte) (body []byte, err error) {
	a.enter(callQuery)
	defer func() {
		a.enter(callNone)
		if e := a.survive(recover()); e != nil {
			body, err = nil, e
		}
	}()
	body, err = a.sm.Query(a.answer[:0], req)
	a.reuse(body)
	return body, err
}

// survive makes the error of a query of what it panicked with; nil: it did not.
func (a *applier) survive(v any) error {
	if v == nil {
		return nil
	}
	a.panicked("Query", v)
	return fmt.Errorf("%w in Query: %v", ErrQueryPanic, v)
}

// stateHash returns the state machine's hash, if it has one. Like a query it must not end the node.
func (a *applier) stateHash() (hash uint64, ok bool) {
	h, ok := a.sm.(Hasher)
	if !ok {
		return 0, false
	}
	a.enter(callHash)
	defer func() {
		a.enter(callNone)
		if v := recover(); v != nil {
			a.panicked("StateHash", v)
			hash, ok = 0, false
		}
	}()
	return h.StateHash(), true
}

// panicked logs a panic that the node survives.
func (a *applier) panicked(method string, v any) {
	now := a.node.nanotime()
	if a.panicAt != 0 && now-a.panicAt < panicLogPause {
		return
	}
	a.panicAt = now
	a.g.log.Error("the state machine panicked; the node goes on", "method", method, "panic", fmt.Sprint(v), "stack", string(debug.Stack()))
}

// byLease answers a query from the state as it is, if the lease still holds after the state was read. If not, a quorum is asked. One look at
// the clock is enough for a block: it comes after the last of its reads and before its answer.
func (a *applier) byLease(q *query) {
	if a.expire(q) {
		return
	}
	a.read(q)
	if !a.g.lease.holds(a.node, q.ballot) {
		a.g.count.leaseLapses.Inc()
		if !a.g.mailbox.PutUrgent(event{kind: eventQuery, query: q}) {
			q.fail(a.g, wire.StatusClosed)
		}
		return
	}
	a.g.count.leaseReads.Add(uint64(max(q.told, 1)))
	a.finish(q, q.ballot)
}
