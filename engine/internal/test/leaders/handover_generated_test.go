package leaders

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

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

var handoverScenarios = flag.Int("scenarios", 0, "number of scenarios that TestHandoverLeavesWritesNoSlower generates")

// TestHandoverLeavesWritesNoSlower runs generated scenarios with and without KeepSlowLeader. A minute after the
// disturbance, the rule may cost the mean write at most a tenth plus 5 ms, which is the gain that it ignores.
func TestHandoverLeavesWritesNoSlower(t *testing.T) {
	count := *handoverScenarios
	if count == 0 && testutil.LongEnabled() {
		count = 40
	}
	var seeds []uint64
	for seed := range uint64(count) {
		seeds = append(seeds, seed)
	}
	moving := []uint64{10, 15, 37} // their leaders must hand over
	if count == 0 {
		seeds = []uint64{56, moving[0]}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newHandoverScenario(seed)
			on, off := s.run(t, false), s.run(t, true)
			t.Logf("%+v\nwith the rule %+v, without it %+v", s, on, off)
			if on.Handovers == 0 && slices.Contains(moving, seed) {
				t.Error("no leader has handed over")
			}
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

	Faults       []handoverFault // one after the other
	SlowDisk     time.Duration   // added to node 1's syncs from the first fault on, and never repaired
	Extra        time.Duration   // that a slow sync or round trip takes
	Lasts, Pause time.Duration
}

type handoverFault struct {
	Kind   string
	Victim wire.NodeID // 0 stands for all nodes
}

// readRate is the bandwidth of every link during a burst of reads, whose replies fill the links of whichever node leads.
const readRate = 40 * rig.Mbit

// replyingTransport counts replies to imaginary clients, because a Loopback has no client connections.
type replyingTransport struct {
	transport.Transport
	replies *aligned.Uint64
}

func (r replyingTransport) Stats() transport.Stats {
	s := r.Transport.Stats()
	s.ClientBytesSent = r.replies.Load()
	return s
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
	}
	kinds := []string{"delay", "delay", "delay out", "bandwidth", "disk", "stall"}
	kind := oneOf(r, kinds...)
	s.Extra = oneOf(r, 30*ms, 100*ms, 150*ms, 250*ms)
	s.Lasts = oneOf[time.Duration](r, 2, 4, 5, 7, 12) * time.Second
	s.Pause = oneOf[time.Duration](r, 1, 10, 25) * time.Second
	for i := range size {
		s.Sites = append(s.Sites, oneOf(r, i, i, r.IntN(size)))
		s.Spokes = append(s.Spokes, oneOf(r, ms, 5*ms, 10*ms, 10*ms, 15*ms, 30*ms))
	}
	for range oneOf(r, 1, 1, 2, 4) {
		s.Faults = append(s.Faults, handoverFault{kind, oneOf(r, 1, 1, 1, 1, anyNode(), anyNode(), 0)})
	}
	if seed%2 == 0 { // a mix of faults
		s.SlowDisk = oneOf(r, 0, 60*ms)
		for i := range s.Faults {
			s.Faults[i].Kind = oneOf(r, "reads", kind, oneOf(r, kinds...))
		}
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
		for i, fault := range s.Faults {
			if i > 0 {
				time.Sleep(s.Pause)
			}
			s.inject(c, fault)
		}
		time.Sleep(time.Minute)
		o.After = load.mean(8 * time.Second)
		o.Handovers = handovers(c)
	})
	return o
}

// inject applies a fault for s.Lasts.
func (s handoverScenario) inject(c *rig.Cluster, f handoverFault) {
	defer s.apply(c, "", 0)
	if f.Kind != "reads" {
		s.apply(c, f.Kind, f.Victim)
		time.Sleep(s.Lasts)
		return
	}
	const perSecond = 20
	for range perSecond * s.Lasts / time.Second {
		leader := c.Leader()
		s.apply(c, f.Kind, rig.ID(leader))
		rig.ConfigOf(leader).Transport.(replyingTransport).replies.Add(readRate / perSecond)
		time.Sleep(time.Second / perSecond)
	}
}

func (s handoverScenario) start(t *testing.T, keep bool) *rig.Cluster {
	c := rig.NewCluster(t, len(s.Sites), false, func(c *engine.Config) {
		c.Tick = 0
		c.ElectionTicks = 0
		c.FS = rig.NewSlowDisk()
		c.NewStateMachine = fake.NewNull
		c.Seed += 10 * s.Seed
		c.Groups = s.Groups
		c.Prefer = s.Prefer
		c.Lease = s.Lease
		c.KeepSlowLeader = keep
		if slices.ContainsFunc(s.Faults, func(f handoverFault) bool { return f.Kind == "reads" }) {
			c.Transport = replyingTransport{c.Transport, new(aligned.Uint64)}
		}
	})
	s.SlowDisk = 0
	s.apply(c, "", 0)
	time.Sleep(4 * time.Second)
	c.Must(c.Leader().Group(1).Transfer(t.Context(), 1))
	return c
}

// apply sets all disks and links to the layout's speeds, and adds the fault to the victim's.
func (s handoverScenario) apply(c *rig.Cluster, fault string, victim wire.NodeID) {
	hit := func(kind string, nodes ...wire.NodeID) bool {
		return fault == kind && (victim == 0 || slices.Contains(nodes, victim))
	}
	for from, n := range c.Nodes {
		sync := s.Sync
		if from == 1 {
			sync += s.SlowDisk
		}
		if hit("disk", from) {
			sync += s.Extra
		}
		if hit("stall", from) {
			sync += time.Second
		}
		rig.ConfigOf(n).FS.(rig.SlowDisk).Extra.Store(int64(sync))
		for to := range c.Nodes {
			trip := time.Millisecond
			if a, b := s.Sites[from-1], s.Sites[to-1]; a != b {
				trip = s.Spokes[a] + s.Spokes[b]
			}
			if hit("delay", from, to) || hit("delay out", from) || hit("reads", from) {
				trip += s.Extra
			}
			link := transport.Fault{DelayMin: trip / 2, DelayMax: trip/2 + trip/40}
			if hit("bandwidth", from, to) {
				link.Bandwidth = rig.Mbit / 5
			}
			if fault == "reads" {
				link.Bandwidth = readRate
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
func (l *timedLoad) start(n *engine.Node, size int, period time.Duration) (stop func()) {
	const timeout = 5 * time.Second
	ctx, cancel := context.WithCancel(context.Background())
	write := func(g *engine.Group) {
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
			running.Go(func() { write(rig.Groups(n)[i%len(rig.Groups(n))]) })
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
