package leaders

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// hanging wraps a state machine, and calls hang before each command or query so that the test can block it.
type hanging struct {
	engine.StateMachine
	hang func()
}

func (m hanging) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	m.hang()
	m.StateMachine.Apply(s, b, out)
}

func (m hanging) Query(dst, req []byte) ([]byte, error) {
	m.hang()
	return m.StateMachine.Query(dst, req)
}

// hangingStore is a store that calls hang before each commit.
type hangingStore struct {
	engine.DiskStateMachine
	hang func()
}

func (m hangingStore) Commit(mark string) (string, error) {
	m.hang()
	return m.DiskStateMachine.Commit(mark)
}

// TestHungLeaderStepsDown makes the leader's state machine hang, in a command, a query or a commit. In the last two
// cases, no unapplied slots pile up to reveal the hang. Another node must take over even if the group was quiescent,
// and the hung node must report that it is not ready.
func TestHungLeaderStepsDown(t *testing.T) {
	testutil.Slow(t)
	for _, groups := range []int{1, 6} {
		for _, call := range []string{"Apply", "Query", "Commit"} {
			t.Run(fmt.Sprint(call, groups), rig.Virtual(func(t *testing.T) {
				var victim atomic.Uint32
				release, id := make(chan struct{}), wire.GroupID(groups)
				c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
					c.Groups, c.ElectionTicks = groups, 10
					c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
						hang := func() {
							if g == id && victim.Load() == uint32(c.Node) {
								<-release
							}
						}
						if call == "Commit" {
							return hangingStore{rig.NewDiskTally(g), hang}
						}
						return hanging{fake.NewTally(g), hang}
					}
				})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				defer close(release)
				hung := c.LeaderOf(id)
				victim.Store(uint32(rig.ID(hung)))
				if call == "Query" {
					go hung.Group(id).QueryStale(ctx, []byte("x"))
				} else if call == "Commit" {
					if _, err := hung.Group(id).Do(ctx, []byte("x")); err != nil {
						t.Fatal(err)
					}
					go hung.Group(id).Barrier(ctx)
				} else {
					testcluster.Eventually(t, "a command is chosen", func() bool {
						for _, n := range c.Nodes { // another node may lead by now
							go n.Group(id).Propose(ctx, []byte("x"))
						}
						return rig.Stages(hung.Group(id)).Applier.BusyWith() == "StateMachine.Apply"
					})
				}
				testcluster.Eventually(t, "the hang is noticed", func() bool {
					return hung.Ready() != nil && rig.Stages(hung.Group(id)).Loop.Status().Hung
				})
				if err := hung.Ready(); !strings.Contains(fmt.Sprint(err), "StateMachine."+call) {
					t.Errorf("the node does not name the call: %v", err)
				}
				testcluster.Eventually(t, "another node executes a command", func() bool {
					for _, n := range c.Followers(hung) {
						if _, err := n.Group(id).Propose(ctx, []byte("y")); err == nil {
							return true
						}
					}
					return false
				})
				victim.Store(0)
			}))
		}
	}
}
