package diskkv

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// BenchmarkMillionKeys overwrites random keys, in batches of 512, in a store that is much larger than its write buffer.
// The CPU time includes flushes and compactions.
func BenchmarkMillionKeys(b *testing.B) {
	const keys, batch = 1_000_000, 512
	m, slot, cmds := New(), wire.Slot(0), make([][]byte, batch)
	must(m.Open(b.TempDir()))
	defer m.Close()
	write := func(key func() int) {
		for i := range cmds {
			cmds[i] = kv.AppendPut(cmds[i][:0], fmt.Appendf(nil, "key%013d", key()), make([]byte, 16))
		}
		slot++
		if apply(m, slot, cmds...); m.(interface{ WriteBufferFull() bool }).WriteBufferFull() {
			must(m.Commit(fmt.Sprint(slot)))
		}
	}
	for next := 0; next < keys; {
		write(func() int { next++; return next })
	}
	before := cpuNanos()
	for b.Loop() {
		write(func() int { return rand.IntN(keys) })
	}
	b.ReportMetric((cpuNanos()-before)/float64(b.N*batch), "cpu-ns/write")
}

func cpuNanos() float64 {
	var u syscall.Rusage
	must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return float64(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkValueFiles shows what value files (level 3) gain on writes and cost on scans, against values in the tables
// (level 2). The store holds 200 MB, which were written twice in random order.
func BenchmarkValueFiles(b *testing.B) {
	for _, size := range []int{512, 768, 1024, 8192} {
		for _, level := range []byte{2, 3} {
			b.Run(fmt.Sprintf("size=%d/level=%d", size, level), func(b *testing.B) {
				keys := 200e6 / size
				m := New()
				must(m.Open(b.TempDir()))
				defer m.Close()
				slot := wire.Slot(1)
				apply(m, slot, toLevel(level))
				random := rand.NewChaCha8([32]byte{})
				value := make([]byte, size)
				start := cpuNanos()
				for _, key := range append(rand.Perm(keys), rand.Perm(keys)...) {
					must(random.Read(value))
					slot++
					apply(m, slot, kv.AppendPut(nil, fmt.Appendf(nil, "key%013d", key), value))
					if m.(interface{ WriteBufferFull() bool }).WriteBufferFull() {
						must(m.Commit(fmt.Sprint(slot)))
					}
				}
				for must(m.Commit("end")) != "end" {
					time.Sleep(time.Millisecond)
				}
				written := start
				for cpuNanos()-written > 1e7 { // the compactions belong to the writes
					written = cpuNanos()
					time.Sleep(200 * time.Millisecond)
				}
				var answer, from []byte
				rows := 0
				for b.Loop() {
					answer = must(m.Query(answer[:0], kv.AppendQueryLive(nil, nil, from, 0, 0)))
					page := must(kv.DecodeRangePage(answer))
					rows += len(page.Rows)
					from = page.Next
				}
				b.ReportMetric((written-start)/float64(2*keys), "cpu-ns/write")
				b.ReportMetric((cpuNanos()-written)/float64(rows), "cpu-ns/row")
			})
		}
	}
}
