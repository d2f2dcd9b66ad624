package kv

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
)

// A buffer must find, order and yield its entries across the borders of its chunks.
func TestBufferAcrossChunks(t *testing.T) {
	const keys = 2*chunkEntries + 1
	key := func(i int) []byte { return binary.BigEndian.AppendUint32([]byte{tableLive}, uint32(i)) }
	var b buffer
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(keys) {
		b.put(key(i), []byte("old"))
	}
	for i := range keys {
		b.put(key(i), key(i))
	}
	next := 0
	for k, v := range b.from(key(0)) {
		found, _ := b.get(k)
		if want := string(key(next)); string(k) != want || string(v) != want || string(found) != want {
			t.Fatalf("entry %d is %x: %x, and get returns %x", next, k, v, found)
		}
		next++
	}
	all := 0
	for range b.all {
		all++
	}
	if next != keys || all != keys {
		t.Errorf("from yields %d entries and all %d, want %d", next, all, keys)
	}
}
