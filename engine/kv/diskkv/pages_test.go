package diskkv

import (
	"runtime"
	"sync"
	"testing"

	"go.uber.org/atomic"
)

// TestTableWriterYields checks that writing a table lets other goroutines run on a node that has no idle CPU.
// Preemption alone would give them far fewer turns.
func TestTableWriterYields(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var turns atomic.Int32
	var done atomic.Bool
	var other sync.WaitGroup
	other.Go(func() {
		for !done.Load() {
			turns.Add(1)
			runtime.Gosched()
		}
	})
	const writes = 32
	table := &pagedFile{File: nothing(), report: func(err error) error { return err }}
	must(table.Write(make([]byte, writes*ioBytes)))
	done.Store(true)
	other.Wait()
	if n := turns.Load(); n < writes/2 {
		t.Errorf("another goroutine ran %d times during %d writes", n, writes)
	}
}
