package load

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestSwapLosesNothing swaps out the interval statistics while a worker is recording. If the handoff lost a count, the
// intervals would not add up to the total.
func TestSwapLosesNothing(t *testing.T) {
	c := Config{}.withDefaults()
	r := &run{config: &c, timeline: newTimeline(time.Second)}
	r.stop.Store(never)
	rec := newRecorder(r)
	const rounds = 20_000
	var done sync.WaitGroup
	stop := make(chan struct{})
	var ops, samples uint64
	done.Go(func() {
		spare := newPhaseStats()
		for last := false; !last; {
			select {
			case <-stop:
				last = true
			default:
			}
			p := rec.swap(spare)
			ops += p.measured.ops
			samples += uint64(p.measured.response.TotalCount())
			p.measured.reset()
			spare = p
		}
	})
	f := &submission{count: 3, sent: 10, done: 1000}
	for range rounds {
		rec.begin()
		rec.record(f)
		rec.end()
	}
	close(stop)
	done.Wait()
	if want := uint64(rounds * 3); ops != want || samples != want || uint64(rec.response.TotalCount()) != want {
		t.Errorf("intervals hold %d operations and %d samples, the run %d; want %d", ops, samples,
			rec.response.TotalCount(), want)
	}
}

// TestLateWarmup records operations of the warm-up after its last interval was closed. They must be reported once, and
// must not count as measured.
func TestLateWarmup(t *testing.T) {
	var got []Interval
	c := Config{Clients: 1, SM: Null, Warmup: time.Second, Progress: func(i Interval) { got = append(got, i) }}.withDefaults()
	r := newRun(&c, []Target{NewDiscard()})
	r.base, r.known = time.Now(), true
	start, rec := r.measure.Load(), r.workers[0].rec
	r.interval(start)
	rec.begin()
	rec.record(&submission{count: 3, done: start - 1})
	rec.record(&submission{count: 5, done: start + 1})
	rec.end()
	r.interval(start + 10)
	r.interval(start + 20)
	if got[1].Ops != 5 || got[1].LateWarmupOps != 3 || got[2].LateWarmupOps != 0 || rec.ops != 5 {
		t.Errorf("intervals %+v and %d measured operations; want 5 measured and 3 late ones", got, rec.ops)
	}
}

// TestClamped checks that out-of-range samples are clamped and counted rather than dropped.
func TestClamped(t *testing.T) {
	h := NewHistogram()
	if put(h, -5, 2) || put(h, latencyMax+1, 3) || !put(h, latencyMax, 1) || !put(h, 0, 1) {
		t.Error("put misreports whether a sample is in range")
	}
	if h.TotalCount() != 7 {
		t.Errorf("%d samples of 7", h.TotalCount())
	}
}

// TestWorkersAddUp runs parallel workers in real time and checks that the result, the intervals, the timeline and the
// ledger all agree on the number of operations.
func TestWorkersAddUp(t *testing.T) {
	for _, c := range []Config{
		{Clients: 8, Inflight: 256, Ops: 100_000, SM: Null, Workers: 4, Interval: 10 * time.Millisecond},
		{Clients: 8, Inflight: 256, Ops: 50_000, Workers: 4, Interval: 10 * time.Millisecond, Reads: 0.1, Keys: 100},
		{Clients: 8, Inflight: 256, Ops: 50_000, SM: Null, Workers: 4, Interval: 10 * time.Millisecond, API: APICall},
		{Clients: 8, Inflight: 256, Ops: 50_000, SM: Null, Workers: 4, Interval: 10 * time.Millisecond, Rate: 1e6},
	} {
		var shown uint64
		c.Progress = func(i Interval) { shown += i.Ops }
		var targets []Target
		for range c.Clients {
			targets = append(targets, NewDiscard())
		}
		r, err := Run(context.Background(), c, targets)
		if err != nil {
			t.Fatal(err)
		}
		acked := r.Ledger.Acked
		if c.Reads > 0 {
			acked = c.Ops
		}
		var done uint64
		for _, n := range r.Timeline.Done {
			done += uint64(n)
		}
		if got := uint64(r.Response.TotalCount()); got != c.Ops || acked != c.Ops || shown != c.Ops || done != c.Ops ||
			r.Ops != c.Ops {
			t.Errorf("%+v: of %d operations %d have a latency, %d are in the ledger, %d in the intervals, %d in the timeline, %d in the throughput",
				c, c.Ops, got, acked, shown, done, r.Ops)
		}
	}
}

// TestNoAllocationPerCommand checks that a closed loop does not allocate. Garbage collection in the generator would
// distort the latencies that it measures.
func TestNoAllocationPerCommand(t *testing.T) {
	for _, c := range []Config{
		{SM: Null, Inflight: 1024},
		{SM: Null, Inflight: 1024, API: APICall},
		{SM: KV, Inflight: 1024, Keys: 1000, Dist: Zipf(0.99)},
		{SM: KV, Inflight: 1024, Keys: 1000, Reads: 0.5},
		{SM: KV, Inflight: 1024, Keys: 1000, Groups: 8},
	} {
		c.Clients, c.Duration = 1, time.Hour
		c = c.withDefaults()
		var targets []Target
		for range c.Targets() {
			targets = append(targets, NewDiscard())
		}
		r := newRun(&c, targets)
		r.base = time.Now()
		w := r.workers[0]
		for range 20 {
			w.step()
		}
		before := w.rec.response.TotalCount()
		allocs := testing.AllocsPerRun(200, func() { w.step() })
		if n := w.rec.response.TotalCount() - before; n < 200*1000 {
			t.Fatalf("%+v: only %d commands in 200 steps", c, n)
		}
		if allocs != 0 {
			t.Errorf("%+v: %g allocations per 1024 commands", c, allocs)
		}
	}
}

// TestOpenLoopRealTime checks that an open loop sends on time against a target that replies instantly. It allows a
// median lag of 5 ms, which is far above normal timer error but below the 10 ms between a client's operations. The test
// retries because a busy machine can exceed that limit.
func TestOpenLoopRealTime(t *testing.T) {
	for try := 1; ; try++ {
		lag := openLoopLag(t)
		if lag <= 5*time.Millisecond {
			return
		}
		if try == 10 {
			t.Fatalf("median lag %v in each of %d tries", lag, try)
		}
	}
}

func openLoopLag(t *testing.T) time.Duration {
	t.Helper()
	r, err := Run(context.Background(), Config{Clients: 2, SM: Null, Rate: 200, Duration: 300 * time.Millisecond},
		[]Target{NewDiscard(), NewDiscard()})
	if err != nil {
		t.Fatal(err)
	}
	if n := r.Response.TotalCount(); n != 60 {
		t.Errorf("%d operations, 60 were due", n)
	}
	return time.Duration(r.Lag.ValueAtQuantile(50))
}

// TestGeneratorTooSlow checks that a run is invalid if the generator cannot produce the requested rate.
func TestGeneratorTooSlow(t *testing.T) {
	r, err := Run(context.Background(), Config{Clients: 2, SM: Null, Rate: 1e9, Duration: 5 * time.Millisecond,
		Drain: 10 * time.Millisecond, Workers: 1},
		[]Target{NewDiscard(), NewDiscard()})
	if err != nil {
		t.Fatal(err)
	}
	reasons, _ := r.Judge(Limits{})
	if len(reasons) == 0 || !strings.Contains(strings.Join(reasons, " "), "generator") {
		t.Errorf("a billion operations per second are called valid: %q", reasons)
	}
}

// TestRunLeavesNothing checks that Run leaks no goroutines.
func TestRunLeavesNothing(t *testing.T) {
	testutil.Slow(t)
	before := runtime.NumGoroutine()
	for range 20 {
		if _, err := Run(context.Background(), Config{Clients: 2, SM: Null, Rate: 1000, Ops: 10},
			[]Target{NewDiscard(), NewDiscard()}); err != nil {
			t.Fatal(err)
		}
	}
	for deadline := time.Now().Add(30 * time.Second); runtime.NumGoroutine() > before; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("%d goroutines, %d before", runtime.NumGoroutine(), before)
		}
	}
}

func TestTargetCount(t *testing.T) {
	if _, err := Run(context.Background(), Config{Clients: 2}, []Target{NewDiscard()}); err == nil {
		t.Error("a run with too few targets started")
	}
}

// benchmark runs the generator against a target that completes everything instantly, which measures the generator's own
// limit.
func benchmark(b *testing.B, c Config) {
	c.Clients, c.Ops = 4, uint64(b.N)
	var targets []Target
	for range c.Clients {
		targets = append(targets, NewDiscard())
	}
	b.ReportAllocs()
	b.ResetTimer()
	if _, err := Run(context.Background(), c, targets); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
}

func BenchmarkBlockNull(b *testing.B) { benchmark(b, Config{SM: Null, Inflight: 4096}) }
func BenchmarkBlockKV(b *testing.B)   { benchmark(b, Config{Inflight: 4096, Dist: Zipf(0.99)}) }
func BenchmarkCallNull(b *testing.B) {
	benchmark(b, Config{SM: Null, Inflight: 4096, API: APICall})
}
func BenchmarkOpenNull(b *testing.B) {
	benchmark(b, Config{SM: Null, Inflight: 4096, Rate: 1e9})
}

// TestLateIntervalsCatchUp checks that a generator that is late in closing an interval skips ahead to the current one.
// Otherwise operations from the measurement window would be counted in overdue warm-up intervals, and the reported cost
// per operation would be far too high.
func TestLateIntervalsCatchUp(t *testing.T) {
	r := &run{config: &Config{Interval: 100}, known: true}
	r.measureFrom(1050)
	for _, c := range []struct{ begun, now, want int64 }{{0, 110, 100}, {0, 730, 700}, {0, 5000, 1050},
		{1000, 1060, 1050}, {1050, 1500, 1450}} {
		r.begun = c.begun
		if got := r.lastBoundary(r.boundary(), c.now); got != c.want {
			t.Errorf("an interval from %d, closed at %d, ends at %d; want %d", c.begun, c.now, got, c.want)
		}
	}
}
