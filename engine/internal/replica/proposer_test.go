package replica

import (
	"slices"
	"testing"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// proposerRig is a proposer with a window of two slots, and all that it needs. It has no Loop.
type proposerRig struct {
	*proposer
	outcome  paxos.Outcome       // the core's answer to a proposal
	slots    []int               // the number of blocks in each slot that the core has taken
	failures map[int]wire.Status // by the number of the block
	blocks   int                 // number of blocks added
}

const rigBallot wire.Ballot = 7

var rigBlock = wire.AppendCommand(wire.AppendBlockHeader(nil, 0, 1, 1, 1, 2), []byte("x"))

func newProposerRig() *proposerRig {
	r := &proposerRig{outcome: paxos.Taken, failures: map[int]wire.Status{}}
	w := &window{max: 2, load: &Load{}}
	w.fixed.Store(2)
	r.proposer = newProposer(proposerConfig{
		mode:       paxos.ModeMulti,
		window:     w,
		gate:       &pacing.Gate{},
		core:       r,
		stamper:    r,
		host:       r,
		requests:   request.NewTracker(stub{}, 1<<20, nil),
		count:      &Counters{},
		stages:     &Stages{Queue: stub{}, Batch: stub{}, Quorum: stub{}},
		proposedAt: &aligned.Int64{},
	})
	return r
}

func (r *proposerRig) Propose(accept *wire.Buffer) (wire.Slot, paxos.Outcome) {
	if r.outcome != paxos.Taken {
		return 0, r.outcome
	}
	r.slots = append(r.slots, (accept.Len()-wire.AcceptHeadroom-wire.BatchHeaderSize)/len(rigBlock))
	accept.Release()
	return wire.Slot(len(r.slots)), paxos.Taken
}

func (r *proposerRig) Status() paxos.Status { return paxos.Status{InFlight: r.inFlight()} }
func (*proposerRig) Congested() bool        { return false }
func (*proposerRig) next() (stamp, bool)    { return stamp{}, true }
func (*proposerRig) Now() int64             { return 1 }
func (*proposerRig) SyncNanos() int64       { return 0 }

// iterate adds some blocks, which are numbered from 1, and proposes what is due.
func (r *proposerRig) iterate(blocks int) {
	for range blocks {
		r.blocks++
		number := r.blocks
		r.addBlock(api.CompletionFunc(func(result *api.Result) { r.failures[number] = result.Status }))
	}
	for r.proposeNext(1, rigBallot, wire.StatusNotLeader) {
	}
}

func (r *proposerRig) addBlock(waiter api.Completion) {
	frame := wire.GetCopy(rigBlock)
	block, _, _ := wire.ParseBlock(frame.Bytes())
	r.add(1, 1, batching.Item[api.Completion]{Frame: frame, Block: block, Waiter: waiter}, 1000)
}

func (r *proposerRig) choose(s wire.Slot) *request.Inflight {
	return r.chosen(1, &paxos.Chosen{Slot: s, Ballot: rigBallot}, 1)
}

func (r *proposerRig) wantSlots(t *testing.T, want ...int) {
	t.Helper()
	if !slices.Equal(r.slots, want) {
		t.Fatalf("the slots have %v blocks, want %v", r.slots, want)
	}
}

func (r *proposerRig) wantFailures(t *testing.T, want ...wire.Status) {
	t.Helper()
	for i := range r.blocks {
		if r.failures[i+1] != want[i] {
			t.Errorf("block %d has the status %v, want %v", i+1, r.failures[i+1], want[i])
		}
	}
}

// TestFullWindowGrowsTheBatch checks that a second batch does not wait for the first, that a third does, and that the
// blocks which arrive meanwhile share it.
func TestFullWindowGrowsTheBatch(t *testing.T) {
	r := newProposerRig()
	for range 5 {
		r.iterate(1)
	}
	r.wantSlots(t, 1, 1)
	if own := r.choose(1); own == nil || own.Slot != 1 {
		t.Fatalf("slot 1 was chosen with the batch %+v", own)
	}
	r.iterate(0)
	r.wantSlots(t, 1, 1, 3)
	if len(r.failures) > 0 {
		t.Errorf("clients were answered before their slots were applied: %v", r.failures)
	}
}

// TestBusyCoreKeepsTheOrder checks that a rejected batch is neither lost nor overtaken, and that its memory still counts.
func TestBusyCoreKeepsTheOrder(t *testing.T) {
	r := newProposerRig()
	r.outcome = paxos.Busy
	r.iterate(2)
	if !r.holds() || r.waitingBytes() == 0 {
		t.Fatalf("holds a batch: %v, with %d bytes", r.holds(), r.waitingBytes())
	}
	r.iterate(1)
	r.wantSlots(t)
	r.outcome = paxos.Taken
	r.iterate(0)
	r.wantSlots(t, 2, 1)
}

// TestLostLeadershipTellsEachClientTheTruth has a block in flight, one held and one queued. Only the first may still be
// chosen, so a client that mistook it for the others would repeat a command.
func TestLostLeadershipTellsEachClientTheTruth(t *testing.T) {
	r := newProposerRig()
	r.iterate(1)
	r.outcome = paxos.Busy
	r.iterate(1)
	r.iterate(1)
	r.close(wire.StatusNotLeader)
	r.wantFailures(t, wire.StatusUnknown, wire.StatusNotLeader, wire.StatusNotLeader)
}

// TestDeposedCoreRefusesOnlyTheNewBatch lets the core lose the leadership before the proposer is closed.
func TestDeposedCoreRefusesOnlyTheNewBatch(t *testing.T) {
	r := newProposerRig()
	r.iterate(1)
	r.outcome = paxos.NotLeader
	r.iterate(1)
	if own := r.choose(1); own == nil || r.holds() {
		t.Errorf("slot 1 was chosen with the batch %+v; holds a batch: %v", own, r.holds())
	}
	r.wantFailures(t, wire.StatusOK, wire.StatusNotLeader)
}

// TestJobCommandWaitsForEarlierSlots checks the fence. Without it, the command could be executed after a later leader's.
func TestJobCommandWaitsForEarlierSlots(t *testing.T) {
	r := newProposerRig()
	r.iterate(1)
	r.addBlock(&request.Gathered{Epoch: rigBallot})
	r.iterate(0)
	r.wantSlots(t, 1)
	r.choose(1)
	r.iterate(0)
	r.wantSlots(t, 1, 1)
}
