package admission

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// TestHashesInBothEncodings checks that a difference of the hashes is also found in the encoding that v0.9.0 sends after its
// start, over a transport without a handshake.
func TestHashesInBothEncodings(t *testing.T) {
	old := []byte(`hashes [{"slot":5,"hash":2}]` + "\n")
	for _, m := range []wire.Message{
		{Kind: wire.KindHashes, From: 2, Data: wire.AppendHashes(nil, []wire.Hash{{Slot: 5, Hash: 2}})},
		{Kind: wire.KindSnapChunk, From: 2, Total: uint64(len(old)), Data: old},
	} {
		f := newFixture(t, 2, Config{})
		f.g.applied = 5
		f.g.hash = 1
		f.run(time.Second)
		if f.passes(m, false) || f.Divergent() != 1 {
			t.Errorf("%v: %d divergent replicas", m.Kind, f.Divergent())
		}
	}
}

// TestDescriptorInOldEncoding checks that a node answers the descriptor that v0.9.0 sends after its start. The level would
// otherwise never rise.
func TestDescriptorInOldEncoding(t *testing.T) {
	f := newFixture(t, 2, Config{})
	text := []byte("mode multi\nlevel 6\nsupports 6\nask yes\n")
	f.passes(wire.Message{Kind: wire.KindSnapChunk, From: 2, Total: uint64(len(text)), Data: text}, false)
	if !f.exchange.Answered(2) || len(f.sent) != 1 || f.sent[0].Kind != wire.KindDescriptor {
		t.Errorf("the answer is %+v", f.sent)
	}
}

// Without a handshake, a node must not wait for the clock of a peer that it cannot ask. A silent peer must not make it trust its
// own clock.
func TestSharesClocksUnlessPeerIsOlder(t *testing.T) {
	for _, level := range []int{feature.QuorumTime - 1, feature.QuorumTime} {
		f := newFixture(t, 2, Config{Descriptor: atLevel(feature.QuorumTime)})
		peer := newFixture(t, 2, Config{Node: 2, Descriptor: atLevel(level)})
		f.run(time.Second)
		if !f.SharesClocks() {
			t.Error("the node trusts its own clock while its peer is silent")
		}
		f.receiveDescriptor(2, peer.exchange.Ask(1))
		f.run(time.Second)
		if want := level == feature.QuorumTime; f.SharesClocks() != want || f.ReadsClock(2) != want {
			t.Errorf("peer at level %d: shares clocks: %v, asks the peer: %v", level, f.SharesClocks(), f.ReadsClock(2))
		}
	}
}
