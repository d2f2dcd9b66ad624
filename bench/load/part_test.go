package load

import (
	"context"
	"encoding/json"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestMergeIsLossless checks that packing and merging several histograms gives exactly the same buckets as recording
// all samples in one. Percentiles cannot be combined correctly in any other way.
func TestMergeIsLossless(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	one, merged := NewHistogram(), NewHistogram()
	for range 4 {
		part := NewHistogram()
		for range 50_000 {
			v := int64(rng.ExpFloat64() * float64(time.Millisecond))
			if rng.IntN(1000) == 0 {
				v = rng.Int64N(latencyMax)
			}
			put(one, v, 1)
			put(part, v, 1)
		}
		if err := Pack(part).unpackInto(merged); err != nil {
			t.Fatal(err)
		}
	}
	if !reflect.DeepEqual(one.Export().Counts, merged.Export().Counts) || one.TotalCount() != merged.TotalCount() ||
		one.Max() != merged.Max() || one.Min() != merged.Min() {
		t.Error("the merged histogram differs from the single one")
	}
	for _, bad := range []Packed{{1}, Packed("nonsense"), Pack(one)[:100]} {
		if err := bad.unpackInto(NewHistogram()); err == nil {
			t.Errorf("%d bytes of nonsense were accepted as a histogram", len(bad))
		}
	}
}

// TestPartsAreTheWhole checks that a load split into parts gives the same result as a single process. It would catch
// operations that are generated twice or not at all, misaligned clocks, and writes missing from the merged ledger.
func TestPartsAreTheWhole(t *testing.T) {
	testutil.Slow(t)
	for _, sm := range []SM{Null, KV} {
		c := Config{
			Clients: 5, Inflight: 100, Rate: 3000, Arrival: Poisson, Warmup: time.Second, Duration: 4 * time.Second,
			Keys: 300, Reads: 0.2, ReadMode: ReadLog, Seed: 3,
			Interval: 500 * time.Millisecond,
		}
		if sm == Null {
			c.Reads = 0
		}
		var whole, merged *Result
		var progress []Interval
		synctest.Test(t, func(t *testing.T) {
			cluster := newFakeCluster(sm, 3*time.Millisecond)
			// one worker per client, because sharing a worker shifts times by microseconds
			c.SM, c.timers, c.Workers = sm, true, c.Clients
			var err error
			if whole, err = Run(context.Background(), c, cluster.targets(c.Clients)); err != nil {
				t.Fatal(err)
			}
		})
		synctest.Test(t, func(t *testing.T) { merged, progress = runParts(t, c, sm) })
		if len(merged.Generators) != 3 || merged.Generators[0].Clients != 2 || merged.Generators[2].Clients != 1 {
			t.Errorf("%+v", merged.Generators)
		}
		if merged.Ops != whole.Ops || merged.Window != whole.Window || merged.OpsPerSecond != whole.OpsPerSecond ||
			merged.Failed+merged.Unknown+merged.Unsent != 0 {
			t.Errorf("%v: %d operations in %v, but a single process had %d in %v", sm, merged.Ops, merged.Window,
				whole.Ops, whole.Window)
		}
		for _, h := range [][2][]int64{{merged.Response.Export().Counts, whole.Response.Export().Counts},
			{merged.Lag.Export().Counts, whole.Lag.Export().Counts},
			{merged.Reads.Export().Counts, whole.Reads.Export().Counts}} {
			if !slices.Equal(h[0], h[1]) {
				t.Errorf("%v: histograms differ", sm)
			}
		}
		if len(merged.Intervals) < 8 || !reflect.DeepEqual(merged.Intervals[:8], whole.Intervals[:8]) {
			t.Errorf("%v: intervals\n%+v\n%+v", sm, merged.Intervals, whole.Intervals)
		}
		if len(progress) != len(merged.Intervals)+2 {
			t.Errorf("%v: %d intervals were reported, %d measured after two of warm-up", sm, len(progress),
				len(merged.Intervals))
		}
		if !slices.Equal(merged.Timeline.Done[:4000], whole.Timeline.Done[:4000]) ||
			!slices.Equal(merged.Timeline.First[:4000], whole.Timeline.First[:4000]) {
			t.Errorf("%v: timelines differ", sm)
		}
		if merged.Ledger.Acked != whole.Ledger.Acked {
			t.Errorf("%v: %d acknowledged writes, but a single process had %d", sm, merged.Ledger.Acked,
				whole.Ledger.Acked)
		}
		if sm == KV {
			for k := range whole.Ledger.keys {
				if merged.Ledger.keys[k].acked != whole.Ledger.keys[k].acked {
					t.Fatalf("key %d: %d writes and %d", k, merged.Ledger.keys[k].acked, whole.Ledger.keys[k].acked)
				}
			}
		}
	}
}

// runParts runs a load as three concurrent parts. Settings and results are serialized as they would be between
// processes.
func runParts(t *testing.T, c Config, sm SM) (*Result, []Interval) {
	cluster := newFakeCluster(sm, 3*time.Millisecond)
	c.Begin = time.Now().Add(50 * time.Millisecond)
	c = c.withDefaults()
	parts := c.Parts(3)
	targets := cluster.targets(c.Clients)
	var progress []Interval
	whole := c
	whole.Progress = func(i Interval) { progress = append(progress, i) }
	gather := NewGather(whole, parts, c.Begin.Add(c.Warmup))
	pulses, shares := make([][]*Pulse, len(parts)), make([]*Share, len(parts))
	done := make(chan error)
	for i, p := range parts {
		text, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		var own Config
		if err := json.Unmarshal(text, &own); err != nil {
			t.Fatal(err)
		}
		own.timers, own.Part = true, p
		own.Pulse = func(x *Pulse) { pulses[i] = append(pulses[i], x) }
		go func() {
			r, err := Run(context.Background(), own, targets[p.First:p.First+p.Clients])
			if err == nil {
				shares[i], err = r.Share(time.Second, 1)
			}
			done <- err
		}()
	}
	for range parts {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	for n := range 20 {
		for i := range parts {
			if n < len(pulses[i]) {
				if err := gather.Pulse(pulses[i][n]); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	r, err := gather.End(shares)
	if err != nil {
		t.Fatal(err)
	}
	return r, progress
}

// TestGeneratorsAreJudged checks that a single late or CPU-bound generator process invalidates the run, even if the
// others are fine.
func TestGeneratorsAreJudged(t *testing.T) {
	r, _ := virtual(t, Null, time.Millisecond,
		Config{Clients: 2, Inflight: 100, Rate: 2000, Duration: 4 * time.Second}, nil)
	for _, c := range []struct {
		generators []Generator
		valid      bool
	}{
		{[]Generator{{CPU: time.Second, Cores: 1}, {CPU: time.Second, Cores: 1}}, true},
		{[]Generator{{CPU: time.Second, Cores: 1}, {CPU: 3900 * time.Millisecond, Cores: 1}}, false},
		{[]Generator{{CPU: 3900 * time.Millisecond, Cores: 2}}, true},
		{[]Generator{{Cores: 1}, {Cores: 1, OwnLag: int64(20 * time.Millisecond)}}, false},
	} {
		r.Generators = c.generators
		if reasons, _ := r.Judge(Limits{}); (len(reasons) == 0) != c.valid {
			t.Errorf("%+v: %q", c.generators, reasons)
		}
	}
}

// TestKeyShares checks that generators with different shares never use the same key, and that together they use every
// key. A shared key would be timed by two clocks.
func TestKeyShares(t *testing.T) {
	const keys, shares = 11, 3
	used := map[uint32]bool{}
	for share := range shares {
		c := Config{Keys: keys, Part: Part{KeyShare: share, KeyShares: shares}, Values: Values{Sizes: FixedSize(16)}}
		g := newCommands(&c, share)
		for range 500 {
			if g.next(); g.key >= keys || int(g.key)%shares != share {
				t.Fatalf("share %d of %d used key %d", share, shares, g.key)
			}
			used[g.key] = true
		}
	}
	if len(used) != keys {
		t.Errorf("%d of %d keys were used", len(used), keys)
	}
}

// TestLateGenerator gives one of two generators a reader of its pulses that takes several intervals for each. If that
// generator closed its overdue intervals one by one, it would book operations too early, and end with empty intervals.
func TestLateGenerator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{SM: Null, Clients: 2, Rate: 1000, Warmup: 250 * time.Millisecond, Duration: 5 * time.Second,
			Begin: time.Now(), Values: Values{Sizes: FixedSize(16)}, timers: true}
		parts, targets := c.Parts(2), newFakeCluster(Null, time.Millisecond).targets(2)
		gather, shares := NewGather(c, parts, c.Begin.Add(c.Warmup)), make([]*Share, 2)
		var mu sync.Mutex
		var all sync.WaitGroup
		for i, own := range []Config{c, c} {
			own.Part, own.Pulse = parts[i], func(p *Pulse) {
				mu.Lock()
				if err := gather.Pulse(p); err != nil {
					t.Error(err)
				}
				mu.Unlock()
				time.Sleep(time.Duration(i) * 330 * time.Millisecond)
			}
			all.Go(func() {
				r, err := Run(t.Context(), own, targets[i:i+1])
				if err == nil {
					shares[i], err = r.Share(0, 1)
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		r, err := gather.End(shares)
		if err != nil {
			t.Fatal(err)
		}
		var ops uint64
		var end int64
		for _, v := range r.Intervals {
			if v.Start != end {
				t.Errorf("an interval starts at %d, but the previous one ended at %d", v.Start, end)
			}
			ops, end = ops+v.Ops, v.end()
			// One operation completes every millisecond. The operations of one overdue interval may be booked early.
			if due := min(end, int64(c.Duration)) / ms; math.Abs(float64(ops)-float64(due)) > 100 {
				t.Errorf("%d operations are booked by %v, want %d", ops, time.Duration(end), due)
			}
		}
		if ops != r.Ops+r.Drained || len(r.Intervals) < 10 {
			t.Errorf("%d intervals hold %d operations, want %d + %d", len(r.Intervals), ops, r.Ops, r.Drained)
		}
	})
}
