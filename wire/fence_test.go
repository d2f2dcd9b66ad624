package wire

import (
	"encoding/hex"
	"errors"
	"slices"
	"testing"
)

// TestBlockFence pins the encoding of a fence, which logs hold, and checks that a block cannot fence itself.
func TestBlockFence(t *testing.T) {
	p := AppendCommand(AppendBlockHeader(nil, 7, 9, 2, 1, 2), []byte("x"))
	PutBlockFence(p, 5)
	const sample = "0700000000000000" + "0900000000000000" + "0700000004000000" + "0100008002000000" + "0178"
	b, _, err := ParseBlock(p)
	if err != nil || hex.EncodeToString(p) != sample || b.Acked() != 2 || b.Fence() != 5 || b.Count() != 1 ||
		b.Directive().Kind != 0 {
		t.Fatalf("%x: %v", p, err)
	}
	for name, damage := range map[string]func(p []byte){
		"no session":         func(p []byte) { p[0] = 0 },
		"no commands":        func(p []byte) { p[24], p[28] = 0, 0 },
		"acked below 0":      func(p []byte) { p[16] = 10 },
		"fence below 0":      func(p []byte) { p[20] = 10 },
		"fence acknowledged": func(p []byte) { p[20] = 7 },
	} {
		bad := slices.Clone(p)
		damage(bad)
		if _, _, err := ParseBlock(bad); !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
