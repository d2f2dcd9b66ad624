package load

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// driver is one client of the load. It belongs to its worker's goroutine; other goroutines touch only its submissions.
type driver struct {
	worker *worker
	number int
	groups []lane
	cmds   commands

	submissions []*submission // every submission allocated so far
	free        []*submission // idle submissions for log commands
	freeQueries []*submission
	filling     []*lane // groups with an unsent block or query list

	// Invariant: 0 <= outstanding <= Inflight, 0 <= queries <= queriesMax, and 0 <= blocks <= blockLimit. With APICall,
	// the limit on blocks is Inflight instead.
	outstanding int // operations in flight, or in a list that waits
	blocks      int // blocks or single commands in flight
	queries     int

	contender   *driver    // the client that submits blocks to conflict with this one's (see Conflict), or nil
	rng         *rand.Rand // decides which blocks get a conflicting block (see Conflict)
	isContender bool       // this client only submits blocks that conflict with another client's
	credit      int        // in a closed loop, the number of operations that the client may send now
	left        uint64     // in a closed loop with Config.Ops, measured operations still to be sent
	pause       time.Duration
	resume      int64 // in a closed loop, the end of the backoff after a failure
	due         schedule
	until       int64 // in an open loop, operations due at or after this time are not issued
	// freed is the last time at which a reply unblocked this client after it had reached an in-flight limit. It is 0 if
	// the client never had to wait. Only an open loop uses it.
	freed   int64
	blocked bool
	ended   bool // the client has finished issuing operations
	unsent  uint64
	expired uint64 // measured operations that were dropped after waiting for Config.Patience
}

// lane holds a client's target and unsent operations for one group.
type lane struct {
	target     Target
	block      Block // the block being filled, or nil
	submission *submission

	reader  ReadTarget // target as a ReadTarget, or nil if it cannot batch queries
	queries Queries    // the query list being filled, or nil; it may wait until a list in flight completes
	asked   *submission
	lists   int // query lists in flight
}

// pauseMax is the longest backoff of a closed-loop client after a failure.
const pauseMax = 100 * time.Millisecond

// newDriver returns the driver for a client. targets has one entry per group.
func newDriver(w *worker, number int, targets []Target) *driver {
	d := &driver{worker: w, number: number, cmds: newCommands(w.run.config, number)}
	d.cmds.follow(w.run.workload, w.run.config.From)
	for _, t := range targets {
		reader, _ := t.(ReadTarget)
		if w.run.workload != nil {
			reader = nil
		}
		d.groups = append(d.groups, lane{target: t, reader: reader})
	}
	if w.run.open {
		d.due = newSchedule(w.run.config, number)
	} else {
		d.credit = w.run.config.Inflight
		d.left = share(w.run.config.Ops, w.run.config.Clients, number)
	}
	return d
}

// issue sends the operations that are ready at time now. It returns the time at which to call it again. If nothing can
// be sent until an operation completes, it returns the constant never.
func (d *driver) issue(now int64) (again int64) {
	d.flush(now)
	switch {
	case d.ended:
		return never
	case d.worker.run.open:
		return d.issueOpen(now)
	}
	return d.issueClosed(now)
}

// issueClosed implements issue for a closed loop. It sends a replacement for each completed operation.
func (d *driver) issueClosed(now int64) int64 {
	r := d.worker.run
	for d.credit > 0 {
		if now >= r.stop.Load() || r.limited && now >= r.measure.Load() && d.left == 0 {
			d.ended = true
			return never
		}
		if now < d.resume {
			return d.resume
		}
		if d.credit < r.minRefill {
			return never
		}
		want := min(d.credit, r.blockSize)
		if r.limited && now >= r.measure.Load() {
			want = int(min(uint64(want), d.left))
		}
		n := d.send(want, now)
		if n == 0 {
			return never
		}
		d.credit -= n
		d.triggerContender(n, now)
		if r.limited && now >= r.measure.Load() {
			d.left -= uint64(n)
		}
		now = r.now()
	}
	if d.isContender {
		// A contender (see Conflict) may have nothing in flight, so no reply will wake it when the load ends. Ask to be
		// called again at that time.
		if d.ended = now >= r.stop.Load(); !d.ended {
			return r.stop.Load()
		}
	}
	return never
}

// issueOpen implements issue for an open loop. It sends every operation that is due. Operations that exceed the
// in-flight limits wait, and keep their original due times.
func (d *driver) issueOpen(now int64) int64 {
	r := d.worker.run
	for {
		stop := r.stop.Load()
		if d.due.at >= stop {
			d.ended = true
			return never
		}
		if r.giveUp.Load() {
			d.giveUp()
			return never
		}
		if maxWait := int64(r.config.Patience); maxWait > 0 && d.due.at < now-maxWait {
			d.expired += d.drop(min(now-maxWait, stop))
			continue
		}
		if d.due.at > now {
			return d.due.at
		}
		d.until = stop // even if now is past the stop time, send only operations that were due before it
		if d.send(min(r.config.Inflight-d.outstanding, r.blockSize), now) == 0 {
			d.blocked = true
			return never
		}
		now = r.now()
	}
}

// drop skips the operations that are due before until, and returns how many of them are measured.
func (d *driver) drop(until int64) (measured uint64) {
	r := d.worker.run
	for d.due.at < until {
		due := d.due.at
		all, n := d.due.skip(min(due+int64(time.Millisecond), until), r.measure.Load())
		d.worker.rec.warmupUnanswered += all - n
		r.recordUnsent(due, n)
		measured += n
	}
	return measured
}

// giveUp stops the client from issuing operations. In an open loop, it counts the measured operations that remain,
// including those in lists that wait.
func (d *driver) giveUp() {
	if r := d.worker.run; r.open && !d.ended {
		d.unsent = d.drop(r.stop.Load())
	}
	for _, to := range d.filling { // each has a list that waits
		d.unsent += d.worker.rec.measured(to.asked)
		to.asked.eachDue(func(_ bool, due int64, n int) { d.worker.run.recordUnsent(due, uint64(n)) })
		d.outstanding -= to.asked.count
		to.queries, to.asked = nil, nil
	}
	d.ended, d.filling = true, nil
}

// send issues up to want operations and returns how many it issued. It issues fewer if it reaches an in-flight limit
// or, in an open loop, if no more are due at time now.
func (d *driver) send(want int, now int64) int {
	r := d.worker.run
	if r.config.API == APICall {
		return d.sendCalls(want, now)
	}
	if d.blocks >= r.blockLimit {
		return 0
	}
	sent := 0
	for sent < want && (!r.open || d.due.at <= now && d.due.at < d.until) {
		if !d.cmds.next() {
			d.ended = true
			break
		}
		if !d.cmds.inLog {
			if !d.ask(now) {
				break
			}
			sent++
			continue
		}
		to := &d.groups[d.cmds.group]
		if to.block == nil {
			d.fill(to)
			to.block, to.submission = to.target.NewBlock(), d.getSubmission(&d.free)
		}
		if d.cmds.read && to.submission.reads == r.readsFit || !to.block.Add(d.cmds.bytes) {
			d.cmds.hold()
			if to.submission.count == 0 {
				panic("BUG: load: an empty block rejected a command")
			}
			break
		}
		d.load(to.submission)
		sent++
	}
	d.flush(now)
	d.cmds.rotate()
	return sent
}

// flush sends the blocks and query lists that have been filled. An open loop starts a list for almost every read, and
// the library's queue of lists would cap the rate. While listsMax are in flight, the next list therefore waits here and
// collects reads. Writes pass it until it is full.
func (d *driver) flush(now int64) {
	d.filling = slices.DeleteFunc(d.filling, func(to *lane) bool {
		if to.block != nil {
			d.submit(to, now)
		}
		if to.queries != nil && (!d.worker.run.open || to.lists < listsMax) {
			d.askAll(to, now)
		}
		return to.queries == nil
	})
}

// fill adds a group's lane to d.filling, unless it is already listed.
func (d *driver) fill(to *lane) {
	if to.block == nil && to.queries == nil {
		d.filling = append(d.filling, to)
	}
}

// ask adds the current command to its group's list of queries. If a limit prevents that, ask keeps the command for a
// later attempt and returns false.
func (d *driver) ask(now int64) bool {
	to := &d.groups[d.cmds.group]
	if to.reader == nil {
		return d.sendQuery(now)
	}
	if to.queries == nil {
		// With Config.Patience, reads must wait in the schedule, where they can expire.
		if r := d.worker.run; d.queries >= queriesMax || r.open && r.config.Patience > 0 && to.lists >= listsMax {
			d.cmds.hold()
			return false
		}
		d.fill(to)
		to.queries, to.asked = to.reader.NewQueries(d.worker.run.config.ReadMode), d.getSubmission(&d.freeQueries)
		to.asked.query, to.asked.list = true, to
		d.queries++
	}
	if to.asked.count == d.worker.run.answersFit || !to.queries.Add(d.cmds.bytes) {
		d.cmds.hold()
		return false
	}
	d.load(to.asked)
	return true
}

// askAll sends a group's query list. It is the counterpart of submit for queries.
func (d *driver) askAll(to *lane, now int64) {
	list, f := to.queries, to.asked
	to.queries, to.asked, to.lists = nil, nil, to.lists+1
	f.round = now
	d.launch(f, d.worker.run.now())
	if err := to.reader.Ask(list, f); err != nil {
		d.refuse(f, err)
	}
}

// submit sends the block that was filled for one group. now is the time at which the client began to fill it.
func (d *driver) submit(to *lane, now int64) {
	blk, f := to.block, to.submission
	to.block, to.submission = nil, nil
	d.blocks++
	f.round = now
	d.launch(f, d.worker.run.now()) // reread the clock, because generating thousands of commands takes time
	if plant.Is(plant.FailOnePercent) && plant.OneIn(100) {
		d.refuse(f, errors.New("planted failure"))
	} else if err := to.target.Submit(blk, f); err != nil {
		d.refuse(f, err)
	}
}

// clockEvery is how many commands sendCalls submits between two readings of the clock.
const clockEvery = 32

// sendCalls implements send for APICall, which submits one command at a time.
func (d *driver) sendCalls(want int, now int64) int {
	r := d.worker.run
	sent := 0
	round := now
	for ; sent < want && (!r.open || d.due.at <= round && d.due.at < d.until); sent++ {
		if sent%clockEvery == clockEvery-1 {
			now = r.now()
		}
		if !d.cmds.next() {
			d.ended = true
			break
		}
		if !d.cmds.inLog {
			if !d.sendQuery(now) {
				break
			}
			continue
		}
		f := d.getSubmission(&d.free)
		d.load(f)
		d.blocks++
		f.round = round
		d.launch(f, now)
		if err := d.groups[d.cmds.group].target.Call(d.cmds.bytes, f); err != nil {
			d.refuse(f, err)
		}
	}
	d.cmds.rotate()
	return sent
}

// sendQuery sends the current command as a single query. If too many queries are in flight, it keeps the command for a
// later attempt and returns false.
func (d *driver) sendQuery(now int64) bool {
	if d.queries >= queriesMax {
		d.cmds.hold()
		return false
	}
	f := d.getSubmission(&d.freeQueries)
	f.query, f.round = true, now
	d.load(f)
	d.queries++
	d.launch(f, now)
	if err := d.groups[d.cmds.group].target.Query(d.cmds.bytes, d.worker.run.config.ReadMode, f); err != nil {
		d.refuse(f, err)
	}
	return true
}

// getSubmission returns an empty submission from the given free list, or allocates one. Queries and log commands use
// separate free lists, because only log commands need a keys buffer. With a shared list, that buffer would often have
// to be allocated again.
func (d *driver) getSubmission(free *[]*submission) *submission {
	if n := len(*free); n > 0 {
		f := (*free)[n-1]
		*free = (*free)[:n-1]
		return f
	}
	f := &submission{driver: d}
	d.submissions = append(d.submissions, f)
	return f
}

// load adds the current command to a submission.
func (d *driver) load(f *submission) {
	d.describe(f, &d.cmds)
	if s := d.cmds.source; s != nil {
		f.operations = append(f.operations, s.current)
	}
	d.outstanding++
	if d.worker.run.open {
		f.intended = append(f.intended, d.due.at)
		d.due.advance()
	}
}

// describe notes in f what the ledger and the history must know about g's current command.
func (d *driver) describe(f *submission, g *commands) {
	f.group = wire.GroupID(g.group + 1)
	if d.worker.historyRecorder.wants(g) {
		f.ops = append(f.ops, g.op(f.count))
	}
	switch {
	case g.read:
		f.reads++
		if !f.query {
			f.readAt = append(f.readAt, uint32(f.count))
		}
	case f.writes() == 0:
		f.stamp = g.stamp
		fallthrough
	default:
		if g.sm == KV {
			f.keys = append(f.keys, g.key)
		}
	}
	f.count++
}

// launch marks a submission as in flight, just before it is passed to the target.
func (d *driver) launch(f *submission, now int64) {
	f.sent = now
	f.state.Store(inFlight)
	d.worker.outstanding += f.count
	if d.worker.run.open {
		d.worker.rec.ownLag(f, max(d.freed, f.freed))
	}
}

// refuse completes a submission that the target rejected.
func (d *driver) refuse(f *submission, err error) {
	f.Complete(&Reply{Outcome: Failed, Err: err})
}

// finishSubmission updates the client's counters for a completed submission and returns it to its free list.
func (d *driver) finishSubmission(f *submission) {
	d.outstanding -= f.count
	d.worker.outstanding -= f.count
	if f.query {
		d.queries--
	} else {
		d.blocks--
	}
	if f.query || f.continued {
		d.freeQueries = append(d.freeQueries, f)
	} else {
		d.free = append(d.free, f)
	}
	if s := d.cmds.source; s != nil {
		s.free = append(s.free, f.operations...)
		f.operations = f.operations[:0]
		f.continued = false
	}
	if d.blocked {
		d.blocked, d.freed = false, f.done
	}
	if to := f.list; to != nil {
		if to.lists--; to.queries != nil {
			to.asked.freed = f.done
		}
	}
	if !d.worker.run.open {
		if !d.isContender {
			d.credit += f.count
		}
		d.backOff(f)
	}
	f.state.Store(idle)
	f.query, f.list, f.count, f.reads, f.err = false, nil, 0, 0, nil
	f.keys, f.ops, f.intended, f.readAt = f.keys[:0], f.ops[:0], f.intended[:0], f.readAt[:0]
}

// backOff makes a closed loop pause after a failure. Otherwise it would retry rejected operations millions of times a
// second.
func (d *driver) backOff(f *submission) {
	if f.outcome == Done {
		d.pause = 0
		return
	}
	if f.done < d.resume {
		return // already backing off for this burst of failures
	}
	d.pause = min(max(2*d.pause, time.Millisecond), pauseMax)
	d.resume = f.done + int64(d.pause)
}

// backlog returns the number of operations that are due at time now but have no outcome yet.
func (d *driver) backlog(now, stop int64) uint64 {
	if d.ended {
		return uint64(d.outstanding)
	}
	return uint64(d.outstanding) + d.due.pending(now, stop)
}

// This is a compile-time check that a server can remember enough blocks per session: up to blocksMax in flight, plus as
// many whose replies the client has not acknowledged yet.
const _ = uint(wire.SessionBlocksMax - 2*blocksMax)
