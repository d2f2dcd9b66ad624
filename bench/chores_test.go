package bench

import (
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// BenchmarkChores measures how long routine work takes in three processes with a million keys, and what it costs another
// client that writes 500 times a second. Each chore needs the ones before it, so use -benchtime 1x, and -count for more
// rounds. TEST_BINARY selects another build for the nodes.
func BenchmarkChores(b *testing.B) {
	for _, store := range []string{"disk", "memory"} {
		for _, rtt := range []time.Duration{0, 50 * time.Millisecond} {
			b.Run(fmt.Sprintf("store=%s/rtt=%v", store, rtt), func(b *testing.B) {
				c := startChores(b, store, rtt)
				c.measure("load", func() { c.write("app/", choreKeys, time.Time{}) })
				c.measure("rest", func() { time.Sleep(10 * time.Second) })
				c.measure("list", c.list)
				c.measure("delete", func() { c.checkQuarter(c.store.DeletePrefix(b.Context(), "app/0/")) })
				c.measure("compact", func() { c.checkQuarter(c.store.Compact(b.Context())) })
				c.expire()
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

const choreKeys = 1_000_000

// chores holds the clients of BenchmarkChores.
type chores struct {
	b            *testing.B
	store, other *kvclient.Client
	raw          *client.Client
}

func startChores(b *testing.B, store string, rtt time.Duration) *chores {
	settings := nodeconfig.DefaultSettings()
	if store == "disk" {
		settings.Store = store
	}
	nodes, err := launch.Start(b.Context(), launch.Config{Nodes: 3, Dir: b.TempDir(), Binary: program, Settings: settings,
		Links: proxy.Network{RTT: rtt}})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { nodes.Close() })
	config := client.Config{Cluster: nodes.ID(), Addrs: nodes.ClientAddrs()}
	dial := func() *kvclient.Client {
		c, err := kvclient.Dial(b.Context(), config)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { c.Close() })
		return c
	}
	raw, err := client.Dial(b.Context(), config)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { raw.Close() })
	return &chores{b: b, store: dial(), other: dial(), raw: raw}
}

func (c *chores) check(err error) {
	if err != nil {
		c.b.Error(err)
	}
}

func (c *chores) checkQuarter(keys uint64, err error) {
	if err != nil || keys != choreKeys/4 {
		c.b.Errorf("%d keys: %v", keys, err)
	}
}

// measure runs a chore beside the other client, whose writes count from the time at which they were due.
func (c *chores) measure(name string, chore func()) {
	var running sync.WaitGroup
	var over atomic.Bool
	var mu sync.Mutex
	var latencies []time.Duration
	began := time.Now()
	running.Go(func() {
		chore()
		c.b.ReportMetric(time.Since(began).Seconds(), name+"-sec")
		over.Store(true)
	})
	for due := began; due.Equal(began) || !over.Load(); due = due.Add(2 * time.Millisecond) {
		time.Sleep(time.Until(due))
		running.Go(func() {
			_, err := c.other.Put(c.b.Context(), "other", make([]byte, 16))
			c.check(err)
			mu.Lock()
			defer mu.Unlock()
			latencies = append(latencies, time.Since(due))
		})
	}
	running.Wait()
	slices.Sort(latencies)
	c.b.ReportMetric(latencies[len(latencies)/2].Seconds(), name+"-p50-sec")
	c.b.ReportMetric(latencies[len(latencies)*99/100].Seconds(), name+"-p99-sec")
}

// write adds keys of 200 bytes in random order, from 4,096 callers. They expire at the deadline, unless that is zero.
func (c *chores) write(prefix string, keys int64, deadline time.Time) {
	var next aligned.Int64
	var callers sync.WaitGroup
	for range 4096 {
		callers.Go(func() {
			value := make([]byte, 200)
			for i := next.Add(1); i <= keys && !c.b.Failed(); i = next.Add(1) {
				var o kv.PutOptions
				if !deadline.IsZero() {
					o.TTL = time.Until(deadline)
				}
				rand.Read(value)
				_, err := c.store.PutWith(c.b.Context(), fmt.Sprintf("%s%d/%08x", prefix, i%4, uint32(i)*2654435761), value, o)
				c.check(err)
			}
		})
	}
	callers.Wait()
}

// list is the store's first listing, of about 60 keys.
func (c *chores) list() {
	for _, err := range c.store.Scan(c.b.Context(), "app/1/000", "") {
		c.check(err)
	}
}

// expire lets 100,000 keys expire together, and a lock just after them. It reports how late the lock's waiter is served.
func (c *chores) expire() {
	const keys = choreKeys / 10
	ctx := c.b.Context()
	deadline := time.Now().Add(8 * time.Second)
	c.write("login/", keys, deadline)
	c.awaitExpiring(keys - 1)
	var waiter sync.WaitGroup
	var late time.Duration
	waiter.Go(func() {
		began := time.Now()
		_, err := c.store.PutWith(ctx, "lock", []byte("failed holder"), kv.PutOptions{TTL: time.Millisecond})
		c.check(err)
		lock, err := c.store.Lock(ctx, "lock", time.Minute)
		late = time.Since(began)
		if err == nil {
			err = lock.Unlock(ctx)
		}
		c.check(err)
	})
	c.measure("expire", func() { c.awaitExpiring(2) }) // the lock and its waiter's entry may remain
	waiter.Wait()
	c.b.ReportMetric(late.Seconds(), "lock-sec")
}

// awaitExpiring waits until at most that many keys have a deadline.
func (c *chores) awaitExpiring(keys uint64) {
	for end := time.Now().Add(5 * time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		p, err := c.raw.Query(c.b.Context(), kv.AppendQueryStats(nil), wire.QueryStale)
		c.check(err)
		stats, err := kv.DecodeStats(p)
		c.check(err)
		if stats.Expiring <= keys {
			return
		}
	}
	c.b.Error("the keys do not expire")
}
