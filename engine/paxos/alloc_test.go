//go:build !race

// These tests do not run under the race detector, which makes sync.Pool drop buffers at random.

package paxos

import (
	"runtime/debug"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// hotPath drives the leader and one follower of a three-node cluster slot by slot, as the engine does.
type hotPath struct {
	leader, follower *Replica
	batch            []byte
	m                wire.Message
}

func newHotPath(t testing.TB, batchBytes int) *hotPath {
	c := newTestCluster(t, 3, Config{Seed: 1})
	for c.node(1).r.election.role != Leader {
		c.tick(c.node(1))
		if !c.settle(1, func() bool { return len(c.net) == 0 }) {
			continue
		}
	}
	c.settle(4, func() bool { return false })
	t.Cleanup(c.close)
	f := testAccept(string(make([]byte, batchBytes)))
	defer f.Release()
	return &hotPath{leader: c.node(1).r, follower: c.node(2).r,
		batch: append([]byte(nil), f.Bytes()[wire.AcceptHeadroom:]...)}
}

// slot takes one value through a complete Paxos round, then applies its slot and trims it from the log.
func (h *hotPath) slot(t testing.TB) {
	f := wire.NewAccept(len(h.batch))
	f.Append(h.batch)
	s, o := h.leader.Propose(f)
	if o != Taken {
		t.Fatalf("propose: %v", o)
	}
	var accept *wire.Buffer
	h.drain(h.leader, wire.KindAccept, 2, &accept)
	h.step(h.follower, accept)
	var accepted *wire.Buffer
	h.drain(h.follower, wire.KindAccepted, 1, &accepted)
	h.step(h.leader, accepted)
	if h.leader.learner.chosen != s {
		t.Fatalf("slot %d not chosen: prefix %d", s, h.leader.learner.chosen)
	}
	var none *wire.Buffer
	h.drain(h.leader, 0, 0, &none)
	for _, r := range []*Replica{h.leader, h.follower} {
		r.Applied(r.learner.chosen)
		r.Trim(r.learner.chosen)
	}
}

func (h *hotPath) step(r *Replica, f *wire.Buffer) {
	if err := wire.DecodeMessage(f, &h.m); err != nil {
		panic(err)
	}
	r.Step(&h.m)
	f.Release()
}

// drain takes r's output and marks its records durable. The first frame with the given kind and destination is stored
// in *keep, and all other frames are released.
func (h *hotPath) drain(r *Replica, kind wire.Kind, to wire.NodeID, keep **wire.Buffer) {
	out := r.Output()
	for _, rec := range out.Records {
		rec.Frame.Release()
	}
	for _, m := range out.Messages {
		hd, err := wire.ParseHeader(m.Frame.Bytes())
		if err != nil {
			panic(err)
		}
		if hd.Kind == kind && m.To == to && *keep == nil {
			*keep = m.Frame
			continue
		}
		m.Frame.Release()
	}
	for _, ch := range out.Chosen {
		ch.Frame.Release()
	}
	r.Durable(out.LastLSN)
}

// TestSteadyStateAllocatesNothing checks that choosing a slot does not allocate. At tens of thousands of slots per
// second, even one allocation per slot would put the garbage collector in the path of every command.
func TestSteadyStateAllocatesNothing(t *testing.T) {
	// Disable the garbage collector, because a collection empties the pools and refilling them would count as
	// allocation.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	h := newHotPath(t, 1000)
	for range 1000 {
		h.slot(t)
	}
	if n := testing.AllocsPerRun(2000, func() { h.slot(t) }); n > 0 {
		t.Errorf("%v allocations per slot, want 0", n)
	}
}

// fastPath drives a three-node ModeFast cluster slot by slot. Node 1 is the coordinator, any node may propose, and all
// three vote and learn.
type fastPath struct {
	nodes [3]*Replica
	batch []byte
	net   []Outgoing
	m     wire.Message
}

func newFastPath(t testing.TB, batchBytes int) *fastPath {
	c := idle(t, Config{Mode: ModeFast}, 3)
	t.Cleanup(c.close)
	f := testAccept(string(make([]byte, batchBytes)))
	defer f.Release()
	p := &fastPath{batch: append([]byte(nil), f.Bytes()[wire.AcceptHeadroom:]...)}
	for i := range p.nodes {
		p.nodes[i] = c.node(wire.NodeID(i + 1)).r
	}
	return p
}

// slot proposes one value and has every node vote for it, learn it, apply it and trim it. The parameter at is the index
// of the proposing node.
func (p *fastPath) slot(t testing.TB, at int) {
	f := wire.NewAccept(len(p.batch) + wire.TagSize)
	f.Append(p.batch)
	s, o := p.nodes[at].Propose(f)
	if o != Taken {
		t.Fatalf("propose: %v", o)
	}
	for i := range p.nodes {
		p.collect(i)
	}
	for k := 0; k < len(p.net); k++ { // p.net grows during the loop
		m := p.net[k]
		if err := wire.DecodeMessage(m.Frame, &p.m); err != nil {
			panic(err)
		}
		p.nodes[m.To-1].Step(&p.m)
		m.Frame.Release()
		p.collect(int(m.To) - 1)
	}
	p.net = p.net[:0]
	for i, r := range p.nodes {
		if r.learner.chosen != s {
			t.Fatalf("node %d: slot %d not learned: prefix %d", i+1, s, r.learner.chosen)
		}
		r.Applied(s)
		r.Trim(s)
	}
}

// collect moves replica i's messages to the network and marks its records durable, repeating until it produces no more
// records.
func (p *fastPath) collect(i int) {
	for r := p.nodes[i]; ; {
		out := r.Output()
		for _, rec := range out.Records {
			rec.Frame.Release()
		}
		p.net = append(p.net, out.Messages...)
		for _, ch := range out.Chosen {
			ch.Frame.Release()
		}
		if out.LastLSN == r.disk.durable {
			return
		}
		r.Durable(out.LastLSN)
	}
}

// TestFastSteadyStateAllocatesNothing checks that choosing a slot in ModeFast does not allocate, whether the
// coordinator or another node proposes. It would catch vote tallies or the list of offers being reallocated for each
// slot.
func TestFastSteadyStateAllocatesNothing(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection would empty the pools
	for _, at := range []int{0, 1} {
		h := newFastPath(t, 1000)
		for range 1000 {
			h.slot(t, at)
		}
		if n := testing.AllocsPerRun(2000, func() { h.slot(t, at) }); n > 0 {
			t.Errorf("node %d proposes: %v allocations per slot, want 0", at+1, n)
		}
	}
}

func BenchmarkSlot(b *testing.B) {
	for _, size := range []int{64, 1024, 64 << 10} {
		b.Run(sizeName(size), func(b *testing.B) {
			h := newHotPath(b, size)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				h.slot(b)
			}
		})
	}
}

func sizeName(n int) string {
	if n >= 1024 {
		return string(rune('0'+n/1024/10)) + string(rune('0'+n/1024%10)) + "KiB"
	}
	return "64B"
}
