package leaders

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

var nearby = rig.Shaped(1000*rig.Mbit, time.Millisecond)

// handoverCluster starts nodes with the default timeouts, and returns the leader of the first group too.
func handoverCluster(t *testing.T, size int, config func(*engine.Config)) (*rig.Cluster, *engine.Node) {
	c := rig.NewCluster(t, size, false, func(c *engine.Config) {
		c.Tick = 0
		c.ElectionTicks = 0
		c.Fsync = wal.Policy{Mode: wal.Never}
		c.NewStateMachine = fake.NewNull
		if config != nil {
			config(c)
		}
	})
	c.Net.SetFault(nearby)
	time.Sleep(3 * time.Second)
	return c, c.Leader()
}

// degrade sets the fault of all links of a node.
func degrade(c *rig.Cluster, n *engine.Node, f transport.Fault) {
	for _, p := range c.Followers(n) {
		c.Net.SetLink(rig.ID(n), rig.ID(p), f)
		c.Net.SetLink(rig.ID(p), rig.ID(n), f)
	}
}

func handovers(c *rig.Cluster) (sum uint64) {
	for _, n := range c.Nodes {
		for _, g := range rig.Groups(n) {
			sum += rig.Stages(g).Loop.Count.Handovers.Load()
		}
	}
	return sum
}

// writeAtLeader writes a value in each period at whichever node leads, without waiting, until stop is called.
func writeAtLeader(c *rig.Cluster, size int, period time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for value := make([]byte, size); ctx.Err() == nil; time.Sleep(period) {
			for _, n := range c.Nodes {
				if g := n.Group(1); rig.Leads(g) {
					running.Go(func() { _, _ = g.Propose(ctx, value) })
				}
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// TestLeaderWithBadLinksHandsOver checks that writes are fast again within 5 s, and that leadership then stays put.
func TestLeaderWithBadLinksHandsOver(t *testing.T) {
	delayed, throttled := rig.Shaped(0, 80*time.Millisecond), rig.Shaped(rig.Mbit/5, 0)
	for name, test := range map[string]struct {
		nodes  int
		fault  transport.Fault
		config func(*engine.Config)
	}{
		"delay":     {3, delayed, nil},
		"bandwidth": {3, throttled, nil},
		"seven":     {7, throttled, nil},
		"lease":     {5, delayed, func(c *engine.Config) { c.Lease = 2 * time.Second }},
		"quorums":   {5, delayed, func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 4, Accept: 2} }},
		"groups":    {3, delayed, func(c *engine.Config) { c.Groups = 12 }},
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			c, old := handoverCluster(t, test.nodes, test.config)
			defer writeAtLeader(c, 2000, 50*time.Millisecond)()
			degrade(c, old, test.fault)
			time.Sleep(5 * time.Second)
			began := time.Now()
			c.Propose("x")
			if took := time.Since(began); took > 5*time.Millisecond {
				t.Errorf("a write takes %v", took)
			}
			if s := old.Group(1).Status(); !strings.Contains(s.HandoverReason, "links") {
				t.Errorf("reason: %q", s.HandoverReason)
			}
			time.Sleep(20 * time.Second) // leader balancing would be due
			if got, want := handovers(c), max(len(rig.Groups(old))/test.nodes, 1); got != uint64(want) {
				t.Errorf("%d handovers, want %d", got, want)
			}
			for _, g := range rig.Groups(old) {
				if rig.Leads(g) {
					t.Errorf("the degraded node leads group %d", g.ID())
				}
			}
		}))
	}
}

// TestOneWayFaultHandsOver degrades only the frames that leave the leader, or only those that reach it.
func TestOneWayFaultHandsOver(t *testing.T) {
	for name, test := range map[string]struct{ out, in transport.Fault }{
		"delay out":      {rig.Shaped(0, 80*time.Millisecond), nearby},
		"delay in":       {nearby, rig.Shaped(0, 80*time.Millisecond)},
		"long delay out": {rig.Shaped(0, 900*time.Millisecond), nearby},
		"bandwidth out":  {rig.Shaped(rig.Mbit/5, 0), nearby},
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			c, old := handoverCluster(t, 3, nil)
			defer writeAtLeader(c, 2000, 50*time.Millisecond)()
			for _, p := range c.Followers(old) {
				c.Net.SetLink(rig.ID(old), rig.ID(p), test.out)
				c.Net.SetLink(rig.ID(p), rig.ID(old), test.in)
			}
			time.Sleep(5 * time.Second)
			began := time.Now()
			c.Propose("x")
			if took := time.Since(began); took > 5*time.Millisecond {
				t.Errorf("a write takes %v", took)
			}
		}))
	}
}

// TestPreferredLeaderReturnsWhenHealthy also checks that an operator may choose the degraded node, if only for a while.
func TestPreferredLeaderReturnsWhenHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, preferred := handoverCluster(t, 3, func(c *engine.Config) { c.Prefer = 2 })
		expect := func(after time.Duration, leads bool, want uint64) {
			t.Helper()
			time.Sleep(after)
			if now := c.Leader(); (now == preferred) != leads || handovers(c) != want {
				t.Fatalf("node %d leads after %d handovers", rig.ID(now), handovers(c))
			}
		}
		degrade(c, preferred, rig.Shaped(0, 30*time.Millisecond))
		expect(time.Minute, false, 1)
		c.Must(c.Leader().Group(1).Transfer(t.Context(), 2))
		expect(time.Second, true, 1)
		expect(4*time.Second, false, 2)
		degrade(c, preferred, nearby)
		expect(30*time.Second, true, 2)
	})
}

// TestSlowLeaderStays covers the setting, and the clusters in which a move would not help.
func TestSlowLeaderStays(t *testing.T) {
	throttled := rig.Shaped(rig.Mbit/5, 0)
	for name, config := range map[string]func(*engine.Config){
		"setting":   func(c *engine.Config) { c.KeepSlowLeader = true },
		"auxiliary": func(c *engine.Config) { c.Auxiliary = []wire.NodeID{3} },
		"all links": nil,
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			c, leader := handoverCluster(t, 3, config)
			defer writeAtLeader(c, 2000, 50*time.Millisecond)()
			degrade(c, leader, throttled)
			if config == nil {
				c.Net.SetFault(throttled)
			}
			time.Sleep(30 * time.Second)
			if n := handovers(c); n != 0 {
				t.Errorf("%d handovers", n)
			}
		}))
	}
}

// TestStalledLeaderHandsOverWithoutPause checks that writes wait only for an election's round trips, and for no timeout.
func TestStalledLeaderHandsOverWithoutPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, old := handoverCluster(t, 5, func(c *engine.Config) {
			c.Fsync = wal.Policy{}
			c.FS = rig.NewSlowDisk()
		})
		delay := rig.ConfigOf(old).FS.(rig.SlowDisk).Extra
		delay.Store(int64(2 * time.Second))
		defer delay.Store(0)
		g := c.Followers(old)[0].Group(1)
		for end := time.Now().Add(time.Second); time.Now().Before(end); {
			began := time.Now()
			_, err := g.Do(t.Context(), []byte("x"))
			if took := time.Since(began); err != nil || took > 20*time.Millisecond {
				t.Fatalf("a write took %v: %v", took, err)
			}
		}
		if c.Leader() == old || handovers(c) != 1 {
			t.Errorf("node %d leads after %d handovers", rig.ID(c.Leader()), handovers(c))
		}
	})
}

// TestSlowDiskMovesLeaderOnlyIfWritesWait slows the leader's disk. The followers commit without it, until its queue is full.
func TestSlowDiskMovesLeaderOnlyIfWritesWait(t *testing.T) {
	for size, want := range map[int]uint64{10: 0, 20_000: 1} {
		synctest.Test(t, func(t *testing.T) {
			c, leader := handoverCluster(t, 3, func(c *engine.Config) {
				c.Fsync = wal.Policy{}
				c.FS = rig.NewSlowDisk()
				rig.Limits(c).SyncBacklog = 64 << 10
			})
			defer writeAtLeader(c, size, 20*time.Millisecond)()
			rig.ConfigOf(leader).FS.(rig.SlowDisk).Extra.Store(int64(100 * time.Millisecond))
			time.Sleep(5 * time.Second)
			if got := handovers(c); got != want {
				t.Errorf("%d handovers with values of %d bytes", got, size)
			}
		})
	}
}

// TestRelapsesBackOff has a preferred leader that is slow only while it leads. Without a back-off, it would hand over
// about 15 times.
func TestRelapsesBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, preferred := handoverCluster(t, 3, func(c *engine.Config) { c.Prefer = 2 })
		for range 300 {
			link := nearby
			if rig.Leads(preferred.Group(1)) {
				link = rig.Shaped(0, 50*time.Millisecond)
			}
			degrade(c, preferred, link)
			time.Sleep(time.Second)
		}
		if n := handovers(c); n < 3 || n > 6 {
			t.Errorf("%d handovers in five minutes", n)
		}
	})
}

// busyTransport claims to send 40 Mbit/s to clients.
type busyTransport struct {
	transport.Transport
	since time.Time
}

func (b busyTransport) Stats() transport.Stats {
	s := b.Transport.Stats()
	s.ClientBytesSent = uint64(time.Since(b.since).Seconds() * 40 * rig.Mbit)
	return s
}

// TestRepliesCountAsLoad delays the frames of a leader that is busy with reads. It must move only if its peers' links could
// carry the replies.
func TestRepliesCountAsLoad(t *testing.T) {
	for bandwidth, want := range map[int64]uint64{40 * rig.Mbit: 0, 1000 * rig.Mbit: 1} {
		synctest.Test(t, func(t *testing.T) {
			c, leader := handoverCluster(t, 3, func(c *engine.Config) { c.Transport = busyTransport{c.Transport, time.Now()} })
			c.Net.SetFault(rig.Shaped(bandwidth, time.Millisecond))
			degrade(c, leader, rig.Shaped(bandwidth, 100*time.Millisecond))
			time.Sleep(20 * time.Second)
			if got := handovers(c); got != want {
				t.Errorf("%d handovers at %d bytes/s", got, bandwidth)
			}
		})
	}
}

// TestHarmlessDiskChangesNoVerdict adds a second fault to a slow disk that no write waits for. The disk must neither keep
// the leader from returning, nor spare its peers the trial.
func TestHarmlessDiskChangesNoVerdict(t *testing.T) {
	const ms = time.Millisecond
	for kind, want := range map[string]uint64{"delay": 1, "stall": 1, "reads": 0} {
		t.Run(kind, func(t *testing.T) {
			s := handoverScenario{
				Sites: []int{0, 1, 2}, Spokes: []time.Duration{10 * ms, 10 * ms, 10 * ms}, Sync: ms, Prefer: 1,
				Client: 1, Period: 150 * ms, Bytes: 10,
				Faults: []handoverFault{{kind, 1}}, SlowDisk: 120 * ms, Extra: 300 * ms, Lasts: 6 * time.Second,
			}
			// If its round trips jump by an election timeout, the leader may hear no quorum for that long. It then steps
			// down before the rule has enough samples.
			if kind == "delay" {
				s.Extra = 60 * ms
			}
			if o := s.run(t, false); o.Handovers != want || o.After > o.Before+5*ms {
				t.Errorf("%+v, want %d handovers and no slower writes", o, want)
			}
		})
	}
}

// TestIdleGroupsAvoidStalledDisk has groups that write nothing, and so cannot see that their preferred leader's disk stalls.
func TestIdleGroupsAvoidStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := handoverScenario{Sites: []int{0, 0, 0}, Groups: 4, Prefer: 1}.start(t, false)
		for _, g := range rig.Groups(c.Nodes[1]) {
			c.Must(g.Transfer(t.Context(), 2))
		}
		time.Sleep(time.Second)
		rig.ConfigOf(c.Nodes[1]).FS.(rig.SlowDisk).Extra.Store(int64(time.Minute))
		defer rig.ConfigOf(c.Nodes[1]).FS.(rig.SlowDisk).Extra.Store(0)
		c.Propose("x")
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			for _, g := range rig.Groups(c.Nodes[2]) {
				if !rig.Leads(g) {
					t.Fatalf("group %d has lost its leader", g.ID())
				}
			}
		}
	})
}
