package enginetest

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/aligned"
	disk "github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// Benchmark measures a state machine on a new cluster. The nodes run in this process, talk over loopback TCP, and sync
// their logs in b.TempDir. configure is as for [New], except that Listener is set instead of Transport. The checks of
// New do not run.
//
// The callers are goroutines that together call op b.N times, each with one call in flight. op receives group 1 on the
// node that led at the start, and a distinct i from 0 to b.N-1. The first error fails the benchmark, and so do 30 s in
// which no call returns, by canceling ctx.
//
// Benchmark reports the rate as ops/s, and the latency of op as p50-ns and p99-ns. ns/op is the inverse of the rate,
// not a latency. The allocations are summed over all nodes and callers.
func Benchmark(b *testing.B, nodes, callers int, configure func(*engine.Config),
	op func(ctx context.Context, g *engine.Group, i int) error) {
	b.Helper()
	benchmark(b, nodes, callers, workload.Workload{Configure: configure}, func(_ int, groups []*engine.Group) caller {
		return func(ctx context.Context, i int) error { return op(ctx, groups[0], i) }
	})
}

// BenchmarkWorkload is like [Benchmark] for a workload, whose SetUp is not timed. Each caller is one client, and sends each
// operation to the node that led its group at the start. A result that Check rejects fails the benchmark.
func BenchmarkWorkload(b *testing.B, nodes, callers int, w workload.Workload) {
	b.Helper()
	if w.Configure == nil || w.Next == nil {
		b.Fatal("enginetest: the workload needs Next, and a Configure that sets NewStateMachine")
	}
	benchmark(b, nodes, callers, w, func(number int, groups []*engine.Group) caller {
		c := &workload.Client{Number: number, Groups: len(groups), Rand: rand.New(rand.NewPCG(1, uint64(number)))}
		op := &workload.Op{}
		return func(ctx context.Context, _ int) error {
			err := w.Begin(c, op)
			for again := true; again && err == nil; {
				send := (*engine.Group).Do
				if op.Read {
					send = (*engine.Group).Read
				}
				var result []byte
				if result, err = send(groups[op.Group-1], ctx, op.Request); err == nil {
					again, err = w.End(op, result)
				}
			}
			return err
		}
	})
}

// caller makes call number i of a benchmark.
type caller func(ctx context.Context, i int) error

// startBenchmark starts a cluster. It returns each group on its leader, once the state machine's version is in force.
func startBenchmark(b *testing.B, nodes int, configure func(*engine.Config)) (leaders []*engine.Group) {
	b.Helper()
	var last engine.Config
	c := testcluster.New(b, nodes, true, func(s testcluster.NodeConfig) (*engine.Node, error) {
		config := engine.Config{Node: s.Node, Cluster: 1, Members: s.Members, Dir: s.Dir, Bootstrap: true,
			Listener: s.Listener, Logger: slog.New(slog.DiscardHandler)}
		configure(&config)
		last = config
		return engine.Open(config)
	})
	b.Cleanup(func() {
		for id, n := range c.Nodes {
			if err := n.Err(); err != nil {
				b.Errorf("enginetest: node %d has stopped, so the figures are void: %v", id, err)
			}
		}
	})
	if d, err := disk.DiskOf(last.Dir); err == nil && last.Fsync.Mode != wal.Never && last.FS == nil {
		if err := d.CheckDurable(); err != nil {
			b.Fatalf("enginetest: %v, so the figures would be too good: set TMPDIR to a directory on a disk, or "+
				"Config.Fsync to wal.Never", err)
		}
	}
	for id := range wire.GroupID(max(last.Groups, 1)) {
		testcluster.Eventually(b, "a quorum confirms a leader with the state machine's version", func() bool {
			ctx, cancel := context.WithTimeout(b.Context(), time.Second)
			defer cancel()
			for _, n := range c.Nodes {
				g := n.Group(id + 1)
				if g.Barrier(ctx) == nil && (last.HoldUpgrade || g.StateMachineVersion() >= last.StateMachineVersion) {
					leaders = append(leaders, g)
					return true
				}
			}
			return false
		})
	}
	return leaders
}

// benchmark sets up the cluster of w, and measures the callers that newCaller returns.
func benchmark(b *testing.B, nodes, callers int, w workload.Workload, newCaller func(int, []*engine.Group) caller) {
	b.Helper()
	if nodes < 1 || callers < 1 {
		b.Fatalf("enginetest: %d nodes and %d callers: Benchmark needs at least one of each", nodes, callers)
	}
	leaders := startBenchmark(b, nodes, w.Configure)
	if w.SetUp != nil {
		var groups []workload.Group
		for _, g := range leaders {
			groups = append(groups, g)
		}
		if err := w.SetUp(b.Context(), groups); err != nil {
			b.Fatalf("enginetest: SetUp: %v", err)
		}
	}

	ctx, fail := context.WithCancelCause(b.Context())
	defer fail(nil)
	// A deadline for each call would add to the measured allocations, and go test -timeout does not apply to benchmarks.
	stalled := time.AfterFunc(timeout, func() { fail(fmt.Errorf("no call returned for %v", timeout)) })
	defer stalled.Stop()
	var next aligned.Int64
	latencies := make([]time.Duration, b.N)
	var wg sync.WaitGroup
	b.ReportAllocs()
	b.ResetTimer()
	for number := range callers {
		call := newCaller(number, leaders)
		wg.Go(func() {
			for i := int(next.Add(1) - 1); i < b.N && ctx.Err() == nil; i = int(next.Add(1) - 1) {
				began := time.Now()
				if err := call(ctx, i); err != nil {
					fail(fmt.Errorf("call %d: %w", i, err))
				}
				latencies[i] = time.Since(began)
				stalled.Reset(timeout)
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	if ctx.Err() != nil {
		b.Fatalf("enginetest: %v", context.Cause(ctx))
	}
	slices.Sort(latencies)
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
	b.ReportMetric(float64(latencies[b.N/2]), "p50-ns")
	b.ReportMetric(float64(latencies[b.N-1-b.N/100]), "p99-ns")
}
