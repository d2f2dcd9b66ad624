package diskkv

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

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
	cpu := func() float64 {
		var u syscall.Rusage
		must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return float64(u.Utime.Nano() + u.Stime.Nano())
	}
	before := cpu()
	for b.Loop() {
		write(func() int { return rand.IntN(keys) })
	}
	b.ReportMetric((cpu()-before)/float64(b.N*batch), "cpu-ns/write")
}
