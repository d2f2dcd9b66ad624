package requests

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestEveryNodeProposes checks basic mode with competing proposers. Every command must be executed once and get its own
// result, even if it loses its slot. Replicas must agree, and a read on any node must see every acknowledged write.
func TestEveryNodeProposes(t *testing.T) { synctest.Test(t, testEveryNodeProposes) }

func testEveryNodeProposes(t *testing.T) {
	c := rig.NewCluster(t, 3, false, func(cfg *engine.Config) { cfg.Mode = paxos.ModeBasic })
	const each = 60
	var wg sync.WaitGroup
	for id, n := range c.Nodes {
		for k := range 4 {
			wg.Go(func() {
				for i := range each / 4 {
					cmd := fmt.Sprint(id, ".", k, ".", i)
					if got := proposeAt(t, n, cmd); got != cmd+":1" {
						t.Errorf("%s: %q", cmd, got)
						return
					}
					for _, other := range c.Nodes { // read on every node, not only the proposer
						if p := queryAt(t, other, cmd); p != "1" {
							t.Errorf("%s is there %q times", cmd, p)
						}
					}
				}
			})
		}
	}
	wg.Wait()
	if st := c.Equal(1); st.Commands != 3*each || st.Mode != "basic" {
		t.Errorf("%d commands executed in mode %s, want %d", st.Commands, st.Mode, 3*each)
	}
	var sum engine.Instances
	for _, n := range c.Nodes {
		in := n.Group(1).Metrics().Instances
		sum.Won, sum.Displaced, sum.Duels = sum.Won+in.Won, sum.Displaced+in.Displaced, sum.Duels+in.Duels
	}
	t.Logf("%+v", sum)
	if sum.Won == 0 || sum.Displaced+sum.Duels == 0 {
		t.Error("the proposers never competed for a slot")
	}
}

// proposeAt proposes cmd on node n, retrying on *NotLeaderError. Any other error fails the test.
func proposeAt(t *testing.T, n *engine.Node, cmd string) (result string) {
	t.Helper()
	testcluster.Eventually(t, "proposing "+cmd, func() bool {
		p, err := n.Group(1).Propose(context.Background(), []byte(cmd))
		var not *engine.NotLeaderError
		if err != nil && !errors.As(err, &not) {
			t.Errorf("%s: %v", cmd, err)
		}
		result = string(p)
		return err == nil || !errors.As(err, &not)
	})
	return result
}

func queryAt(t *testing.T, n *engine.Node, key string) (answer string) {
	t.Helper()
	testcluster.Eventually(t, "asking for "+key, func() bool {
		p, err := n.Group(1).Query(context.Background(), []byte(key))
		answer = string(p)
		return err == nil
	})
	return answer
}

// TestEqualBatches proposes identical batches on several nodes at once. Without a session, every acknowledged proposal
// must be executed, even if two of them compete for one slot. Within a session, the identical proposals are retries and
// must be executed only once.
func TestEqualBatches(t *testing.T) {
	testutil.Slow(t)
	for _, mode := range []paxos.Mode{paxos.ModeBasic, paxos.ModeFast} {
		t.Run(mode.String(), rig.Virtual(func(t *testing.T) { equalBatches(t, mode) }))
	}
}

func equalBatches(t *testing.T, mode paxos.Mode) {
	c := rig.NewCluster(t, 3, false, func(cfg *engine.Config) { cfg.Mode = mode })
	var mu sync.Mutex
	done, unknown := 0, 0
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(func() {
			for range 100 {
				_, err := n.Group(1).Propose(context.Background(), []byte("same"))
				var not *engine.NotLeaderError
				mu.Lock()
				switch {
				case err == nil:
					done++
				case errors.Is(err, engine.ErrUnknown):
					unknown++
				case !errors.As(err, &not): // NotLeaderError is possible after a disk stall
					t.Error(err)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	st := c.Equal(1)
	if int(st.Commands) < done || int(st.Commands) > done+unknown {
		t.Errorf("%d were told done, %d unknown; %d were executed", done, unknown, st.Commands)
	}
	var session wire.SessionID
	testcluster.Eventually(t, "a session", func() bool {
		o := rig.ProposeBlock(t, c.Nodes[1].Group(1), 0, 4711, 0)
		session = o.Session
		return o.Status == wire.StatusOK
	})
	for seq := wire.Seq(1); seq <= 50; seq++ {
		var outcomes [3]rig.Outcome
		for i := range outcomes {
			wg.Go(func() {
				testcluster.Eventually(t, "an answer", func() bool {
					outcomes[i] = rig.ProposeBlock(t, c.Nodes[wire.NodeID(i+1)].Group(1), session, seq, seq, "x")
					return outcomes[i].Status != wire.StatusUnknown && outcomes[i].Status != wire.StatusNotLeader
				})
			})
		}
		wg.Wait()
		want := fmt.Sprintf("x:%d", seq)
		for i, o := range outcomes {
			// The block must succeed on every node. A node rejects a duplicate only after the client has sent a later
			// block, and this test waits for all three answers first.
			if o.Status != wire.StatusOK || o.Texts[0] != want || o.Slot != outcomes[0].Slot {
				t.Fatalf("seq %d at node %d: %v, at node 1: %v", seq, i+1, o, outcomes[0])
			}
		}
	}
}

// TestProposerDies checks that the other nodes complete the slots that a stopped proposer left open, and that the
// proposer catches up after a restart.
func TestProposerDies(t *testing.T) {
	testutil.Slow(t)
	for _, mode := range []paxos.Mode{paxos.ModeBasic, paxos.ModeFast} {
		t.Run(mode.String(), rig.Virtual(func(t *testing.T) { proposerDies(t, mode) }))
	}
}

func proposerDies(t *testing.T, mode paxos.Mode) {
	c := rig.NewCluster(t, 3, false, func(cfg *engine.Config) { cfg.Mode = mode })
	for round := range 3 {
		id := wire.NodeID(round%3 + 1)
		g := c.Nodes[id].Group(1)
		for i := range 20 {
			if err := g.ProposeBlock(fake.EncodeBlock(0, 0, 0, fmt.Sprint("doomed ", round, ".", i)),
				engine.CompletionFunc(func(*engine.Result) {})); err != nil {
				t.Fatal(err)
			}
		}
		c.Stop(id)
		for other, n := range c.Nodes {
			if mode == paxos.ModeBasic {
				cmd := fmt.Sprint("alive ", round, ".", other)
				if got := proposeAt(t, n, cmd); got != cmd+":1" {
					t.Errorf("%s: %q", cmd, got)
				}
				continue
			}
			tries := 0 // the stopped node may have been the coordinator, so ErrUnknown is possible
			testcluster.Eventually(t, "a proposal that is done", func() bool {
				tries++
				cmd := fmt.Sprint("alive ", round, ".", other, ".", tries)
				got, err := n.Group(1).Propose(context.Background(), []byte(cmd))
				if err == nil && string(got) != cmd+":1" {
					t.Errorf("%s: %q", cmd, got)
				}
				return err == nil
			})
		}
		c.Start(id)
		c.Equal(1)
	}
}

// TestFastRounds checks fast mode with colliding proposers. Every acknowledged command must be executed exactly once,
// replicas must agree, a read on any node must see every acknowledged write, and the counters must show the collisions.
func TestFastRounds(t *testing.T) { synctest.Test(t, testFastRounds) }

func testFastRounds(t *testing.T) {
	c := rig.NewCluster(t, 3, false, func(cfg *engine.Config) { cfg.Mode = paxos.ModeFast })
	const each = 60
	var mu sync.Mutex
	done, unknown := 0, 0
	var wg sync.WaitGroup
	for id, n := range c.Nodes {
		for k := range 4 {
			wg.Go(func() {
				for i := 0; i < each/4; {
					cmd := fmt.Sprint(id, ".", k, ".", i)
					result, err := n.Group(1).Propose(context.Background(), []byte(cmd))
					var not *engine.NotLeaderError
					switch {
					case errors.As(err, &not):
						time.Sleep(time.Millisecond) // not executed, probably because of a disk stall, so retry
						continue
					case errors.Is(err, engine.ErrUnknown):
						mu.Lock()
						unknown++
						mu.Unlock()
					case err != nil:
						t.Errorf("%s: %v", cmd, err)
						return
					default:
						mu.Lock()
						done++
						mu.Unlock()
						if string(result) != cmd+":1" {
							t.Errorf("%s: %q", cmd, result)
						}
						for _, other := range c.Nodes { // read on every node, not only the proposer
							if p := queryAt(t, other, cmd); p != "1" {
								t.Errorf("%s is there %q times", cmd, p)
							}
						}
					}
					i++
				}
			})
		}
	}
	wg.Wait()
	st := c.Equal(1)
	if int(st.Commands) < done || int(st.Commands) > done+unknown || done == 0 || st.Mode != "fast" {
		t.Errorf("%d commands executed in mode %s, %d were told done, %d unknown", st.Commands, st.Mode, done, unknown)
	}
	var sum engine.Instances
	for _, n := range c.Nodes {
		sum = sum.Plus(*n.Group(1).Metrics().Instances)
	}
	t.Logf("%d done, %d unknown, %+v", done, unknown, sum)
	if sum.Fast == 0 || sum.Collisions == 0 || sum.Recovered == 0 || sum.Displaced == 0 || sum.Won < sum.Fast {
		t.Error("want both fast-path successes and collisions with 12 clients on three nodes")
	}
}

// TestModeIsKept checks that a data directory is rejected in a different mode, which would misinterpret its votes.
func TestModeIsKept(t *testing.T) { synctest.Test(t, testModeIsKept) }

func testModeIsKept(t *testing.T) {
	mode := paxos.ModeBasic
	c := rig.NewCluster(t, 1, false, func(cfg *engine.Config) { cfg.Mode = mode })
	c.Stop(1)
	mode = paxos.ModeMulti
	_, err := c.Open(1, false, nil)
	var identity *wal.IdentityError
	if !errors.As(err, &identity) || !strings.Contains(err.Error(), `protocol "basic", not by "multi"`) {
		t.Errorf("started in another mode: %v", err)
	}
	mode = paxos.ModeBasic
	c.Start(1)
}
