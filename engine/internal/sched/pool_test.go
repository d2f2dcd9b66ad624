package sched

import (
	"fmt"
	"runtime"
	"sync"
	"testing"

	"go.uber.org/atomic"
)

// TestBlockedTasksDelayNoOther wakes many tasks that block, and then one that releases them. The test would hang if the
// last task had to wait for a worker.
func TestBlockedTasksDelayNoOther(t *testing.T) {
	var p Pool
	defer p.Close()
	var wg sync.WaitGroup
	release := make(chan struct{})
	for range 10 * parkedMax {
		wg.Add(1)
		p.NewTask(func() { <-release; wg.Done() }).Wake()
	}
	p.NewTask(func() { close(release) }).Wake()
	wg.Wait()
}

// TestWakeIsNeverLost checks that every Wake is followed by a run, and that runs of one task don't overlap.
func TestWakeIsNeverLost(t *testing.T) {
	const tasks, wakes = 8, 2000
	var p Pool
	defer p.Close()
	var wg sync.WaitGroup
	for range tasks {
		var sent, running atomic.Int32
		seen := make(chan struct{}, wakes)
		task := p.NewTask(func() {
			if running.Add(1) > 1 {
				t.Error("two runs overlap")
			}
			if sent.Load() == wakes {
				seen <- struct{}{}
			}
			runtime.Gosched()
			running.Add(-1)
		})
		wg.Go(func() {
			for range wakes {
				sent.Add(1)
				task.Wake()
				runtime.Gosched()
			}
			<-seen
		})
	}
	wg.Wait()
}

// BenchmarkPool measures the cost of running a short task, if the given number of them are woken together.
func BenchmarkPool(b *testing.B) {
	for _, n := range []int{1, 16, 256, 4096} {
		b.Run(fmt.Sprint("tasks=", n), func(b *testing.B) {
			var p Pool
			defer p.Close()
			var wg sync.WaitGroup
			tasks := make([]*Task, n)
			for i := range tasks {
				tasks[i] = p.NewTask(wg.Done)
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				wg.Add(1)
				if tasks[i%n].Wake(); i%n == n-1 {
					wg.Wait()
				}
			}
			wg.Wait()
		})
	}
}
