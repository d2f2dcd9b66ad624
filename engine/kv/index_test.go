package kv

import (
	"bytes"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestIndexAgainstMap compares the index with a map while the index grows. It covers the empty key, keys that are
// prefixes of others, and keys that are created earlier in the same batch.
func TestIndexAgainstMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	m, model := New(), map[string]uint64{}
	var out engine.Replies
	for slot := range 200 {
		var cmds [][]byte
		var want []uint64
		for range 100 {
			k := ""
			if n := rng.IntN(20_000); n > 0 {
				k = strconv.Itoa(n)
			}
			model[k]++
			want = append(want, model[k])
			cmds = append(cmds, AppendPut(nil, []byte(k), []byte(k)[:rng.IntN(len(k)+1)]))
		}
		b := batch(t, block(1, 1, cmds...))
		out.Reset(b)
		m.Apply(m.slot+1, b, &out)
		results, _ := out.Block(0)
		for i, w := range want {
			p, rest, ok := cutBytes(results)
			results = rest
			r, err := DecodeResult(p)
			if !ok || err != nil || r.Status != StatusOK || r.Version != w {
				t.Fatalf("slot %d, command %d: %+v, %v; want version %d", slot, i, r, err, w)
			}
		}
	}
	if m.records.len() != len(model) {
		t.Errorf("%d records, %d keys", m.records.len(), len(model))
	}
	for k, v := range model {
		if r := m.lookup([]byte(k)); r.version() != v || string(r.key()) != k {
			t.Fatalf("key %q, written %d times: record of %q, written %d times", k, v, r.key(), r.version())
		}
	}
	if m.lookup([]byte("absent")) != nil {
		t.Error("a key that was never written is found")
	}
}

// TestIndexEqualHashes checks that keys with equal hashes get separate records, and that the index does not split
// forever when splitting cannot separate them.
func TestIndexEqualHashes(t *testing.T) {
	testutil.Slow(t)
	x, m := newIndex(), newRecords()
	for n := range partMax {
		k := key(n)
		if x.find(&m, k, 77) != nil {
			t.Fatalf("%q is found before it is there", k)
		}
		at, r := m.alloc(recordHeadBytes + len(k))
		r.setKey(k)
		row, _ := m.rows.grow()
		x.add(entry{77, uint32(row), at})
		if e := x.find(&m, k, 77); e == nil || int(e.row) != n {
			t.Fatalf("%q: %+v", k, e)
		}
	}
}

// TestGuessOfAGrownIndex checks that a command does not use an entry that was prefetched before the index grew. Such an
// entry is a stale copy, so updating it would lose a moved record. New keys grow the index while ever longer values
// move an old key's record.
func TestGuessOfAGrownIndex(t *testing.T) {
	for keys := 1; keys < 60; keys++ {
		m := New()
		apply(t, m, 1, batch(t, block(1, 1, AppendPut(nil, []byte("old"), nil))))
		var cmds [][]byte
		for i := range keys {
			cmds = append(cmds, AppendPut(nil, key(i), nil), AppendPut(nil, []byte("old"), make([]byte, i%2*200)))
			cmds = append(cmds, AppendPut(nil, []byte("old"), make([]byte, 400*(i+1))))
		}
		apply(t, m, 2, batch(t, block(1, 2, cmds...)))
		if r := m.lookup([]byte("old")); r.version() != uint64(1+2*keys) || len(r.value()) != 400*keys {
			t.Fatalf("with %d new keys: version %d, value of %d bytes", keys, r.version(), len(r.value()))
		}
	}
}

// TestFastPathsAgreeWithDecode checks that keyOf and shortPut agree with DecodeCommand at boundary key lengths and for
// truncated commands.
func TestFastPathsAgreeWithDecode(t *testing.T) {
	for _, n := range []int{0, 1, 127, 128, 129, KeyBytesMax, KeyBytesMax + 1} {
		k := bytes.Repeat([]byte{'k'}, n)
		for _, whole := range [][]byte{AppendPut(nil, k, []byte("value")), AppendGet(nil, k), AppendIncr(nil, k, 1)} {
			for end := range len(whole) + 1 {
				cmd := whole[:end]
				c, ok := DecodeCommand(cmd)
				if key := keyOf(cmd); ok && !bytes.Equal(key, c.Key) {
					t.Fatalf("%d bytes of a command with a key of %d: a key of %d", end, n, len(key))
				}
				if value, short := shortPut(cmd); short != (ok && c.Op == OpPut && n < 128) ||
					short && !bytes.Equal(value, c.Value) {
					t.Fatalf("%d bytes of a command with a key of %d: short %v, value %q", end, n, short, value)
				}
			}
		}
	}
}
