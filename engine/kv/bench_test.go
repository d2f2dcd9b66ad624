package kv

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// overwrites returns a batch of n puts to random keys in [0, keys), with values of size bytes.
func overwrites(t testing.TB, seed uint64, n, keys, size int) wire.Batch {
	rng := rand.New(rand.NewPCG(1, seed))
	cmds := make([][]byte, n)
	for i := range cmds {
		cmds[i] = AppendPut(nil, key(rng.IntN(keys)), bytes.Repeat([]byte{byte(i)}, size))
	}
	return batch(t, block(1, 1, cmds...))
}

// TestApplyDoesNotAllocate checks that overwriting existing keys allocates nothing, so that Apply creates no garbage.
func TestApplyDoesNotAllocate(t *testing.T) {
	for name, m := range map[string]engine.StateMachine{"kv": New(), "null": NewNull()} {
		b := overwrites(t, 2, 1000, 100, 16)
		var out engine.Replies
		slot := wire.Slot(0)
		run := func() {
			slot++
			out.Reset(b)
			m.Apply(slot, b, &out)
		}
		run()
		if n := testing.AllocsPerRun(50, run); n != 0 {
			t.Errorf("%s: %v allocations per run of 1000 commands", name, n)
		}
	}
}

// TestReleaseMakesWritesCheapAgain checks that overwrites stop copying records once all snapshots are released.
func TestReleaseMakesWritesCheapAgain(t *testing.T) {
	m := New()
	b := overwrites(t, 2, 1000, 100, 16)
	var out engine.Replies
	run := func() {
		out.Reset(b)
		m.Apply(m.slot+1, b, &out)
	}
	run()
	for range 3 {
		freeze(t, m)
	}
	if n := testing.AllocsPerRun(50, run); n != 0 {
		t.Errorf("%v allocations per run after views were released", n)
	}
}

// TestSnapshotIsCheap checks that Snapshot of a large state returns quickly, because it blocks Apply.
func TestSnapshotIsCheap(t *testing.T) {
	m := filled(t, 1<<18)
	best := time.Hour
	for range 5 {
		start := time.Now()
		v, err := m.Snapshot()
		best = min(best, time.Since(start))
		if err != nil {
			t.Fatal(err)
		}
		v.Release()
	}
	if best > 5*time.Millisecond {
		t.Fatalf("a view of 262144 keys takes %v", best)
	}
}

// TestStateGrowsInSteps checks that no data structure is resized all at once, which would stall Apply. It measures
// allocated bytes instead of time, so that the result does not depend on the machine.
func TestStateGrowsInSteps(t *testing.T) {
	const limit = 2 << 20
	m := New()
	var out engine.Replies
	var before, after runtime.MemStats
	for i := 0; i < 1<<18; i += 1024 {
		b := puts(t, i, i+1024)
		out.Reset(b)
		runtime.ReadMemStats(&before)
		m.Apply(m.slot+1, b, &out)
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > limit {
			t.Fatalf("with %d keys, 1024 more allocate %d bytes at once", i, n)
		}
	}
}

// TestMemoryIsUsedAgain checks that record memory is reused after a snapshot is released and after a record changes
// size.
func TestMemoryIsUsedAgain(t *testing.T) {
	const keys = 1 << 8
	m := filled(t, keys)
	rng := rand.New(rand.NewPCG(5, 6))
	for range 200 {
		v, err := m.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		for range 6 {
			apply(t, m, m.slot+1, overwrites(t, rng.Uint64(), keys/2, keys, []int{16, 100, 300}[rng.IntN(3)]))
		}
		v.Release()
	}
	// Each size class holds at most one live record per key, plus one per key for the snapshot.
	small := 0
	for _, c := range m.records.chunks {
		small += len(c)
	}
	if limit := 2 * keys * (1 + 3) * unitBytes; small > 2*limit || m.records.long.rows > keys {
		t.Errorf("%d bytes in chunks, %d long records, for %d keys", small, m.records.long.rows, keys)
	}
}

// puts returns a batch that writes each key in [from, to) once.
func puts(t testing.TB, from, to int) wire.Batch {
	cmds := make([][]byte, to-from)
	for i := range cmds {
		cmds[i] = AppendPut(nil, key(from+i), make([]byte, 16))
	}
	return batch(t, block(1, 1, cmds...))
}

func filled(t testing.TB, keys int) *KV {
	m := New()
	var out engine.Replies
	for i := 0; i < keys; i += 1024 {
		b := puts(t, i, i+1024)
		out.Reset(b)
		m.Apply(m.slot+1, b, &out)
	}
	return m
}

// BenchmarkFill writes every key once, as in a new store. It also reports the slowest Apply of 1024 commands, which
// reveals any resize that happens all at once.
func BenchmarkFill(b *testing.B) {
	for _, keys := range []int{100_000, 1_000_000, 10_000_000} {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			var spent, longest time.Duration
			for b.Loop() {
				m := New()
				var out engine.Replies
				for i := 0; i < keys; i += 1024 {
					run := puts(b, i, i+1024)
					out.Reset(run)
					start := time.Now()
					m.Apply(m.slot+1, run, &out)
					took := time.Since(start)
					spent += took
					longest = max(longest, took)
				}
			}
			b.ReportMetric(float64(b.N)*float64(keys)/spent.Seconds(), "commands/s")
			b.ReportMetric(float64(longest)/1e6, "longest-ms")
		})
	}
}

func BenchmarkApply(b *testing.B) {
	for name, m := range map[string]engine.StateMachine{"kv": New(), "null": NewNull()} {
		for _, keys := range []int{1000, 100_000} {
			b.Run(fmt.Sprintf("%s/keys=%d", name, keys), func(b *testing.B) {
				// Use enough batches that the batches and their keys have left the CPU caches before they are reused.
				runs := make([]wire.Batch, 100)
				for i := range runs {
					runs[i] = overwrites(b, uint64(i), 1024, keys, 16)
				}
				var out engine.Replies
				b.ReportAllocs()
				slot := wire.Slot(0)
				for b.Loop() {
					slot++
					run := runs[int(slot)%len(runs)]
					out.Reset(run)
					m.Apply(slot, run, &out)
				}
				b.ReportMetric(float64(b.N)*1024/b.Elapsed().Seconds(), "commands/s")
			})
		}
	}
}

// BenchmarkApplyUnderView measures the worst case of copy-on-write. It takes a new snapshot before each batch, so
// nearly every write copies a page.
func BenchmarkApplyUnderView(b *testing.B) {
	m := filled(b, 1<<17)
	run := overwrites(b, 2, 1024, 1<<17, 16)
	var out engine.Replies
	for b.Loop() {
		v, _ := m.Snapshot()
		out.Reset(run)
		m.Apply(m.slot+1, run, &out)
		v.Release()
	}
	b.ReportMetric(float64(b.N)*1024/b.Elapsed().Seconds(), "commands/s")
}

func BenchmarkSnapshotView(b *testing.B) {
	m := filled(b, 1<<20)
	for b.Loop() {
		v, _ := m.Snapshot()
		v.Release()
	}
}

func BenchmarkWriteTo(b *testing.B) {
	m := filled(b, 1<<17)
	v, _ := m.Snapshot()
	defer v.Release()
	for b.Loop() {
		n, _ := v.WriteTo(io.Discard)
		b.SetBytes(n)
	}
}

// BenchmarkSort sorts a million keys that were created in random order, in the steps that a quiet node takes.
func BenchmarkSort(b *testing.B) {
	const keys = 1_000_000
	m := newMemory()
	for row, i := range rand.New(rand.NewPCG(1, 1)).Perm(keys) {
		it := item{key: key(i), value: make([]byte, 100), present: true, row: uint64(row)}
		m.write(m.lookup(it.key), &it)
	}
	for b.Loop() {
		clear(m.sorted[:])
		for !m.sort(false, 512) {
		}
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/keys, "ns/key")
}
