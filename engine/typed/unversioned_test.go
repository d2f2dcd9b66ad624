package typed

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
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
			c.wipe(3)
			c.crash(2)
			check(t, c.openAll(scaledBank(2), 2))
			c.log.await(t, "differ from this node's")
			if saved {
				check(t, errOf(c.group(2).Snapshot(t.Context())))
			}
			c.lead(1)
			c.Net.Cut(1, 3, true)
			check(t, c.openAll(scaledBank(2), 3))
			time.Sleep(time.Second)
			c.Net.Heal()
			c.awaitOutvoted(2)
			c.expectSum(5, 3)
		}, 3)
	}
}

// A rollback must undo the damage of canaries that have matched their peers at first.
func TestRollbackOfOutvotedCanaries(t *testing.T) {
	withOldData(t, func(t *testing.T, c *cluster) {
		canaries := nodeIDs[:len(c.Members)/2]
		check(t, c.deploy(scaledBank(2), canaries...))
		time.Sleep(11 * time.Second) // the replicas compare their states
		check(t, errOf(addCall.Do(t.Context(), c.group(3), 1)))
		for _, id := range canaries {
			c.awaitOutvoted(id)
		}
		check(t, c.deploy(scaledBank(1), canaries...))
		c.expectSum(6, canaries...)
	}, 3, 5)
}

// A command that is not deterministic leaves three states. The advice of status must spread the chosen one, so that writes
// resume, and the next version can come into force.
func TestStatusRepairsThreeStates(t *testing.T) {
	testutil.Long(t)
	const chosen = 2
	var calls aligned.Int64
	app := New[account]()
	NewCommand(app, "add", func(s *account, env Env, n int) (int, error) { return addToSum(s, env, n*int(calls.Add(1))), nil })
	declareSum(app)
	c := newCluster(t, true, program{create: app.NewStateMachine})
	c.electionTicks = 200 // a busy machine must not move the leader
	check(t, c.deploy(c.next, nodeIDs...))
	c.lead(chosen)
	want, err := addCall.Do(t.Context(), c.group(chosen), 1)
	check(t, err)
	c.awaitStatus("paxbench transfer --to NODE")
	c.awaitStatus("IT ACCEPTS NO WRITES")

	fixed := scaledBank(2)
	c.wipe(1)
	check(t, c.deploy(fixed, 1))
	c.awaitOutvoted(3)
	check(t, os.RemoveAll(c.dirOf(3)))
	check(t, c.deploy(fixed, 3))
	c.awaitStatus("any one node may")
	c.expectSum(want, nodeIDs...)
	fixed.version = 1
	check(t, c.deploy(fixed, nodeIDs...))
	c.awaitVersion(1)
}

// A build that has retired a version differs from the recorded schema for good. Its state must be confirmed all the same.
func TestEditAfterRetirementIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterOf(t, 1, false, bank(1, 0, nil, addToSum))
		c.add(1, 1)
		check(t, c.restartAll(bank(1, 1, nil, addToSum)))
		c.add(4, 5)
		time.Sleep(8 * time.Second) // the state is confirmed
		c.crashAll()
		edited := bank(1, 1, nil, func(s *account, env Env, n int) int { return addToSum(s, env, 2*n) })
		expectError(t, c.restartAll(edited), "computes another state")
	})
}
