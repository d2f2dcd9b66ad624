package requests

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// linkCluster starts three nodes with the default timeouts and a state of the given size, and returns the leader too.
func linkCluster(t *testing.T, link transport.Fault, stateBytes int, config func(*engine.Config)) (*rig.Cluster, *engine.Node) {
	state := make([]byte, stateBytes)
	rand.NewChaCha8([32]byte{}).Read(state)
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
		c.Tick, c.ElectionTicks, c.SegmentBytes, c.Fsync = 0, 0, 8<<20, wal.Policy{Mode: wal.Never}
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
			return engine.Simple{
				Do: func([]byte) []byte { return nil }, Read: func([]byte) ([]byte, error) { return nil, nil },
				Save: func(w io.Writer) error { _, err := w.Write(state); return err },
				Load: func(r io.Reader) error { _, err := io.Copy(io.Discard, r); return err },
			}
		}
		if config != nil {
			config(c)
		}
	})
	c.Net.SetFault(link)
	time.Sleep(5 * time.Second)
	return c, c.Leader()
}

// writers write values in a closed loop until stop is called.
type writers struct {
	bytes aligned.Int64
	stop  func()
}

func startWriters(t *testing.T, n *engine.Node, callers, size int, pause time.Duration) *writers {
	w, value := &writers{}, make([]byte, size)
	var stopped atomic.Bool
	var running sync.WaitGroup
	for range callers {
		running.Go(func() {
			for ; !stopped.Load(); time.Sleep(pause) {
				if _, err := n.Group(1).Propose(context.Background(), value); err != nil {
					t.Errorf("write: %v", err)
					return
				}
				w.bytes.Add(int64(size))
			}
		})
	}
	w.stop = func() { stopped.Store(true); running.Wait() }
	return w
}

// share returns the share of a link's bandwidth that the writers use during the next d.
func (w *writers) share(bandwidth int64, d time.Duration) float64 {
	before := w.bytes.Load()
	time.Sleep(d)
	return float64(w.bytes.Load()-before) / d.Seconds() / float64(bandwidth)
}

func medianRead(t *testing.T, n *engine.Node) time.Duration {
	took := make([]time.Duration, 21)
	for i := range took {
		began := time.Now()
		if _, err := n.Group(1).Read(context.Background(), nil); err != nil {
			t.Errorf("read: %v", err)
		}
		took[i] = time.Since(began)
		time.Sleep(17 * time.Millisecond)
	}
	slices.Sort(took)
	return took[len(took)/2]
}

// TestFullLink overloads the links in virtual time. A window that is too small leaves them idle, one that is too large
// delays reads, and resending wastes them.
func TestFullLink(t *testing.T) {
	for name, c := range map[string]struct {
		bandwidth     int64
		roundTrip     time.Duration
		callers, size int
	}{
		"near, large values": {10 * rig.Mbit, time.Millisecond, 8, 1 << 20},
		"far, small values":  {10 * rig.Mbit, 50 * time.Millisecond, 256, 4 << 10},
		"very far":           {20 * rig.Mbit, 300 * time.Millisecond, 128, 64 << 10},
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			_, leader := linkCluster(t, rig.Shaped(c.bandwidth, c.roundTrip), 0, nil)
			idle, before := medianRead(t, leader), leader.Group(1).Metrics()
			w := startWriters(t, leader, c.callers, c.size, 0)
			time.Sleep(5 * time.Second)
			if share := w.share(c.bandwidth, 10*time.Second); share < 0.85 {
				t.Errorf("the writes use %.2f of the link", share)
			}
			if full := medianRead(t, leader); full > idle+max(50*time.Millisecond, c.roundTrip/3) {
				t.Errorf("a read takes %v on the full link, and %v on the idle one", full, idle)
			}
			w.stop()
			after := leader.Group(1).Metrics()
			if sent := float64(after.NetBytesSent-before.NetBytesSent) / 2 / float64(w.bytes.Load()); sent > 1.08 {
				t.Errorf("each follower was sent %.2f bytes for each byte written", sent)
			}
		}))
	}
}

// TestLinkChanges changes the links under full load. The window must follow in both directions, without an election.
func TestLinkChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := linkCluster(t, transport.Fault{}, 0, nil)
		c.Net.SetFault(rig.Shaped(100*rig.Mbit, time.Millisecond))
		w := startWriters(t, leader, 32, 128<<10, 0)
		defer w.stop()
		time.Sleep(time.Second)
		for _, link := range []transport.Fault{rig.Shaped(5*rig.Mbit, time.Millisecond),
			rig.Shaped(20*rig.Mbit, 100*time.Millisecond)} {
			c.Net.SetFault(link)
			time.Sleep(4 * time.Second)
			if share := w.share(link.Bandwidth, 10*time.Second); share < 0.8 {
				t.Errorf("the writes use %.2f of %d bytes a second", share, link.Bandwidth)
			}
		}
	})
}

// TestLargeValuesOnBadLinks checks that cutting frames into pieces does not make them too fragile for a transport that
// drops, repeats or reorders frames, or whose queue is short.
func TestLargeValuesOnBadLinks(t *testing.T) {
	for name, link := range map[string]transport.Fault{
		"lossy":     {Drop: 0.1, DelayMin: 5 * time.Millisecond, DelayMax: 5 * time.Millisecond},
		"unordered": {Reorder: 0.5, Duplicate: 0.2, DelayMin: 5 * time.Millisecond, DelayMax: 5 * time.Millisecond},
		"jitter":    {DelayMin: 10 * time.Millisecond, DelayMax: 70 * time.Millisecond},
		"short queue": {Bandwidth: 50 * rig.Mbit, Queue: 32 << 10, DelayMin: 5 * time.Millisecond,
			DelayMax: 5 * time.Millisecond},
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			c, _ := linkCluster(t, link, 0, nil)
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			for i := range 12 {
				if _, err := c.Nodes[1].Group(1).Do(ctx, make([]byte, 1<<20)); err != nil {
					t.Fatalf("write %d: %v", i, err)
				}
			}
		}))
	}
}

// TestSlowFollower gives one follower a link that carries less than the clients write. It must not slow the others down,
// and it must not seem healthy.
func TestSlowFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := linkCluster(t, rig.Shaped(20*rig.Mbit, time.Millisecond), 0, nil)
		slow := c.Followers(leader)[0]
		c.Net.SetLink(rig.ID(leader), rig.ID(slow), rig.Shaped(4*rig.Mbit, time.Millisecond))
		w := startWriters(t, leader, 16, 20_000, 0)
		if share := w.share(20*rig.Mbit, 10*time.Second); share < 0.9 {
			t.Errorf("the writes use %.2f of the fast link", share)
		}
		w.stop()
		if lag := rig.Parts(leader).Checkup.Lags()[rig.ID(slow)]; lag.Seconds < 7 || lag.Seconds > 9 || slow.Ready() == nil {
			t.Errorf("the follower has a fifth of 10 s of writes, but lags by %+v; ready: %v", lag, slow.Ready())
		}
		time.Sleep(45 * time.Second) // the rest takes 40 s if each byte is sent once
		if lag := rig.Parts(leader).Checkup.Lags()[rig.ID(slow)]; lag.Slots != 0 || slow.Ready() != nil {
			t.Errorf("the follower still lags by %+v: %v", lag, slow.Ready())
		}
	})
}

// TestCatchUpFinishes lets a follower catch up over a link that carries only a third more than the clients write. That
// takes minutes, and far more log than the leader usually keeps. If the leader trims it, the follower needs one snapshot
// after another.
func TestCatchUpFinishes(t *testing.T) {
	testutil.Long(t)
	synctest.Test(t, func(t *testing.T) {
		c, leader := linkCluster(t, rig.Shaped(10*rig.Mbit, 50*time.Millisecond), 6<<20, func(c *engine.Config) {
			c.SnapshotBytes, c.RetainBytes = 256<<10, 64<<10
			*rig.Limits(c) = engine.Limits{TailBytes: 32 << 10, ApplyBacklog: 512 << 10, Frame: 32 << 10}
		})
		g, away := leader.Group(1), c.Followers(leader)[0]
		c.Net.Isolate(rig.ID(away), true)
		w := startWriters(t, leader, 1, 24_000, 200*time.Millisecond) // 94 kB/s
		defer w.stop()
		time.Sleep(30 * time.Second)
		c.Net.SetLink(rig.ID(leader), rig.ID(away), rig.Shaped(rig.Mbit, 50*time.Millisecond))
		c.Net.Isolate(rig.ID(away), false)
		var longest, inMemory int64
		for began := time.Now(); away.Group(1).Status().Applied+5 < g.Status().Applied; time.Sleep(time.Second) {
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("the follower still lags by %+v", rig.Parts(leader).Checkup.Lags()[rig.ID(away)])
			}
			st := rig.Stages(g).Loop.Status()
			longest, inMemory = max(longest, st.LogBytes), max(inMemory, st.LogBytes-st.EvictedBytes)
		}
		if n := away.Group(1).Metrics().SnapInstalls; n != 1 {
			t.Errorf("the follower needed %d snapshots", n)
		}
		if limit := rig.Parts(leader).LogBytesMax; longest < limit || inMemory > limit {
			t.Errorf("the log grew to %d bytes, with up to %d in memory; its usual limit is %d", longest, inMemory, limit)
		}
	})
}

// TestOperationsOnHardLinks transfers leadership, adds a member and loses the leader, on a long link and on a full one.
// Each of these has timeouts of its own, which would never be met if they ignored the link.
func TestOperationsOnHardLinks(t *testing.T) {
	for name, x := range map[string]struct {
		link          transport.Fault
		callers, size int
	}{
		"long": {rig.Shaped(100*rig.Mbit, 300*time.Millisecond), 8, 1000},
		"full": {rig.Shaped(4*rig.Mbit, 20*time.Millisecond), 4, 200_000},
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			c, first := linkCluster(t, x.link, 0, nil)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			for range x.callers {
				running.Go(func() {
					for ctx.Err() == nil {
						if _, err := first.Group(1).Do(ctx, make([]byte, x.size)); err != nil && ctx.Err() == nil {
							t.Errorf("write: %v", err)
							return
						}
					}
				})
			}
			within := func(limit time.Duration, what string, do func() error) {
				time.Sleep(3 * time.Second)
				began := time.Now()
				if err := do(); err != nil || time.Since(began) > limit {
					t.Fatalf("%s took %v: %v", what, time.Since(began), err)
				}
			}
			next := c.Followers(first)[0]
			within(3*time.Second, "the transfer", func() error { return first.Group(1).Transfer(ctx, rig.ID(next)) })
			within(40*time.Second, "the addition", func() error {
				n := c.Members
				c.Members = map[wire.NodeID]string{1: n[1], 2: n[2], 3: n[3], 4: "node4:1"}
				c.Config = func(config func(*engine.Config)) func(*engine.Config) {
					return func(cfg *engine.Config) { config(cfg); cfg.Join = true }
				}(c.Config)
				if _, err := c.Open(4, true, nil); err != nil {
					return err
				}
				return next.Group(1).ChangeMembers(ctx, paxos.Change{Add: wire.Member{Node: 4, Addr: "node4:1"}})
			})
			within(10*time.Second, "the failover", func() error {
				c.Net.Isolate(rig.ID(next), true)
				_, err := first.Group(1).Do(ctx, nil)
				return err
			})
		}))
	}
}
