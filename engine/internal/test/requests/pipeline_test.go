package requests

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// These tests count round trips and bytes in virtual time. A call that waits for the round trip of another, or a block
// that is sent twice, shows as an exact excess.

const distantTrip = 50 * time.Millisecond

// distantCluster returns a cluster with the default timeouts whose nodes are distantTrip apart.
func distantCluster(t *testing.T, config func(*engine.Config)) (c *rig.Cluster, leader, follower *engine.Group) {
	c = rig.NewCluster(t, 3, false, func(c *engine.Config) {
		c.Tick, c.ElectionTicks, c.SegmentBytes, c.Prefer = 0, 0, 0, 1
		config(c)
	})
	c.Net.SetFault(transport.Fault{DelayMin: distantTrip / 2, DelayMax: distantTrip / 2})
	leader, follower = c.Nodes[1].Group(1), c.Nodes[2].Group(1)
	testcluster.Eventually(t, "node 1 leads", func() bool { return follower.Status().Leader == 1 })
	for _, g := range []*engine.Group{leader, follower} {
		if _, err := g.Do(t.Context(), nil); err != nil { // opens the session
			t.Fatal(err)
		}
	}
	return c, leader, follower
}

// A call of Do needs one round trip on the leader and two on a follower, however many others are in flight.
func TestDoPipelines(t *testing.T) {
	for _, x := range []struct{ size, callers, calls int }{{16, 2000, 8}, {16 << 10, 128, 3}, {1 << 20, 8, 2}} {
		t.Run(fmt.Sprint(x.size), rig.Virtual(func(t *testing.T) {
			_, leader, follower := distantCluster(t, withNull)
			cmd := make([]byte, x.size)
			for trips, g := range map[int]*engine.Group{1: leader, 2: follower} {
				var took time.Duration
				for range 2 { // the first run opens the links' windows
					took = fake.InParallel(x.callers, func(int) {
						for range x.calls {
							if _, err := g.Do(t.Context(), cmd); err != nil {
								t.Error(err)
							}
						}
					})
				}
				if least := time.Duration(trips*x.calls) * distantTrip; took > least*10/7 {
					t.Errorf("calls of %d round trips took %v, and need %v", trips, took, least)
				}
			}
		}))
	}
}

// Calls that arrive while others are in flight must not wait for those.
func TestLateCallsDoNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, leader, follower := distantCluster(t, withNull)
		for _, x := range []struct {
			name  string
			call  func(context.Context, []byte) ([]byte, error)
			trips time.Duration
		}{
			{"Do on the leader", leader.Do, 1}, {"Do on a follower", follower.Do, 2},
			{"Read on the leader", leader.Read, 1}, {"Read on a follower", follower.Read, 2},
		} {
			const calls = 200
			var slowest aligned.Int64
			fake.InParallel(calls, func(i int) {
				time.Sleep(time.Duration(i) * 3 * time.Millisecond)
				began := time.Now()
				if _, err := x.call(t.Context(), nil); err != nil {
					t.Error(err)
				}
				if took := time.Since(began); took > x.trips*distantTrip*5/4 {
					slowest.Store(int64(took))
				}
			})
			if took := slowest.Load(); took != 0 {
				t.Errorf("%s took %v", x.name, time.Duration(took))
			}
		}
	})
}

// The applier answers only wire.AnswersBytes at a time. The remaining reads must not need another round trip.
func TestLargeAnswersShareARoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const repeats = 16 << 10
		_, leader, _ := distantCluster(t, func(c *engine.Config) {
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
				return engine.Simple{Do: func([]byte) []byte { return nil },
					Read: func(req []byte) ([]byte, error) { return bytes.Repeat(req, repeats), nil }}
			}
		})
		took := fake.InParallel(200, func(i int) {
			req := fmt.Append(nil, "key ", i)
			if p, err := leader.Read(t.Context(), req); err != nil || !bytes.Equal(p, bytes.Repeat(req, repeats)) {
				t.Errorf("%s: %.20q, %v", req, p, err)
			}
		})
		if synctest.Wait(); took != distantTrip || rig.Stages(leader).Requests.Bytes() != 0 {
			t.Errorf("the reads took %v, and left %d bytes charged", took, rig.Stages(leader).Requests.Bytes())
		}
	})
}

// Commands must cross a slow link once, even if they wait in its queue for half a minute. Once the link is known to be
// slow, they must wait in the session instead, so that callers that give up do not fill the link.
func TestDoCrossesASlowLinkOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, follower := distantCluster(t, withNull)
		c.Net.SetLink(2, 1, rig.Shaped(rig.Mbit, distantTrip))
		sent := func() uint64 { return follower.Metrics().NetBytesSent }
		cmd := make([]byte, 1<<20)
		patient, stop := context.WithTimeout(t.Context(), 2*time.Minute) // resends could fill the link for ever
		defer stop()
		fake.InParallel(4, func(int) {
			if _, err := follower.Do(patient, cmd); err != nil {
				t.Error(err)
			}
		})
		if n := sent(); n > (4<<20)*11/10 {
			t.Errorf("4 MiB of commands took %d bytes", n)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		fake.InParallel(20, func(int) { _, _ = follower.Do(ctx, cmd) })
		if _, err := follower.Do(patient, nil); err != nil || sent() > 8<<20 {
			t.Errorf("callers that gave up have raised that to %d bytes: %v", sent(), err)
		}
	})
}

// A leader that is only slow still holds its own blocks, so Do must not propose them again.
func TestDoWaitsForASlowLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, leader, follower := distantCluster(t, func(c *engine.Config) {
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
				return engine.Simple{Do: func(cmd []byte) []byte { time.Sleep(time.Duration(len(cmd)) * time.Second); return nil }}
			}
		})
		for _, g := range []*engine.Group{leader, follower, leader} {
			if _, err := g.Do(t.Context(), []byte("x")); err != nil {
				t.Error(err)
			}
		}
		if n := rig.Stages(leader).Applier.Count.Repeats.Load(); n != 0 {
			t.Errorf("%d blocks were repeated", n)
		}
	})
}

// Forwarded blocks and replies are lost while many are in flight. Every command must be executed once, and every result
// must still be in the session's cache when its block is repeated, although together they exceed it.
func TestPipelinedResultsSurviveLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, size = 60, 512 << 10
		c, _, follower := distantCluster(t, func(c *engine.Config) {
			count := uint32(0)
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
				return engine.Simple{Do: func([]byte) []byte {
					count++
					return binary.BigEndian.AppendUint32(make([]byte,
						size), count)
				}}
			}
		})
		var frames atomic.Int32
		c.Net.Filter(func(_, _ wire.NodeID, f *wire.Buffer) bool {
			h, _ := wire.ParseHeader(f.Bytes())
			return h.Kind != wire.KindForward || frames.Add(1)%5 != 0
		})
		var seen sync.Map
		fake.InParallel(callers, func(int) {
			p, err := follower.Do(t.Context(), nil)
			if err != nil {
				t.Error(err)
				return
			}
			n := binary.BigEndian.Uint32(p[size:])
			if _, twice := seen.LoadOrStore(n, true); twice || n > callers+2 {
				t.Errorf("a command returned %d", n)
			}
		})
	})
}

func withNull(c *engine.Config) { c.NewStateMachine = fake.NewNull }
