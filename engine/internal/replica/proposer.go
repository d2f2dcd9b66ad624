package replica

import (
	"slices"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// A proposer turns clients' blocks into batches, and follows each batch until its slot is chosen. It exists only while
// the node accepts proposals. A block is in the batcher, held, or in flight:
//
//	add -> batcher -> proposeNext -> inflights -> chosen -> the applier, which answers the client
//	                    |     ^
//	                    v     |
//	                     held
//
// Batching is the step out of the batcher, which takes all queued blocks that fit into a slot. Pipelining means that
// several batches are in flight. The pacer decides when the next one leaves.
type proposer struct {
	proposerConfig

	batcher *batching.Batcher[api.Completion]
	pacer   pacer

	// held is a batch that the core has rejected as busy, or that is fenced. It is proposed before any other. It is zero
	// if there is none.
	held batch

	// Invariant: inflights holds, in slot order, the batches proposed during this leadership that are not yet known to
	// be chosen.
	inflights inflightQueue

	heldBack bool // the stamper, or a jump, has held a batch back in the last iteration
	starved  bool // the node had no memory for proposals in the last iteration
}

// proposerConfig is all that a proposer needs.
type proposerConfig struct {
	mode     paxos.Mode
	batching batching.Config
	window   *window
	gate     *pacing.Gate

	core     proposerCore
	stamper  interface{ next() (s stamp, ok bool) }
	host     proposerHost
	requests *request.Tracker // tells clients of failures

	count      *Counters
	stages     *Stages
	proposedAt *aligned.Int64 // set whenever a batch leaves the batcher
}

// proposerCore is the part of the Paxos core that a proposer uses.
type proposerCore interface {
	Propose(accept *wire.Buffer) (wire.Slot, paxos.Outcome)
	Congested() bool
	Status() paxos.Status
}

// proposerHost is the part of Host that a proposer uses.
type proposerHost interface {
	Now() int64
	SyncNanos() int64
}

// A batch is the frame for one slot, and the clients that wait for it.
type batch struct {
	accept   *wire.Buffer
	inflight *request.Inflight
}

func newProposer(c proposerConfig) *proposer {
	p := &proposer{
		proposerConfig: c,
		batcher:        batching.New[api.Completion](c.batching),
		inflights:      newInflightQueue(c.window.max),
	}
	p.pacer = pacer{
		window:    c.window,
		gate:      c.gate,
		bytesMax:  c.batching.BytesMax,
		batcher:   p.batcher,
		inflights: &p.inflights,
		congested: c.core.Congested,
	}
	return p
}

// add queues a block that arrived at the given time, or returns false if the batcher is full. portion is the number of
// commands whose results fit into a slot.
func (p *proposer) add(now, arrived int64, item batching.Item[api.Completion], portion int) bool {
	if !p.batcher.Add(arrived, item) {
		return false
	}
	p.pacer.queued(now, item.Block, arrived, portion)
	return true
}

// expire rejects the queued blocks whose deadline has passed, so that they are certain never to execute. It spares the
// held batch, whose blocks had not expired when it was built.
func (p *proposer) expire(now int64) {
	p.batcher.Expire(now, p.refuseExpired)
}

func (p *proposer) refuseExpired(c api.Completion) {
	p.requests.Count.Expired.Inc()
	p.requests.Refuse(c, wire.StatusExpired)
}

// proposeNext proposes the held batch, or else a new one if it is due, and reports whether the core has taken it.
// If the core no longer leads, the batch's clients get the status notLeading.
func (p *proposer) proposeNext(now int64, ballot wire.Ballot, notLeading wire.Status) bool {
	b, ok := p.nextBatch(now)
	if !ok {
		return false
	}
	if p.fenced(b) {
		p.held = b
		return false
	}
	slot, outcome := p.core.Propose(b.accept)
	switch f := b.inflight; outcome {
	case paxos.Taken:
		f.Slot = slot
		f.Ballot = ballot
		plantReplyBeforeChosen(f)
		p.inflights.push(f)
		return true
	case paxos.Busy:
		p.held = b
		return false
	case paxos.NotLeader:
		// This node lost leadership during this iteration, and the loop has not yet handled the core's event for that.
		// The batch was never proposed, so its clients can be told that it was not executed.
		b.accept.Release()
		p.requests.FailInflight(f, notLeading)
		return false
	}
	panic("BUG: engine: outcome of Propose: " + outcome.String())
}

// nextBatch takes the held batch, or else builds one if it is due.
func (p *proposer) nextBatch(now int64) (b batch, ok bool) {
	if p.holds() {
		return p.takeHeld(), true
	}
	if !p.pacer.ready(now) {
		return batch{}, false
	}
	stamp, ok := p.stamper.next()
	if !ok {
		p.heldBack = true
		return batch{}, false
	}
	start := p.host.Now()
	f := request.GetInflight()
	for range stamp.blocks {
		f.Waiters = append(f.Waiters, noWaiter)
	}
	accept, waiters, oldest := p.batcher.TakeAfter(stamp.encoded, f.Waiters)
	f.Waiters = waiters
	f.Arrived = p.batcher.MeanArrival()
	f.Proposed = p.host.Now()
	f.Full = p.queued() > 0
	p.pacer.sent(now, f, accept.Len())

	p.count.Batches.Inc()
	if f.Full {
		p.count.FullBatches.Inc()
	}
	p.count.Commands.Add(uint64(f.Commands))
	p.proposedAt.Store(start)
	p.stages.Queue.Record(start - oldest)
	p.stages.Batch.Record(f.Proposed - start)
	return batch{accept, f}, true
}

// noWaiter discards the outcome of a block that no client has sent.
var noWaiter api.Completion = api.CompletionFunc(func(*api.Result) {})

// fenced reports whether a batch must wait because it has a command of a WhileLeading job, which must not be
// executed after a later leader's commands. Such a batch waits until all earlier slots are chosen, so that every later
// leader starts at its slot or after it. Otherwise the next leader could miss this node's vote and put its own commands
// in the earlier slots, and the leader after that could find the vote.
func (p *proposer) fenced(b batch) bool {
	if plant.Is(plant.JobCommandPipelined) {
		return false
	}
	return slices.ContainsFunc(b.inflight.Waiters, fromJob) && p.core.Status().InFlight > 0
}

func fromJob(c api.Completion) bool {
	b, ok := c.(*request.Gathered)
	return ok && b.Epoch != 0
}

// chosen removes the in-flight batches up to the slot of c. It returns the batch that c is, or nil if c is not one of
// this proposer's. The caller passes it to the applier, which answers its clients. learned is when the loop
// found the slot chosen.
func (p *proposer) chosen(now int64, c *paxos.Chosen, learned int64) (own *request.Inflight) {
	for p.inflights.len() > 0 && p.inflights.first().Slot <= c.Slot {
		f := p.inflights.pop()
		if f.Slot != c.Slot || !p.ours(f, c) {
			// The slot was chosen at a ballot other than the one that proposed batch f. The value may or may not be f,
			// so the outcome is unknown.
			p.requests.FailInflight(f, wire.StatusUnknown)
			continue
		}
		f.Learned = learned
		p.stages.Quorum.Record(learned - f.Proposed)
		p.pacer.chosen(now, f, p.host.SyncNanos())
		own = f
	}
	return own
}

// ours reports whether the chosen value c is the batch f. In multi mode it compares ballots, because a ballot proposes
// only one value per slot. In the other modes, the core tracks this.
func (p *proposer) ours(f *request.Inflight, c *paxos.Chosen) bool {
	if p.mode == paxos.ModeMulti {
		return f.Ballot == c.Ballot
	}
	return c.Own
}

// moved updates the slot of an in-flight batch after another node's value took its original slot. If the Paxos core did
// not propose the batch again (m.To is 0), the batch's clients get StatusUnknown.
func (p *proposer) moved(m paxos.Moved) {
	f := p.inflights.remove(m.From)
	switch {
	case f == nil: // the batch was an earlier proposer's, which has failed its clients
	case m.To == 0:
		p.requests.FailInflight(f, wire.StatusUnknown)
	default:
		f.Slot = m.To
		p.inflights.push(f)
	}
}

// close fails all blocks. Those in flight may still be chosen, so their outcome is unknown. The others will never be
// executed, and get the given status.
func (p *proposer) close(status wire.Status) {
	for p.inflights.len() > 0 {
		p.requests.FailInflight(p.inflights.pop(), wire.StatusUnknown)
	}
	p.refuseWaiting(func(c api.Completion) { p.requests.Refuse(c, status) })
}

// refuseWaiting drops the blocks that have not been proposed, and calls refuse for each, oldest first.
func (p *proposer) refuseWaiting(refuse func(api.Completion)) {
	if p.holds() {
		b := p.takeHeld()
		b.accept.Release()
		for _, c := range b.inflight.Waiters {
			refuse(c)
		}
		request.PutInflight(b.inflight)
	}
	p.batcher.Drain(refuse)
}

func (p *proposer) takeHeld() batch {
	b := p.held
	p.held = batch{}
	return b
}

// The methods below may be called on a nil proposer, which has no blocks.

// holds reports whether a batch is held.
func (p *proposer) holds() bool { return p != nil && p.held.accept != nil }

// queued returns the number of blocks in the batcher.
func (p *proposer) queued() int {
	if p == nil {
		return 0
	}
	blocks, _ := p.batcher.Len()
	return blocks
}

// inFlight returns the number of batches in flight.
func (p *proposer) inFlight() int {
	if p == nil {
		return 0
	}
	return p.inflights.len()
}

// waitingBytes returns the memory of the blocks that have not been proposed.
func (p *proposer) waitingBytes() int {
	if p == nil {
		return 0
	}
	bytes := p.batcher.Held()
	if p.holds() {
		bytes += p.held.accept.Len()
	}
	return bytes
}
