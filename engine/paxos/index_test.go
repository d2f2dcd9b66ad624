package paxos

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// withVote calls fn with the record of a vote in slot s, which also says that the slot before is chosen.
func withVote(s wire.Slot, b wire.Ballot, fn func(*wire.Record)) {
	f := testAccept(fmt.Sprint("value ", s))
	defer f.Release()
	wire.SealAccept(f, testCluster, 1, 1, b, s, s-1)
	fn(&wire.Record{Kind: wire.KindAccept, Group: 1, Ballot: b, Slot: s, Chosen: s - 1, Frame: f})
}

// TestLongLogTakesNoMemoryForEachSlot starts from a long log on both sides of the snapshot, and runs on. The replica
// must keep few entries, and still replay, reload and checksum any slot.
func TestLongLogTakesNoMemoryForEachSlot(t *testing.T) {
	const snapshot, loaded, last = 20_000, 40_000, 60_000
	b := wire.NewBallot(1, 1)
	checksums := make([]uint32, last+1)
	for s := wire.Slot(1); s <= last; s++ {
		withVote(s, b, func(rec *wire.Record) { checksums[s] = nextChecksum(checksums[s-1], s, rec.Frame) })
	}
	st := NewState(snapshot)
	st.Retain(ModeMulti)
	st.Checksum(checksums[snapshot])
	st.Stream(0)
	load := func(rec *wire.Record) {
		if err := st.Load(rec); err != nil {
			t.Fatal(err)
		}
	}
	for s := wire.Slot(1); s <= loaded; s++ {
		withVote(s, b, load)
	}
	load(&wire.Record{Kind: wire.KindRecPromise, Ballot: b, Chosen: loaded})
	r := New(Config{Cluster: testCluster, Group: 1, Self: 2, Nodes: []wire.NodeID{1, 2, 3}, Fresh: true}, st)
	defer r.Close()
	for s := wire.Slot(snapshot + 1); s <= last; s++ {
		withVote(s, b, func(rec *wire.Record) {
			if s > loaded {
				release(feed(r, wire.Message{Kind: wire.KindLearn, From: 1, Ballot: b, Slot: s, Value: wire.TrustedValue(rec.Frame)}))
				return
			}
			c, _ := r.Replay(rec)
			if c.Checksum != checksums[s] {
				t.Fatalf("slot %d is replayed as %+v", s, c)
			}
			c.Frame.Release()
		})
		r.Applied(s)
		r.Evict(0, 0)
		ev := &r.log.eviction
		if n := len(r.log.ring) + len(ev.entries) + len(ev.index.runs) + len(ev.index.marks); n > last/100 {
			t.Fatalf("%d items in memory at slot %d", n, s)
		}
	}
	for _, s := range []wire.Slot{1, snapshot, snapshot + 1, loaded, last - 100} {
		for _, ballot := range []wire.Ballot{wire.NewBallot(2, 1), b} {
			withVote(s, ballot, r.Reload)
			if _, ok := r.ChosenAt(s); ok != (ballot == b) {
				t.Errorf("slot %d, record at ballot %v: reloaded is %v", s, ballot, ok)
			}
		}
	}
	for _, s := range []wire.Slot{snapshot + 777, loaded + 777, last} {
		ask := wire.Message{Kind: wire.KindSum, From: 1, Slot: s, Round: replyRequested}
		for r.Lacks(&ask) != 0 {
			withVote(r.Lacks(&ask), b, r.Reload)
		}
		if got := r.audit.checksumAt(s); got != checksums[s] {
			t.Errorf("the checksum up to slot %d is %x, want %x", s, got, checksums[s])
		}
	}
	r.Trim(loaded + 5)
	r.Trim(last)
	if l := &r.log; l.bytes != 0 || l.eviction.bytes != 0 || len(l.eviction.entries) != 0 {
		t.Errorf("the trimmed log has %d bytes, of which %d are evicted", l.bytes, l.eviction.bytes)
	}
}

// A log may hold its slots in any order, and several votes for one. The index must know the latest ballot of each.
func TestIndexKnowsEveryBallot(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var x sparseIndex
	var want [100]wire.Ballot
	for range 5000 {
		s := wire.Slot(1 + rng.IntN(len(want)-1))
		want[s] = wire.Ballot(1 + rng.IntN(2))
		x.add(s, &entry{ballot: want[s], size: 10})
		if rng.IntN(200) == 0 {
			x.dropTo(s)
			clear(want[:s+1])
		}
		for s, b := range want {
			if got := x.ballot(wire.Slot(s)); got != b {
				t.Fatalf("slot %d has ballot %v, want %v", s, got, b)
			}
		}
	}
}
