package leaders

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// TestTransfer checks that leadership moves to the requested node under load, and that no in-flight command fails with
// ErrUnknown.
func TestTransfer(t *testing.T) { synctest.Test(t, testTransfer) }

// The test needs virtual time. If a busy machine delays the successor, another node can lead briefly, and be deposed.
func testTransfer(t *testing.T) {
	c := rig.NewCluster(t, 3, false, nil)
	c.Net.SetFault(transport.Fault{DelayMin: 100 * time.Microsecond, DelayMax: 100 * time.Microsecond})
	c.Propose("first")
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var load sync.WaitGroup
	stop := make(chan struct{})
	done := [4]int{}
	for w := range done {
		load.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(10 * time.Microsecond):
				}
				for _, n := range c.Nodes {
					_, err := n.Group(1).Propose(ctx, []byte("x"))
					if errors.Is(err, engine.ErrUnknown) {
						t.Errorf("an in-flight command has an unknown outcome: %v", err)
					} else if err == nil {
						done[w]++
					}
				}
			}
		})
	}
	for _, to := range []wire.NodeID{2, 3, 1, 3} {
		for { // retry, because a new leader may not be ready to transfer yet
			err := c.Leader().Group(1).Transfer(ctx, to)
			if err == nil {
				break
			}
			if !errors.Is(err, engine.ErrTransfer) && !errors.Is(err, engine.ErrNotLeader) {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Millisecond)
		}
		if l := c.Leader(); rig.ID(l) != to {
			t.Errorf("node %d leads, not node %d", rig.ID(l), to)
		}
	}
	close(stop)
	load.Wait()
	if done[0] == 0 {
		t.Error("there was no load")
	}
	l := c.Leader().Group(1)
	if err := l.Transfer(ctx, 9); !errors.Is(err, engine.ErrTransfer) {
		t.Errorf("to a node that is no member: %v", err)
	}
	if err := c.Followers(c.Leader())[0].Group(1).Transfer(ctx, 1); !errors.Is(err, engine.ErrNotLeader) {
		t.Errorf("asked of a follower: %v", err)
	}
}

// TestTransferGivenUp checks that Transfer does not hang when the leader abandons the transfer because it cannot finish
// its in-flight commands.
func TestTransferGivenUp(t *testing.T) { synctest.Test(t, testTransferGivenUp) }

func testTransferGivenUp(t *testing.T) {
	c := rig.NewCluster(t, 3, false, nil)
	c.Propose("first")
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for range 5 {
		leader := c.Leader()
		to := rig.ID(c.Followers(leader)[0])
		c.Net.Isolate(rig.ID(leader), true)
		var under sync.WaitGroup
		under.Go(func() { _, _ = leader.Group(1).Propose(ctx, []byte("under way")) })
		testcluster.Eventually(t, "a command is in flight", func() bool { return leader.Group(1).Status().InFlight > 0 })
		time.AfterFunc(60*time.Millisecond, c.Net.Heal)
		if err := leader.Group(1).Transfer(ctx, to); err != nil && !errors.Is(err, engine.ErrTransfer) &&
			!errors.Is(err, engine.ErrNotLeader) {
			t.Fatal(err)
		}
		under.Wait()
	}
}
