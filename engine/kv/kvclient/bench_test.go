package kvclient

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// benchCluster returns two clients of three nodes, which use TCP and sync their logs.
func benchCluster(b *testing.B) (writer, watcher *Client) {
	return benchClusterOf(b, func(wire.GroupID) engine.StateMachine { return kv.New() })
}

func benchClusterOf(b *testing.B, machine func(wire.GroupID) engine.StateMachine) (writer, watcher *Client) {
	log := testcluster.Logger(b)
	c := testcluster.New(b, 3, true, func(n testcluster.NodeConfig) (*engine.Node, error) {
		return engine.Open(engine.Config{
			Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap, Listener: n.Listener,
			Logger: log, NewStateMachine: machine,
		})
	})
	config := client.Config{Cluster: 7, Addrs: []string{c.Members[1], c.Members[2], c.Members[3]}}
	writer, watcher = must(Dial(b.Context(), config)), must(Dial(b.Context(), config))
	b.Cleanup(func() { writer.Close(); watcher.Close() })
	return writer, watcher
}

var written aligned.Int64

// rate calls write from many goroutines for half a second, each time with a new number. It returns the calls per second.
func rate(callers int, write func(n int)) float64 {
	var running sync.WaitGroup
	before, start := written.Load(), time.Now()
	for range callers {
		running.Go(func() {
			for time.Since(start) < 500*time.Millisecond {
				write(int(written.Add(1)))
			}
		})
	}
	running.Wait()
	return float64(written.Load()-before) / time.Since(start).Seconds()
}

// reportRange reports the lowest, median and highest sample. With -benchtime 6x, the range is a 97% interval.
func reportRange(b *testing.B, unit string, samples []float64) {
	slices.Sort(samples)
	b.ReportMetric(0, "ns/op")
	for name, i := range map[string]int{"min-": 0, "median-": len(samples) / 2, "max-": len(samples) - 1} {
		b.ReportMetric(samples[i], name+unit)
	}
}

// BenchmarkOnce compares the rate of 64 callers on one key, with and without idempotency keys, in pairs.
func BenchmarkOnce(b *testing.B) {
	c, _ := benchCluster(b)
	var ratios []float64
	for b.Loop() {
		plain := rate(64, func(int) { must(c.Put(b.Context(), "k", []byte("v"))) })
		ratios = append(ratios, rate(64, func(n int) { must(c.Once(strconv.Itoa(n)).Put(b.Context(), "k", []byte("v"))) })/plain)
	}
	reportRange(b, "ratio", ratios)
}

// follow starts a watch that calls fn for each key, and returns when it has listed them.
func follow(ctx context.Context, running *sync.WaitGroup, c *Client, prefix string, fn func(Entry)) {
	listed := make(chan struct{})
	once := sync.OnceFunc(func() { close(listed) })
	running.Go(func() {
		for e, err := range c.WatchFrom(ctx, prefix, "") {
			if ctx.Err() == nil && must(e, err).Position == "" {
				fn(e.Entry)
			} else {
				once()
			}
		}
	})
	<-listed
}

// BenchmarkWatch writes new keys at full speed under one watch. It reports the keys that the watch delivers per second,
// and how long after the last write it has them all.
func BenchmarkWatch(b *testing.B) {
	c, w := benchCluster(b)
	var running sync.WaitGroup
	b.Cleanup(running.Wait)
	var seen aligned.Int64
	follow(b.Context(), &running, w, "k", func(Entry) { seen.Add(1) })
	var rates, lags []float64
	for first := written.Load(); b.Loop(); {
		before, start := seen.Load(), time.Now()
		rate(1024, func(n int) { must(c.Put(b.Context(), "k"+strconv.Itoa(n), []byte("v"))) })
		end := time.Now()
		testcluster.Eventually(b, "the watch has every key", func() bool { return seen.Load() == written.Load()-first })
		rates, lags = append(rates, float64(seen.Load()-before)/time.Since(start).Seconds()), append(lags, time.Since(end).Seconds()*1e3)
	}
	reportRange(b, "keys/s", rates)
	reportRange(b, "lag-ms", lags)
}

// BenchmarkIdleWatches compares the writers' rate with and without 1,000 watches on other prefixes, in pairs. Each side
// lasts longer than a watch's poll.
func BenchmarkIdleWatches(b *testing.B) {
	c, w := benchCluster(b)
	load := func() (sum float64) {
		for range 7 {
			sum += rate(1024, func(n int) { must(c.Put(b.Context(), "k"+strconv.Itoa(n%1000), []byte("v"))) })
		}
		return sum
	}
	var ratios []float64
	for b.Loop() {
		alone := load()
		var running sync.WaitGroup
		ctx, cancel := context.WithCancel(b.Context())
		for i := range 1000 {
			follow(ctx, &running, w, fmt.Sprint("idle/", i, "/"), func(Entry) {})
		}
		ratios = append(ratios, load()/alone)
		cancel()
		running.Wait()
	}
	reportRange(b, "ratio", ratios)
}

// BenchmarkScan compares the p99 of 8 callers' writes with and without a client that scans 100,000 keys as fast as it
// can. The store answers the pages in the background ("concurrent") or between the commands ("serial"). "spin" is the
// control: a goroutine that only uses a core. The nodes and the clients share this process and its garbage collector.
func BenchmarkScan(b *testing.B) {
	for _, kind := range []string{"concurrent", "serial", "spin"} {
		b.Run(kind, func(b *testing.B) {
			c, scanner := benchClusterOf(b, func(wire.GroupID) engine.StateMachine {
				if kind == "serial" {
					return kv.New()
				}
				return kv.New().Concurrent()
			})
			const keys = 100_000
			put := func(n int) { must(c.Put(b.Context(), strconv.Itoa(n%keys), make([]byte, 100))) }
			for first := written.Load(); written.Load() < first+keys; {
				rate(1024, put)
			}
			var stop atomic.Bool
			scanned := 0
			scan := func() {
				for e, err := range scanner.Scan(b.Context(), "", "") {
					if must(e, err); stop.Load() {
						return
					}
					scanned++
				}
			}
			scan() // the first one sorts the keys
			scanned = 0
			p99 := func() float64 {
				var mu sync.Mutex
				var took []time.Duration
				rate(8, func(n int) {
					start := time.Now()
					put(n)
					d := time.Since(start)
					mu.Lock()
					defer mu.Unlock()
					took = append(took, d)
				})
				slices.Sort(took)
				return float64(took[len(took)*99/100])
			}
			var ratios []float64
			for b.Loop() {
				alone := p99()
				var running sync.WaitGroup
				stop.Store(false)
				running.Go(func() {
					for !stop.Load() {
						if kind != "spin" {
							scan()
						}
					}
				})
				ratios = append(ratios, p99()/alone)
				stop.Store(true)
				running.Wait()
			}
			reportRange(b, "ratio", ratios)
			b.ReportMetric(float64(scanned)/(b.Elapsed().Seconds()/2), "keys/s")
		})
	}
}
