package typed

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// These tests edit a command without raising the version.

// scaledBank is a build that multiplies each amount.
func scaledBank(factor int) program {
	app := New[account]()
	NewCommand(app, "add", func(s *account, env Env, n int) (int, error) { return addToSum(s, env, factor*n), nil })
	declareSum(app)
	return program{create: app.NewStateMachine}
}

func declareSum(app *App[account]) *Query[int, int] {
	return NewQuery(app, "sum", func(s *account, _ Env, _ int) (int, error) { return s.Sum, nil })
}

var sumCall = declareSum(New[account]())

func (c *cluster) sum(id wire.NodeID) int {
	c.t.Helper()
	sum, err := sumCall.Read(c.t.Context(), c.group(id), 0)
	check(c.t, err)
	return sum
}

func (c *cluster) expectSum(want int, ids ...wire.NodeID) {
	c.t.Helper()
	for _, id := range ids {
		if got := c.sum(id); got != want {
			c.t.Fatalf("node %d has the sum %d, want %d", id, got, want)
		}
	}
}

// lead makes node id the leader.
func (c *cluster) lead(id wire.NodeID) {
	testcluster.Eventually(c.t, "the transfer succeeds", func() bool {
		leader := c.group(id).Status().Leader
		return leader != 0 && c.group(leader).Transfer(c.t.Context(), id) == nil
	})
}

// An empty node must not execute the old commands with the edited build.
func TestReplacedNodeKeepsThePast(t *testing.T) {
	withOldData(t, func(t *testing.T, c *cluster) {
		check(t, c.deploy(scaledBank(2), nodeIDs...))
		c.add(1, 7)
		for _, id := range nodeIDs {
			c.wipe(id)
			check(t, c.deploy(scaledBank(2), id))
			c.expectSum(7, id)
		}
	}, 3)
}

// An empty node must get the leader's state, even if a nearer follower has another snapshot, or only the log.
func TestEmptyNodeGetsLeadersState(t *testing.T) {
	for _, saved := range []bool{false, true} {
		withOldData(t, func(t *testing.T, c *cluster) {
			c.crash(2)
			check(t, c.deploy(scaledBank(2), 1, 2))
			if saved {
				check(t, errOf(c.group(2).Snapshot(t.Context())))
				check(t, c.deploy(scaledBank(2), 2))
			}
			c.expectSum(10, 2)
			c.lead(1)
			c.wipe(3)
			c.Net.Cut(1, 3, true)
			check(t, c.openAll(scaledBank(2), 3))
			time.Sleep(time.Second)
			c.Net.Heal()
			check(t, c.awaitAll())
			c.expectSum(5, 3)
		}, 3)
	}
}

// A rollback must undo the damage of canaries that have matched their peers at first.
func TestRollbackOfOutvotedCanaries(t *testing.T) {
	withOldData(t, func(t *testing.T, c *cluster) {
		canaries := nodeIDs[:len(c.Members)/2]
		check(t, c.deploy(scaledBank(2), canaries...))
		for _, n := range []int{0, 1} {
			check(t, errOf(addCall.Do(t.Context(), c.group(3), n)))
			time.Sleep(11 * time.Second) // the replicas compare their states
		}
		c.expectSum(7, canaries...)
		check(t, c.deploy(scaledBank(1), canaries...))
		c.expectSum(6, canaries...)
		c.log.await(t, "the state is not saved")
	}, 3, 5)
}

// An edit that is deployed under writes leaves three states. The advice of status must spread the chosen one while writes go
// on, so that the next version can come into force. The chosen node has neither the newest snapshot nor the replay's state.
func TestStatusRepairsThreeStates(t *testing.T) {
	testlong.Only(t)
	const chosen = 2
	fixed := scaledBank(2)
	c := newCluster(t, true, plainBank)
	c.electionTicks = 200 // a busy machine must not move the leader
	for _, id := range nodeIDs {
		check(t, errOf(addCall.Do(t.Context(), c.group(id), 1)))
		check(t, c.deploy(fixed, id))
	}
	want := c.sum(chosen)
	g := c.group(chosen)
	writing, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for ; writing.Err() == nil; want += 2 {
			if _, err := addCall.Do(t.Context(), g, 1); err != nil {
				t.Error(err)
				return
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
	empty := func(id wire.NodeID) {
		c.lead(chosen)
		c.wipe(id)
		check(t, c.deploy(fixed, id))
	}
	c.awaitStatus("paxbench transfer --to NODE")
	empty(1)
	c.awaitStatus("discard the state of node 3")
	empty(3)
	c.awaitStatus("any one node may")
	stop()
	writer.Wait()
	c.expectSum(want, nodeIDs...)
	fixed.version = 1
	check(t, c.deploy(fixed, nodeIDs...))
	c.awaitVersion(1)
}
