package paxos

import (
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// chosenValues returns a cluster led by node 1 in which every node has applied n values. The last value is in slot n+1.
func chosenValues(t testing.TB, n int, cfg Config) *simCluster {
	cfg.Seed = 1
	c := newTestCluster(t, 3, cfg)
	(&trace{c: c, quiet: true}).elect(t, c.node(1))
	for i := range n {
		c.propose(c.node(1), fmt.Sprint("value ", i))
		c.stepUntil("the value is applied", func() bool { return c.node(3).applied == wire.Slot(i+2) })
	}
	c.stepUntil("the network is empty", func() bool { return len(c.net) == 0 })
	return c
}

// reload reads slot s back from the node's disk.
func (nd *testNode) reload(t testing.TB, s wire.Slot, spoil func(*wire.Record)) {
	for _, p := range nd.disk {
		var rec wire.Record
		f := wire.GetCopy(p)
		if err := wire.DecodeRecord(f, &rec); err != nil {
			t.Fatalf("%v", err)
		}
		if rec.Slot == s {
			if spoil != nil {
				spoil(&rec)
			}
			nd.r.Reload(&rec)
		}
		f.Release()
	}
}

// TestCandidateKeepsItsVotes checks that a candidate evicts no values from memory during phase 1, whether or not its
// own promise is durable yet. Phase 1 needs the candidate's votes in every slot that its Prepare covers, even in slots
// that it has applied since.
func TestCandidateKeepsItsVotes(t *testing.T) { candidateKeepsItsVotes(t) }

func candidateKeepsItsVotes(t testing.TB) {
	for _, durable := range []bool{false, true} {
		c := chosenValues(t, 1, Config{})
		nd := c.node(2)
		c.propose(c.node(1), "late")
		(&trace{c: c, quiet: true}).settle()
		nd.r.begin()
		nd.r.proposer.startPreVote()
		nd.r.proposer.startPrepare()
		if c.collect(nd); durable {
			c.sync(nd, 1<<30)
		}
		c.inject(c.node(1), wire.Message{Kind: wire.KindFetch, From: 2, Slot: 3, Until: 3})
		for _, p := range c.net {
			if wire.Kind(p.frame[5]) == wire.KindLearn {
				c.hand(p)
			}
		}
		if st := nd.r.Status(); st.Role != Preparing || st.Applied != 3 {
			t.Fatalf("the candidate has not applied a slot during phase 1: %+v", st)
		}
		nd.r.Evict(0, 0)
		c.stepUntil("node 2 leads", func() bool { return nd.r.proposer.leading != nil })
		if nd.r.Evict(0, 0); nd.r.Evicted(3, 3) != 3 {
			t.Fatalf("the new leader does not evict")
		}
		c.close()
	}
}

// TestPromiseWaitsForEvictedVotes evicts each slot's value from memory in turn. A promise or recovery reply that covers
// the slot must still include its vote, however the reply is split into messages. A missing vote would let the new
// leader overwrite a chosen value.
func TestPromiseWaitsForEvictedVotes(t *testing.T) {
	const last = 2*PromiseBurst + 3
	for _, partBytes := range []int{1, 64, 128, 200, 1 << 20} {
		for gone := wire.Slot(1); gone <= last; gone++ {
			for _, ask := range []wire.Message{
				{Kind: wire.KindPrepare, Ballot: wire.NewBallot(2, 3)},
				{Kind: wire.KindPrepare, Ballot: wire.NewBallot(1, 1)}, // already promised
				{Kind: wire.KindHealRequest, Incarnations: wire.AppendIncarnation(nil, wire.Incarnation{Node: 3, Number: 1 << 32})},
			} {
				c := chosenValues(t, last-1, Config{PromiseBytes: partBytes})
				nd := c.node(2)
				nd.r.Evict(0, 0)
				for s := wire.Slot(1); s <= last; s++ {
					if s != gone {
						nd.reload(t, s, nil)
					}
				}
				if ask.Group, ask.From = 1, ask.Ballot.Node(); ask.From == 0 {
					ask.From = 3
				}
				for ask.Slot = 1; ask.Slot <= last; ask.Slot++ {
					lacks := nd.r.Lacks(&ask)
					if lacks != 0 && (lacks != gone || gone < ask.Slot) {
						t.Fatalf("%v from slot %d waits for slot %d, but slot %d is evicted", ask.Kind, ask.Slot, lacks, gone)
					}
					nd.r.Step(&ask)
					replies := 0
					release(drainSeeing(nd.r, func(m *wire.Message) {
						if replies++; m.First <= gone && gone <= m.Last {
							t.Fatalf("parts of %d bytes: %v covers the evicted slot %d", partBytes, m.Kind, gone)
						}
					}))
					if (replies == 0) != (lacks != 0) {
						t.Fatalf("%v from slot %d: %d replies while slot %d is lacking", ask.Kind, ask.Slot, replies, lacks)
					}
				}
				c.close()
			}
		}
	}
}

// TestWhatIsEvicted checks that only applied slots are evicted from memory. Slots that were loaded at startup must stay
// too, because the log cannot read them back.
func TestWhatIsEvicted(t *testing.T) {
	c := chosenValues(t, 2, Config{})
	defer c.close()
	r := c.node(2).r
	if r.Evict(1<<20, 0); r.Evicted(1, 9) != 0 {
		t.Error("the tail that should stay in memory is evicted")
	}
	b := r.acceptor.promised
	release(feed(r, wire.Message{Kind: wire.KindAccept, From: 1, Ballot: b, Slot: 4, Value: testNoop(t)}))
	release(feed(r, wire.Message{Kind: wire.KindAccept, From: 1, Ballot: b, Slot: 5, Chosen: 4, Value: testNoop(t)}))
	if r.Evict(0, 0); r.Evicted(3, 3) != 3 || r.Evicted(4, 5) != 0 {
		t.Errorf("with slot 3 applied and slot 4 chosen, the evicted slots from 3 on begin at %d, and from 4 on at %d",
			r.Evicted(3, 5), r.Evicted(4, 5))
	}
	for _, m := range []wire.Message{
		{Kind: wire.KindAccept, From: 1, Ballot: b, Slot: 3},
		{Kind: wire.KindFetch, From: 3, Slot: 3, Until: 4},
	} {
		if s := r.Lacks(&m); s != 3 {
			t.Errorf("%v of the evicted slot 3 waits for slot %d", m.Kind, s)
		}
	}
	if s := r.Lacks(&wire.Message{Kind: wire.KindPrepare, From: 3, Ballot: wire.NewBallot(0, 3), Slot: 1}); s != 0 {
		t.Errorf("a Prepare that will be rejected waits for slot %d", s)
	}
	r.Trim(1)
	for _, kind := range []wire.Kind{wire.KindFetch, wire.KindHealRequest} {
		if s := r.Lacks(&wire.Message{Kind: kind, From: 3, Slot: 1, Until: 3}); s != 0 {
			t.Errorf("%v that gets a snapshot waits for slot %d", kind, s)
		}
	}
	nd := c.node(3)
	c.crash(nd, 0)
	c.start(nd)
	if nd.r.Evict(0, 0); nd.applied == 0 || nd.r.Evicted(1, 9) != 0 {
		t.Errorf("after a restart with %d applied slots, slot %d is evicted", nd.applied, nd.r.Evicted(1, 9))
	}
}

// TestOnlyModeMultiEvicts checks that ModeBasic and ModeFast keep all values in memory. They run phase 1 for single
// slots, and that code cannot wait for an evicted value to be read back from disk.
func TestOnlyModeMultiEvicts(t *testing.T) {
	for _, mode := range []Mode{ModeBasic, ModeFast} {
		c := newTestCluster(t, 3, Config{Seed: 1, Mode: mode})
		c.settle(100, func() bool { return false })
		nd := c.leader()
		c.propose(nd, "a")
		c.settle(10, func() bool { return false })
		if nd.r.Evict(0, 0); nd.applied == 0 || nd.r.Status().EvictedBytes != 0 {
			t.Errorf("mode %v: %+v", mode, nd.r.Status())
		}
		c.close()
	}
}

// TestReloadChecksTheRecord checks that a replica restores an evicted value only from the exact record that it evicted.
// The disk may hold other records for the same slot, with values that were never chosen.
func TestReloadChecksTheRecord(t *testing.T) {
	c := chosenValues(t, 1, Config{})
	defer c.close()
	nd := c.node(2)
	nd.r.Evict(0, 0)
	other := testAccept("other")
	defer other.Release()
	wire.SealAccept(other, testCluster, 1, 1, nd.r.acceptor.promised, 2, 1)
	for name, spoil := range map[string]func(*wire.Record){
		"group":  func(rec *wire.Record) { rec.Group++ },
		"ballot": func(rec *wire.Record) { rec.Ballot++ },
		"value":  func(rec *wire.Record) { rec.Frame = other },
	} {
		if nd.reload(t, 2, spoil); nd.r.Evicted(2, 2) == 0 {
			t.Fatalf("a record with another %s is reloaded", name)
		}
	}
	if nd.reload(t, 2, nil); nd.r.Evicted(2, 2) != 0 {
		t.Error("the right record is not reloaded")
	}
	if nd.r.Evict(0, 0); nd.r.Evicted(2, 2) == 0 {
		t.Error("a reloaded slot is never evicted again")
	}
}
