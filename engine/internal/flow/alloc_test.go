//go:build !race

package flow

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestNoAllocations covers frames, pieces, marks and receipts. The race detector would empty the pools at random.
func TestNoAllocations(t *testing.T) {
	p, f := newPair(t, always), bulk(100_000)
	defer f.Release()
	p.send = func(to wire.NodeID, f *wire.Buffer) bool {
		whole, _ := p.nodes[to-1].Receive(3-to, f)
		whole.Release()
		return true
	}
	if n := testing.AllocsPerRun(100, func() {
		p.nodes[0].link(2).window.shrink(0)
		p.nodes[0].Send(2, f.Retain())
	}); n != 0 {
		t.Errorf("%v allocations for each frame", n)
	}
}
