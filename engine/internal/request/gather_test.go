package request

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// If a part of a block lost its epoch when the block is cut, a later leader could propose commands that were meant for
// one leadership only.
func TestCutKeepsEpoch(t *testing.T) {
	epoch := wire.NewBallot(4, 2)
	var q Gatherer
	for _, cmd := range []string{"a", "bb", "ccc"} {
		q.Add([]byte(cmd), epoch, nil, 0)
	}
	blocks, _ := q.Drain(nil)
	rest := blocks[0]
	first := rest.Cut(2)
	for want, b := range map[string]*Gathered{"\x01a\x02bb": first, "\x03ccc": rest} {
		if got := string(b.Frame.Bytes()[wire.BlockHeaderSize:]); got != want || b.Epoch != epoch {
			t.Errorf("got commands %q for epoch %v, want %q for %v", got, b.Epoch, want, epoch)
		}
		b.Frame.Release()
	}
}
