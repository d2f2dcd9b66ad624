package kv

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The places of a batch of keys are found before any of them is inserted. Keys that share a place, or whose leaf splits
// meanwhile, could end up out of order. Runs of neighbouring keys make both frequent.
func TestSortKeepsOrderWithinBatches(t *testing.T) {
	const keys = 8 * orderLeafMax
	for _, run := range []int{1, 8, 2 * searchBatch, keys} {
		for _, step := range []int{1, searchBatch - 1, searchBatch, keys} {
			random := rand.New(rand.NewPCG(uint64(run), uint64(step)))
			m := newMemory()
			for _, block := range random.Perm(keys / run) {
				for _, i := range random.Perm(run) {
					it := item{key: key(block*run + i), present: true, row: uint64(m.records.len())}
					m.write(m.lookup(it.key), &it)
				}
			}
			for !m.sort(false, step) {
			}
			listed := slices.Collect(m.keys(nil, false))
			if len(listed) != keys {
				t.Fatalf("runs of %d, steps of %d: %d keys are listed, want %d", run, step, len(listed), keys)
			}
			for i, r := range listed {
				if !slices.Equal(r.key(), key(i)) {
					t.Fatalf("runs of %d, steps of %d: key %d is %q", run, step, i, r.key())
				}
			}
		}
	}
}

// Every listing sorts the keys that are new, so the searches must stay on the stack.
func TestSortDoesNotAllocatePerBatch(t *testing.T) {
	const batches = 10
	m := newMemory()
	for i := range batches * searchBatch {
		it := item{key: key(i), present: true, row: uint64(i)}
		m.write(m.lookup(it.key), &it)
	}
	m.sorted[0].leaves = [][]uint32{make([]uint32, 1, orderLeafMax)} // the first key, and room for the others
	m.sorted[0].end = 1
	if n := testing.AllocsPerRun(batches-1, func() { m.sort(false, searchBatch) }); n != 0 {
		t.Errorf("sorting a batch allocates %v times", n)
	}
}
