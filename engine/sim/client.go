package sim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// client is a simulated client. It has a session, keeps several blocks (runs of consecutively numbered commands) in
// flight, and retries at any node until it gets a reply. Like frames between nodes, its messages may be lost, delayed
// or duplicated.
type client struct {
	w       *world
	o       *oracle // the oracle of the client's group
	id      int
	session wire.SessionID
	next    wire.Seq
	blocks  int          // number of blocks started
	ops     []*operation // operations in flight
	guess   wire.NodeID  // presumed leader
	acts    func()       // c.act, cached to avoid allocating a method value
}

type opKind int

const (
	opOpen opKind = iota
	opBlock
	opRead
)

// operation is an in-flight request: a session open, a block of commands or a read.
type operation struct {
	c       *client
	kind    opKind
	session wire.SessionID
	first   wire.Seq
	count   int
	number  int // for a block, how many blocks the client started before it
	block   []byte
	keys    []string // keys to read; several keys are sent as one request
	mode    wire.QueryMode
	anyNode bool        // a linearizable read that a follower or a read replica may answer
	after   wire.Slot   // highest slot that any client had seen when the operation was first sent
	epoch   wire.Ballot // highest epoch (leader ballot) that any client had seen when the operation was first sent
	since   int64
	attempt int
	done    bool
	gone    bool       // whether the operation's session was evicted
	copies  int        // number of deliveries of this request to a node that did not end in a definite rejection
	reply   wire.Reply // the first reply, with its own copy of the results
}

func newClient(w *world, i int) *client {
	c := &client{w: w, o: w.oracles[i%len(w.oracles)], id: i, next: 1, guess: w.anyProc().id}
	c.acts = c.act
	return c
}

// wake schedules the client's next action for d from now.
func (c *client) wake(d time.Duration) { c.w.after(d, c.acts) }

func (c *client) act() {
	w := c.w
	if w.clientsActive {
		switch {
		case c.session == 0:
			if len(c.ops) == 0 {
				c.open()
			}
		case len(c.ops) < w.k.Pipeline:
			if w.chance(5) || c.blocks-c.oldest() >= windowMax {
				c.read()
			} else {
				c.write()
			}
		}
	}
	c.wake(w.between(w.k.Think/4, 2*w.k.Think))
}

// windowMax limits the distance between a client's oldest unanswered block and its newest block. Package client has the
// same limit, because replicas remember at most wire.SessionBlocksMax blocks per session.
const windowMax = wire.SessionBlocksMax / 2

// oldest returns the index of the oldest unanswered block.
func (c *client) oldest() int {
	n := c.blocks
	for _, op := range c.ops {
		if op.kind == opBlock {
			n = min(n, op.number)
		}
	}
	return n
}

func (c *client) begin(op *operation) {
	op.c, op.after, op.epoch, op.since = c, c.o.acked, c.o.epoch, c.w.now
	c.ops = append(c.ops, op)
	op.send()
}

func (c *client) open() {
	c.begin(&operation{kind: opOpen, block: wire.AppendBlockHeader(nil, 0, wire.Seq(c.w.rng.Uint32()), 0, 0, 0)})
}

func (c *client) read() {
	c.w.counts["reads"]++
	mode := wire.QueryLinearizable
	switch {
	case c.w.chance(4):
		mode = wire.QueryStale
	case c.w.k.Lease > 0 && !c.w.chance(3):
		mode = wire.QueryLease
	}
	op := &operation{kind: opRead, keys: []string{c.key()}, mode: mode}
	op.anyNode = mode == wire.QueryLinearizable && c.w.chance(2)
	for !op.anyNode && c.w.chance(2) && len(op.keys) < 4 {
		op.keys = append(op.keys, c.key())
	}
	c.begin(op)
}

// key returns a random key. A recovered cluster gets new keys, because its clients' history starts from an empty state.
func (c *client) key() string {
	return fmt.Sprintf("key-%d", c.w.generation*c.w.k.Keys+c.w.rng.IntN(c.w.k.Keys))
}

// write sends a block of one to three commands. The block's header also tells the cluster which replies the client has
// received: all those before its oldest unanswered block.
func (c *client) write() {
	acked := c.next
	for _, op := range c.ops {
		if op.kind == opBlock {
			acked = min(acked, op.first)
		}
	}
	count := 1 + c.w.rng.IntN(3)
	var body []byte
	for i := range count {
		body = wire.AppendCommand(body, c.command(c.next+wire.Seq(i)))
	}
	op := &operation{kind: opBlock, session: c.session, first: c.next, count: count}
	op.block = append(wire.AppendBlockHeader(nil, c.session, c.next, acked, count, len(body)), body...)
	c.next += wire.Seq(count)
	op.number = c.blocks
	c.blocks++
	c.begin(op)
}

// mostlySized gives two steps in three a header. The others stand for the entries of old logs.
func mostlySized(seq wire.Seq, keys int, step []byte) []byte {
	if seq%3 == 0 {
		return step
	}
	return upkeep.Header{Keys: keys}.Wrap(step)
}

func (c *client) command(seq wire.Seq) []byte {
	key := []byte(c.key())
	value := fmt.Appendf(nil, "%d/%d/", c.id, seq)
	if n := c.w.rng.IntN(c.w.k.Value); n > len(value) {
		value = append(value, bytes.Repeat([]byte{'x'}, n-len(value))...)
	}
	kind := c.w.rng.IntN(10)
	if c.w.usesLevel1() && seq%2 == 0 {
		kind += 10
	}
	switch kind {
	case 10:
		if c.w.runsShort() && seq%4 == 0 {
			return c.o.model.nextPurge()
		}
		return mostlySized(seq, 1, kv.AppendCompact(nil))
	case 11:
		return mostlySized(seq, upkeep.KeysMax, kv.AppendDeletePrefix(nil, key, nil))
	case 12, 13:
		if seq%8 == 0 { // a replica's proposal to expire a key may arrive after the key was written again
			return wire.AppendCommand([]byte{byte(opTick)}, key)
		}
		return kv.AppendDeleteIf(nil, key, c.o.model.at(string(key), c.o.model.slot).version)
	case 14, 15, 16:
		return kv.AppendPutIf(nil, key, value, kv.PutOptions{IfAbsent: true, TTL: modelTTL})
	case 17, 18:
		return kv.AppendOnce(nil, fmt.Sprint(key, seq%64), time.Time{}, kv.AppendIncr(nil, key, 1))
	case 0:
		return kv.AppendGet(nil, key)
	case 1:
		return kv.AppendDelete(nil, key)
	case 2:
		return kv.AppendCAS(nil, key, nil, value)
	case 3:
		v := c.o.model.at(string(key), c.o.model.slot)
		return kv.AppendCAS(nil, key, []byte(v.value), value)
	case 4, 5, 6:
		return kv.AppendIncr(nil, key, int64(seq))
	}
	return kv.AppendPut(nil, key, value)
}

// send sends the operation to the presumed leader, and schedules a retry in case no reply arrives.
func (op *operation) send() {
	w := op.c.w
	op.attempt++
	attempt, to := op.attempt, op.c.guess
	if op.anyNode && attempt%4 != 0 || (op.kind == opRead || w.k.Forward) && !w.net.calm && w.chance(2) {
		// a random node may be a deposed leader that would serve stale data
		to = w.anyTarget()
	}
	if w.net.calm || !w.percent(w.k.Drop) {
		w.net.carry(func() { op.arrive(to) })
	}
	// A second copy of a follower's read tends to arrive while the request for the first one's read index is in flight.
	if !w.net.calm && w.percent(w.k.Repeat) || op.anyNode {
		w.net.carry(func() { op.arrive(to) })
	}
	timeout := 2*time.Duration(w.k.ElectionTicks)*w.k.Tick + 4*w.k.Delay
	w.after(w.between(timeout/2, timeout), func() {
		if !op.done && op.attempt == attempt {
			op.c.guess = w.anyTarget()
			op.send()
		}
	})
}

// anyTarget returns a random node for a request. After the faults, it avoids the nodes that are down or hang, because a
// run of unlucky guesses would look like a stuck group.
func (w *world) anyTarget() wire.NodeID {
	p := w.anyProc()
	for i := 0; w.faultsOver && !w.working(p) && i < 10; i++ {
		p = w.anyProc()
	}
	return p.id
}

// arrive delivers the operation to a node.
func (op *operation) arrive(to wire.NodeID) {
	w, p := op.c.w, op.c.w.proc(to)
	if p.d == nil || p.clientsCutUntil > w.now {
		return
	}
	if p.pausedUntil > w.now {
		w.after(min(time.Duration(p.pausedUntil-w.now), recheck), func() { op.arrive(to) })
		return
	}
	r := p.reps[op.c.o.g-1]
	w.add(entry{node: to, group: op.c.o.g, what: "request", a: uint64(op.c.id), b: uint64(op.first),
		c: uint64(op.attempt), op: op})
	if op.kind == opRead {
		gone, at := p.port, r.o.arrival()
		answered := func(a *wire.Answers) {
			if gone.dead {
				return
			}
			op.answer(to, a)
			if a.Status == wire.StatusOK && op.mode != wire.QueryStale {
				r.o.checkRead(p, at, a, op.mode)
			}
		}
		var reqs [][]byte
		for _, key := range op.keys {
			reqs = append(reqs, kv.AppendQueryGet(nil, []byte(key)))
		}
		var err error
		switch {
		case len(reqs) > 1:
			r.d.AskAll(reqs, op.mode, answered)
		case op.anyNode && op.c.id%3 == 1:
			err = r.d.ReadBarrier(ownRead{r.state, reqs[0], answered})
		case op.anyNode:
			err = r.d.Read(reqs[0], readDone(answered))
		case op.mode == wire.QueryLinearizable && op.c.id%3 == 1:
			err = groupOf(r.d).GoBarrier(ownRead{r.state, reqs[0], answered})
		default:
			err = groupOf(r.d).GoQuery(reqs[0], op.mode, readDone(answered))
		}
		if err != nil {
			op.backoff(0)
		}
	} else if w.k.Forward {
		op.forward(p)
	} else {
		gone := p.port
		op.copies++
		err := groupOf(r.d).ProposeBlockWithin(wire.GetCopy(op.block), op.timeout(),
			engine.CompletionFunc(func(res *engine.Result) {
				if !gone.dead {
					op.complete(to, &res.Reply)
				}
			}))
		if err != nil {
			op.copies--
			op.backoff(0)
		}
	}
	p.pokeGroup(r.o.g)
}

// forward sends the block over a client connection that asks node p to forward it if another node leads.
func (op *operation) forward(p *proc) {
	g, gone, follows := op.c.o.g, p.port, !p.leads()
	send := p.d.Connect(func(f *wire.Buffer) bool {
		defer f.Release()
		var r wire.Reply
		if !gone.dead && wire.DecodeReply(f.Bytes(), &r) == nil { // the other frame answers the Hello
			if follows && r.Status == wire.StatusOK {
				p.w.counts["blocks served through a follower"]++
			}
			op.complete(p.id, &r)
		}
		return true
	})
	hello, propose := wire.Get(64), wire.NewPropose(len(op.block))
	wire.AppendControl(hello, clusterID, g, 0, &wire.Control{Kind: wire.KindHello, Text: []byte(wire.HelloForward)})
	propose.Append(op.block)
	wire.SealPropose(propose, clusterID, g, 1, uint64(op.timeout()))
	op.copies++
	send(hello)
	send(propose)
}

// readDone is a callback that receives the answer to a single read.
type readDone func(*wire.Answers)

// CommandDone implements engine.CommandDone.
func (f readDone) CommandDone(r *engine.CommandResult) {
	a := wire.Answers{Answer: wire.Answer{Slot: r.Slot, Epoch: r.Epoch,
		Body: wire.AppendAnswered(nil, wire.StatusOK, r.Result)}, Count: 1}
	if r.Err != nil {
		a = wire.Answers{Answer: wire.Answer{Status: wire.StatusNotLeader}}
		if other := (*engine.NotLeaderError)(nil); errors.As(r.Err, &other) {
			a.Leader = other.Leader
		}
	}
	f(&a)
}

// ownRead reads the state machine directly once a read barrier has completed.
type ownRead struct {
	state *kv.KV
	req   []byte
	done  readDone
}

// CommandDone implements engine.CommandDone.
func (o ownRead) CommandDone(r *engine.CommandResult) {
	if r.Err == nil {
		r.Result, r.Err = o.state.Query(nil, o.req)
	}
	o.done.CommandDone(r)
}

// timeout returns how long a node may queue this attempt before proposing it, or 0 for no limit. Every third attempt
// gets a very short timeout, so that some blocks expire. The timeout is computed without w.rng, to leave the
// simulation's random sequence unchanged.
func (op *operation) timeout() time.Duration {
	if op.kind != opBlock || (uint64(op.first)+uint64(op.attempt))%3 != 0 {
		return 0
	}
	return 1 + op.c.w.k.Turn*time.Duration((uint64(op.first)*31+uint64(op.attempt)*17)%64)/16
}

// notDone reports whether a reply with status s guarantees that the attempt it answers was not executed and never will
// be.
func notDone(s wire.Status) bool {
	switch s {
	case wire.StatusNotLeader, wire.StatusBusy, wire.StatusClosed, wire.StatusDiskFull, wire.StatusExpired,
		wire.StatusTooLarge:
		return true
	}
	return false
}

// complete is called when a node replies to a block. It checks the reply immediately, and then sends it to the client
// over the simulated network.
func (op *operation) complete(by wire.NodeID, r *wire.Reply) {
	w := op.c.w
	w.add(entry{node: by, group: op.c.o.g, what: "reply", a: uint64(op.c.id), b: uint64(op.first),
		c: uint64(r.Status)<<56 | uint64(r.Slot), op: op})
	switch {
	case r.Status == wire.StatusOK:
		op.c.o.replied(by, op, r)
	case r.Status == wire.StatusSessionGone && op.kind == opBlock:
		op.c.o.refused(by, op, r)
	case notDone(r.Status):
		op.copies--
		if r.Status == wire.StatusExpired {
			w.counts["blocks expired"]++
		}
	}
	kept := *r
	kept.Results = bytes.Clone(r.Results)
	if !w.net.calm && (w.percent(w.k.Drop) || w.proc(by).clientsCutUntil > w.now) {
		return
	}
	w.net.carry(func() { op.replied(by, &kept) })
}

// replied handles a reply when it arrives at the client.
func (op *operation) replied(by wire.NodeID, r *wire.Reply) {
	w := op.c.w
	switch {
	case r.Status == wire.StatusOK && op.done:
		if op.kind == opBlock && !op.gone && (op.reply.Slot != r.Slot || op.reply.Index != r.Index ||
			!bytes.Equal(op.reply.Results, r.Results)) {
			w.fail("S9", by, r.Slot, "block %d of session %d has two replies: slot %d.%d and slot %d.%d", op.first,
				op.session, op.reply.Slot, op.reply.Index, r.Slot, r.Index)
		}
	case op.done:
	case r.Status == wire.StatusOK:
		op.reply = *r
		if op.kind == opOpen {
			op.c.session, op.session = r.Session, r.Session
		}
		op.recordReply(r)
		op.finish(r.Slot, r.Epoch)
	case op.kind == opBlock && r.Status == wire.StatusSessionGone:
		// The session was evicted, so the outcome of this block is unknown. The client opens a new session.
		w.counts["blocks of evicted sessions refused"]++
		op.done, op.gone = true, true
		op.recordUnknown()
		op.end()
		if op.c.session == op.session {
			op.c.session = 0
		}
	case op.kind == opBlock && r.Status == wire.StatusInvalid:
		w.fail("S9", by, r.Slot, "block %d of the live session %d is refused: %v", op.first, op.session, r.Status)
	default:
		op.backoff(r.Leader)
	}
}

// finish marks the operation as complete and records the slot and epoch of its reply. Operations that start later must
// not see an older slot or epoch.
func (op *operation) finish(s wire.Slot, e wire.Ballot) {
	op.done = true
	o := op.c.o
	if op.mode != wire.QueryStale {
		o.acked, o.epoch = max(o.acked, s), max(o.epoch, e)
	}
	op.end()
	op.c.w.counts["operations"]++
}

// end removes the operation from the client's in-flight list.
func (op *operation) end() {
	op.c.ops = slices.DeleteFunc(op.c.ops, func(other *operation) bool { return other == op })
}

// backoff retries the operation after a short delay, at the given leader if it is nonzero.
func (op *operation) backoff(leader wire.NodeID) {
	w := op.c.w
	if op.c.guess = leader; leader == 0 {
		op.c.guess = w.anyProc().id
	}
	attempt := op.attempt
	w.after(w.between(w.k.Delay, 4*w.k.Delay+w.k.Tick), func() {
		if !op.done && op.attempt == attempt {
			op.send()
		}
	})
}

// countLease is called after a node answers a read. It increments the "reads by lease" counter if the node served the
// read under its lease.
func (op *operation) countLease(by wire.NodeID) {
	w := op.c.w
	r := w.proc(by).reps[op.c.o.g-1]
	if n := r.d.LeaseReads(); n != r.leaseReads {
		r.leaseReads = n
		w.counts["reads by lease"]++
	}
}

func (op *operation) answer(by wire.NodeID, a *wire.Answers) {
	w := op.c.w
	var arrived func()
	w.add(entry{node: by, group: op.c.o.g, what: "answer", a: uint64(op.c.id), c: uint64(a.Status)<<56 | uint64(a.Slot),
		op: op})
	if a.Status == wire.StatusOK {
		op.countLease(by)
		op.c.o.answered(by, op, a)
		arrived = op.recordAnswer(a)
	}
	status, slot, epoch, leader := a.Status, a.Slot, a.Epoch, a.Leader
	w.net.carry(func() {
		switch {
		case op.done:
		case status == wire.StatusOK:
			arrived()
			op.finish(slot, epoch)
		default:
			op.backoff(leader)
		}
	})
}
