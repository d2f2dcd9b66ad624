package engine

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

var handoverScenarios = flag.Int("scenarios", 0, "number of scenarios that TestHandoverLeavesWritesNoSlower generates")

// TestHandoverLeavesWritesNoSlower runs generated scenarios with and without KeepSlowLeader. A minute after the
// disturbance, the rule may cost the mean write at most a tenth plus 5 ms, which is the gain that it ignores.
func TestHandoverLeavesWritesNoSlower(t *testing.T) {
	count := *handoverScenarios
	if count == 0 && testlong.Enabled() {
		count = 40
	}
	var seeds []uint64
	for seed := range uint64(count) {
		seeds = append(seeds, seed)
	}
	if count == 0 {
		seeds = []uint64{0, 1, 2, 3, 23, 37} // v0.7.0 fails the last two
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newHandoverScenario(seed)
			on, off := s.run(t, false), s.run(t, true)
			t.Logf("%+v\nwith the rule %+v, without it %+v", s, on, off)
			// A stall or a timeout moves the leader without the rule too, by chance perhaps to a better place.
			if limit := max(off.After, off.Before)*11/10 + 5*time.Millisecond; on.After > limit {
				t.Errorf("the rule leaves writes at %v, and KeepSlowLeader at %v", on.After, off.After)
			}
		})
	}
}

// handoverScenario is a layout, a load and a disturbance. Node 1 leads at first, unless the groups are balanced.
type handoverScenario struct {
	Seed   uint64
	Sites  []int           // of each node
	Spokes []time.Duration // of each site; the round trip between two sites is the sum of theirs
	Sync   time.Duration
	Groups int
	Prefer wire.NodeID
	Lease  time.Duration

	Client wire.NodeID
	Period time.Duration
	Bytes  int

	Fault        string
	Victims      []wire.NodeID // one after the other; 0 stands for all nodes
	Extra        time.Duration // that a slow sync or round trip takes
	Lasts, Pause time.Duration
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func newHandoverScenario(seed uint64) handoverScenario {
	const ms = time.Millisecond
	r := rand.New(rand.NewPCG(seed, 1))
	size := oneOf(r, 3, 3, 3, 4, 5)
	anyNode := func() wire.NodeID { return wire.NodeID(1 + r.IntN(size)) }
	s := handoverScenario{
		Seed: seed, Sync: oneOf(r, ms/5, ms, 4*ms), Groups: oneOf(r, 1, 1, 1, 4),
		Prefer: oneOf[wire.NodeID](r, 0, 0, 1), Lease: oneOf(r, 0, 0, 0, time.Second),
		Client: oneOf(r, 1, anyNode()), Period: oneOf(r, 40*ms, 150*ms, 400*ms), Bytes: oneOf(r, 10, 2000),
		Fault: oneOf(r, "delay", "delay", "delay out", "bandwidth", "disk", "stall"),
		Extra: oneOf(r, 30*ms, 100*ms, 150*ms, 250*ms),
		Lasts: oneOf(r, 2, 4, 5, 7, time.Duration(12)) * time.Second, Pause: oneOf(r, 1, 10, time.Duration(25)) * time.Second,
	}
	for i := range size {
		s.Sites = append(s.Sites, oneOf(r, i, i, r.IntN(size)))
		s.Spokes = append(s.Spokes, oneOf(r, ms, 5*ms, 10*ms, 10*ms, 15*ms, 30*ms))
	}
	for range oneOf(r, 1, 1, 2, 4) {
		s.Victims = append(s.Victims, oneOf(r, 1, 1, 1, 1, anyNode(), anyNode(), 0))
	}
	return s
}

// handoverOutcome holds the mean latencies before a disturbance and a minute after it.
type handoverOutcome struct {
	Before, After time.Duration
	Handovers     uint64
}

func (s handoverScenario) run(t *testing.T, keep bool) (o handoverOutcome) {
	synctest.Test(t, func(t *testing.T) {
		c := s.start(t, keep)
		var load timedLoad
		defer load.start(c.Nodes[s.Client], s.Bytes, s.Period)()
		time.Sleep(2 * time.Second)
		o.Before = load.mean(4 * time.Second)
		for i, victim := range s.Victims {
			if i > 0 {
				time.Sleep(s.Pause)
			}
			s.apply(c, s.Fault, victim)
			time.Sleep(s.Lasts)
			s.apply(c, "", 0)
		}
		time.Sleep(time.Minute)
		o.After = load.mean(8 * time.Second)
		o.Handovers = c.handovers()
	})
	return o
}

func (s handoverScenario) start(t *testing.T, keep bool) *cluster {
	c := newCluster(t, len(s.Sites), false, func(c *Config) {
		c.Tick = 0
		c.ElectionTicks = 0
		c.FS = newSlowDisk()
		c.NewStateMachine = func(wire.GroupID) StateMachine { return &null{} }
		c.Seed += 10 * s.Seed
		c.Groups = s.Groups
		c.Prefer = s.Prefer
		c.Lease = s.Lease
		c.KeepSlowLeader = keep
	})
	s.apply(c, "", 0)
	time.Sleep(4 * time.Second)
	c.must(c.leader().Group(1).Transfer(t.Context(), 1))
	return c
}

// apply sets all disks and links to the layout's speeds, and adds the fault to the victim's.
func (s handoverScenario) apply(c *cluster, fault string, victim wire.NodeID) {
	hit := func(kind string, nodes ...wire.NodeID) bool {
		return fault == kind && (victim == 0 || slices.Contains(nodes, victim))
	}
	for from, n := range c.Nodes {
		sync := s.Sync
		if hit("disk", from) {
			sync += s.Extra
		}
		if hit("stall", from) {
			sync += time.Second
		}
		n.c.FS.(slowDisk).extra.Store(int64(sync))
		for to := range c.Nodes {
			trip := time.Millisecond
			if a, b := s.Sites[from-1], s.Sites[to-1]; a != b {
				trip = s.Spokes[a] + s.Spokes[b]
			}
			if hit("delay", from, to) || hit("delay out", from) {
				trip += s.Extra
			}
			link := transport.Fault{DelayMin: trip / 2, DelayMax: trip/2 + trip/40}
			if hit("bandwidth", from, to) {
				link.Bandwidth = mbit / 5
			}
			c.Net.SetLink(from, to, link)
		}
	}
}

// timedLoad is an open loop of writes.
type timedLoad struct {
	mu    sync.Mutex
	total time.Duration
	count int
}

// start writes to the node's groups in turn. A write that fails counts as one that has timed out.
func (l *timedLoad) start(n *Node, size int, period time.Duration) (stop func()) {
	const timeout = 5 * time.Second
	ctx, cancel := context.WithCancel(context.Background())
	write := func(g *Group) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		began := time.Now()
		took := timeout
		if _, err := g.Do(ctx, make([]byte, size)); err == nil {
			took = time.Since(began)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.total += took
		l.count++
	}
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			running.Go(func() { write(n.groups[i%len(n.groups)]) })
			time.Sleep(period)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// mean returns the mean latency of the writes that end in the next d.
func (l *timedLoad) mean(d time.Duration) time.Duration {
	l.mu.Lock()
	total, count := l.total, l.count
	l.mu.Unlock()
	time.Sleep(d)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.count == count {
		return d
	}
	return ((l.total - total) / time.Duration(l.count-count)).Round(100 * time.Microsecond)
}
