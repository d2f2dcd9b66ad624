package client

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/wire"
)

// flush sends pending queries, and as many queued blocks as the in-flight limits allow. It also sends the partly filled
// block c.open, if the pipeline has room and no callback is running. mu must be held.
func (c *Client) flush() {
	c.ask()
	if c.link == nil || c.session == 0 || c.paused || c.closedErr() != nil {
		return
	}
	if c.resendBlocked {
		c.sendAgain(Now())
	}
	if c.draining {
		return
	}
	had := c.queue.count
	for c.queue.count > 0 && c.window.count < c.c.Window && c.admission.admits(c.outstanding(), c.bytes) &&
		!c.paused && c.resultsFit(c.queue.at(0)) {
		b := c.splitOff(c.queue.at(0))
		if b == c.queue.at(0) {
			c.queue.pop()
		}
		if now := Now(); c.admission.tooLate(b.deadline-now, c.outstanding(), c.queue.count) {
			c.late = append(c.late, b)
			c.stats.Expired++
			c.arm(now)
			continue
		}
		c.sendNew(b)
	}
	if c.queue.count < had {
		c.signalSpace()
	}
	for c.open != nil && c.queue.count == 0 && !c.paused && c.dispatching == 0 && c.pipelineOpen() &&
		c.window.count < c.c.Window &&
		c.admission.admits(c.outstanding(), c.bytes) && c.resultsFit(c.open) && !c.lingers() {
		b := c.splitOff(c.open)
		if b == c.open {
			c.open = nil
		}
		c.sendNew(b)
	}
}

// pipelineOpen reports whether a partial block may be sent now. If not, the next command or reply asks again. mu must be
// held.
func (c *Client) pipelineOpen() bool {
	if c.inFlight < c.c.Pipeline {
		return true
	}
	if !c.c.adaptivePipeline || !c.streaming { // a burst must wait for its first reply, which tells the size of its results
		return false
	}
	pace := pacing.For(max(c.admission.floor, 1), pacing.SafeInterval, pacing.BlocksMax)
	return c.inFlight < pace.Slots && Now()-c.lastBlock >= pace.Gap(c.inFlight)
}

// sendNew sends a block for the first time. mu must be held.
//
// The block also acknowledges the replies to everything before the oldest unanswered block. The replicas must keep all
// later replies, which is why answered blocks after that point still count toward Config.Window.
func (c *Client) sendNew(b *block) {
	acked := c.nextSeq
	for i := range c.window.count {
		if x := c.window.at(i); x != nil && x.session == c.session {
			acked = x.first
			break
		}
	}
	b.place(c.nextID, c.session, c.nextSeq, acked)
	c.nextID++
	c.nextSeq += wire.Seq(b.count)
	c.window.push(b)
	c.inFlight++
	c.commands += b.count
	c.bytes += b.frame.Len()
	c.returning, c.peak = max(c.returning-b.count, 0), max(c.peak-1, c.commands)
	now := Now()
	b.sent = now
	c.lastBlock = now
	c.stats.Blocks++
	c.stats.Commands += uint64(b.count)
	c.stats.WaitNanos += uint64(b.count) * uint64(max(now-b.deadline+int64(c.c.Timeout), 0))
	c.stats.Resends-- // c.send counts every send as a resend, but this is the first
	c.send(b, now)
}

// send sends a block over the current connection. mu must be held.
func (c *Client) send(b *block, now int64) {
	b.on, b.lastSent, b.ahead, b.again = c.link, now, c.bytes, false
	c.stats.Resends++
	b.seal(&c.c, maxWait(b.deadline-now))
	if !c.link.conn.Send(b.frame.Retain()) {
		b.again = true // the connection's queue is full, or the connection is closing
		c.pause(now)
		return
	}
	b.awaited = true
	c.arm(now + c.link.attemptTimeout)
}

// pause suspends all sending for a backoff period, which doubles with each consecutive pause. mu must be held.
func (c *Client) pause(now int64) {
	if c.paused {
		return
	}
	c.paused = true
	c.pauseEnd = now + int64(jitter(c.pauseStep))
	c.pauseStep = min(2*c.pauseStep, c.c.RetryMax)
	c.arm(c.pauseEnd)
}

// jitter returns a random duration between d/2 and 3d/2, so that clients refused together do not retry together.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d+1) }

// resume ends a pause and sends what was held back. mu must be held.
func (c *Client) resume(now int64) {
	c.paused = false
	if c.link == nil {
		return
	}
	if c.openID != 0 && c.openSent == 0 {
		c.sendOpen(now)
	}
	c.sendAgain(now)
	c.flush()
}

// sendAgain resends the blocks that are marked for it, oldest first, up to the admission limit. mu must be held.
func (c *Client) sendAgain(now int64) {
	outstanding := len(c.orphans)
	for i := range c.window.count {
		if b := c.window.at(i); b != nil && b.awaited {
			outstanding++
		}
	}
	c.resendBlocked = false
	for i := 0; i < c.window.count && !c.paused && !c.resendBlocked; i++ {
		b := c.window.at(i)
		switch {
		case b == nil || !b.again:
		case c.admission.open(outstanding):
			c.send(b, now)
			outstanding++
		default:
			c.resendBlocked = true
		}
	}
}

// reply handles a Reply frame from l. It runs on l's reader goroutine.
func (c *Client) reply(l *link, f *wire.Buffer) {
	var r wire.Reply
	if err := wire.DecodeReply(f.Bytes(), &r); err != nil {
		l.violation(err)
		return
	}
	now := Now()
	c.mu.Lock()
	if r.Request == wire.ReceiptRequest {
		l.progress(now)
		c.mu.Unlock()
		return
	}
	l.heard(c, now)
	switch {
	case c.closed || r.Request == closeID:
	case r.Request&openBit != 0:
		c.openReply(l, &r, now)
	default:
		if b := c.window.find(r.Request); b != nil {
			c.blockReply(l, b, &r, now) // releases mu temporarily
		} else {
			c.orphanReply(l, &r, now)
		}
	}
	c.mu.Unlock()
}

// blockReply handles the reply to an in-flight block. mu must be held; it is released while callbacks run.
func (c *Client) blockReply(l *link, b *block, r *wire.Reply, now int64) {
	last := b.on == l && b.awaited // the reply belongs to the latest attempt
	switch r.Status {
	case wire.StatusOK:
		if r.Session != b.session || r.First != b.first || int(r.Count) != b.count {
			l.violation(fmt.Errorf("client: the reply covers %d commands starting at %d.%d, but the block has %d starting at %d.%d",
				r.Count, r.Session, r.First, b.count, b.session, b.first))
			return
		}
		c.pauseStep = c.c.RetryMin
		if last {
			c.unproven = false
			l.answered = max(l.answered, b.lastSent)
			c.admission.replied(b.lastSent, now, c.outstanding())
			c.admission.bytes = max(windowBytesMin, c.admission.withinTarget(b.ahead, now-b.lastSent))
		}
		c.observeResults(b, r)
		c.complete(l, b, r, nil, now)
		return
	case wire.StatusUnknown:
		if r.Slot != 0 { // executed, but the results were too large to keep
			c.observeResults(b, r)
			c.complete(l, b, r, ErrResultLost, now)
			return
		}
	}
	if !last {
		return // ignore a late refusal of an earlier attempt
	}
	if r.Status == wire.StatusUnknown {
		b.awaited, b.maybe = false, true
		c.detach(l, 0)
		return
	}
	b.awaited, b.refused = false, true // this attempt was not executed
	l.answered = max(l.answered, b.lastSent)
	if r.Status == wire.StatusBusy && r.Index == wire.RefusedDiverged { // only an operator ends that, so a retry is futile
		err := fmt.Errorf("%w: %s", ErrDiverged, r.Results)
		c.complete(l, b, r, b.outcome(err, err, fmt.Errorf("%w: %v", ErrUnknown, err)), now)
		return
	}
	switch r.Status {
	case wire.StatusNotLeader:
		c.detach(l, r.Leader)
	case wire.StatusClosed:
		c.detach(l, 0)
	case wire.StatusBusy, wire.StatusDiskFull:
		b.again, b.short = true, nil
		if r.Status == wire.StatusDiskFull || len(r.Results) > 0 {
			b.short = refusal(r)
		}
		c.stats.Busy++
		if r.Status == wire.StatusBusy {
			c.admission.refused(b.lastSent, now)
		}
		c.pause(now)
	case wire.StatusExpired:
		c.stats.Expired++
		c.admission.refused(b.lastSent, now)
		c.complete(l, b, r, b.outcome(errLateQueued, errLateQueued, errLateSent), now)
	case wire.StatusSessionGone:
		c.sessionGone(l, b, r, now)
	case wire.StatusForbidden:
		c.complete(l, b, r, b.outcome(ErrForbidden, ErrForbidden, errLateSent), now)
	case wire.StatusTooLarge:
		c.complete(l, b, r, b.outcome(ErrTooLarge, ErrTooLarge, errTooLargeSent), now)
	default:
		c.complete(l, b, r, b.outcome(ErrInvalid, ErrInvalid, errInvalidSent), now)
	}
}

// outcome picks one of three errors for a failed block. The first applies if the block was never sent, the second if
// every attempt was refused, and the third if the block may have been executed.
func (b *block) outcome(unsent, refused, sent error) error {
	switch {
	case (b.maybe || b.awaited) && sent == errLateSent:
		return lateSent(b.short)
	case b.maybe || b.awaited:
		return sent
	case b.refused && refused == errLateRefused:
		return late(b.short, refused)
	case b.refused:
		return refused
	}
	return unsent
}

// complete finishes a block and runs its callbacks. Before the callbacks, it sends any queued blocks that now fit in
// the window. After them, it sends the commands that they proposed. mu must be held; it is released while callbacks
// run.
func (c *Client) complete(l *link, b *block, r *wire.Reply, err error, now int64) {
	c.removeFromWindow(b)
	c.flush()
	c.postpone(l, now)
	c.returning, c.completedAt = c.returning+len(b.dones), now
	c.dispatching++
	c.mu.Unlock()
	l.results.block(b, r, err, now)
	c.mu.Lock()
	c.dispatching--
	c.putBlock(b)
	c.flush()
}

// results holds the values passed to callbacks. Each goroutine reuses its own, to avoid allocating.
type results struct {
	one   Result
	all   BlockResult
	asked QueriesResult
}

// block passes the outcome of block b to its callbacks. The reply r is nil if the node did not answer.
func (s *results) block(b *block, r *wire.Reply, err error, now int64) {
	var none wire.Reply
	if r == nil {
		r = &none
	}
	if b.doneAll != nil {
		s.all = BlockResult{
			Err: err, Slot: r.Slot, Index: r.Index, Epoch: r.Epoch, Session: b.session, First: b.first, Count: b.count,
			SentNanos: b.sent, DoneNanos: now,
		}
		if err == nil {
			s.all.Results = r.Iter()
		}
		b.doneAll.BlockDone(&s.all)
		return
	}
	s.one = Result{Err: err, Slot: r.Slot, Index: r.Index, Epoch: r.Epoch, Session: b.session}
	var it wire.CommandIter
	if err == nil || err == ErrResultLost {
		it = r.Iter()
	}
	for i, d := range b.dones {
		s.one.Reply, _ = it.Next()
		if s.one.Err = err; s.one.Reply != nil { // only another command's result was lost
			s.one.Err = nil
		}
		if b.session != 0 {
			s.one.Seq = b.first + wire.Seq(i)
		}
		d.Done(&s.one)
	}
}

// failures collects, under mu, the requests that failed without a reply, so that their callbacks can run after mu is
// released.
type failures struct {
	blocks  []*block
	errs    []error
	queries []*query
	qerrs   []error
}

func (x *failures) add(b *block, err error) {
	x.blocks, x.errs = append(x.blocks, b), append(x.errs, err)
}

func (x *failures) addQuery(q *query, err error) {
	x.queries, x.qerrs = append(x.queries, q), append(x.qerrs, err)
}

// finish calls the callbacks and recycles the requests. mu must not be held.
func (x *failures) finish(c *Client) {
	if len(x.blocks) == 0 && len(x.queries) == 0 {
		return
	}
	now := Now()
	var s results
	for i, b := range x.blocks {
		s.block(b, nil, x.errs[i], now)
	}
	for i, q := range x.queries {
		s.queries(q, nil, x.qerrs[i], now)
	}
	c.mu.Lock()
	for _, b := range x.blocks {
		c.putBlock(b)
	}
	for _, q := range x.queries {
		c.putQuery(q)
	}
	c.flush()
	c.mu.Unlock()
}
