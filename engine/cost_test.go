package engine

import (
	"maps"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// These tests count messages, wakeups and goroutines exactly. No other test would notice extra ones, because the cluster
// would only be slower.

// count runs fn and returns the numbers of frames that it causes in a group, by kind.
func (c *quiescentCluster) count(g wire.GroupID, fn func()) map[wire.Kind]int {
	c.sent, c.counted, c.timers = map[wire.Kind]int{}, g, 0
	fn()
	return c.sent
}

// write submits a command to the leader of a group.
func (c *quiescentCluster) write(g wire.GroupID) {
	leader := c.nodes[c.nodes[0].n.Group(g).loop.Leader()-1].n.Group(g)
	if err := leader.Go(nil, fake.CommandDone(func(r *CommandResult) {
		if r.Err != nil && !leader.node.down() {
			c.t.Error(r.Err)
		}
	})); err != nil {
		c.t.Fatal(err)
	}
}

func frames(accepts, heartbeats int) map[wire.Kind]int {
	m := map[wire.Kind]int{wire.KindAccept: accepts, wire.KindAccepted: accepts, wire.KindHeartbeat: heartbeats,
		wire.KindHeartbeatAck: heartbeats}
	maps.DeleteFunc(m, func(_ wire.Kind, n int) bool { return n == 0 })
	return m
}

// TestMessagesPerWrite checks the frames that three nodes exchange for a write.
func TestMessagesPerWrite(t *testing.T) {
	c := newSteppedCluster(t, 3, 6, 0)
	g := wire.GroupID(2) // node 2 leads groups 2 and 5, and keeps one of them active as its liveness signal
	if !c.replica(2).Rests() {
		g = 5
	}
	withOwnVotes := func(accepts, heartbeats int) map[wire.Kind]int { // the leader's latest vote follows each heartbeat
		want := frames(accepts, heartbeats)
		want[wire.KindAccepted] += heartbeats
		return want
	}
	// One heartbeat announces that the slot is chosen, and the group quiesces again.
	if got := c.count(g, func() { c.write(g); c.run(100) }); !maps.Equal(got, withOwnVotes(2, 2)) {
		t.Errorf("one write to a quiescent group: %v", got)
	}
	// Accepts replace all heartbeats except three per election timeout.
	busy := func() {
		for range 100 {
			c.write(g)
			c.run(1)
		}
	}
	busy()
	if got := c.count(g, busy); !maps.Equal(got, withOwnVotes(200, 20)) {
		t.Errorf("a write in each of 100 ticks: %v", got)
	}
}

// TestIdleWakeups checks that the leader of an idle cluster wakes up only to send 25 heartbeats a second, and that no
// deadline of a follower passes. Once a second, each of the four directions in use also measures its round trip.
// Each node reports its speed to both peers five times a second.
func TestIdleWakeups(t *testing.T) {
	c := newSteppedCluster(t, 3, 1, 0)
	want := frames(0, 50)
	want[wire.KindPiece], want[wire.KindReceipt] = 4, 4
	want[wire.KindSpeed] = 30
	if got := c.count(1, func() { c.run(100) }); !maps.Equal(got, want) || c.timers != 25 {
		t.Errorf("in 100 ticks: %d wakeups by a deadline, frames %v", c.timers, got)
	}
}

// TestBusyGroupsKeepOneSlotInFlight checks that small batches wait for their group's previous slot while the groups wait
// for the CPU, unless a slot takes much longer than that.
func TestBusyGroupsKeepOneSlotInFlight(t *testing.T) {
	const groups, cpuWait = 16, 50 * time.Microsecond
	c := newSteppedCluster(t, 1, groups, 0)
	d := c.nodes[0]
	turns := func() {
		c.now += int64(cpuWait)
		for _, g := range d.groups {
			g.Turn(false)
			g.applyAll()
		}
	}
	writes := func() {
		for _, g := range d.groups {
			c.write(g.g.ID())
		}
		turns()
	}
	for latency, want := range map[time.Duration]int{100 * time.Microsecond: 1, 5 * time.Millisecond: 3} {
		for range 100 {
			writes()
			c.now += int64(latency)
			d.Write()
			d.Sync()
			turns()
		}
		for range 5 { // the disk does not run, so no slot is chosen
			writes()
			c.now += int64(latency)
		}
		for _, g := range d.groups {
			if n := g.Status().InFlight; n != want {
				t.Fatalf("latency %v: group %d has %d slots in flight, want %d", latency, g.g.ID(), n, want)
			}
		}
		c.run(2)
	}
}

// TestBlockedGroupsDelayNoOther blocks the state machines of all groups but one, which must keep working. It also checks
// that a group without work has no goroutine.
func TestBlockedGroupsDelayNoOther(t *testing.T) { synctest.Test(t, testBlockedGroupsDelayNoOther) }

func testBlockedGroupsDelayNoOther(t *testing.T) {
	const groups = 200
	before, release := runtime.NumGoroutine(), make(chan struct{})
	defer close(release)
	var blocked sync.WaitGroup
	c := newCluster(t, 1, false, func(c *Config) {
		c.Groups = groups
		c.NewStateMachine = func(id wire.GroupID) StateMachine {
			return Simple{Do: func([]byte) []byte {
				if id > 1 {
					blocked.Done()
					<-release
				}
				return nil
			}}
		}
	})
	n := c.Nodes[1]
	testcluster.Eventually(t, "the node is ready", func() bool { return n.Ready() == nil })
	testcluster.Eventually(t, "idle groups have no goroutines", func() bool { return runtime.NumGoroutine()-before < groups/2 })
	for _, g := range n.groups[1:] {
		blocked.Add(1)
		if err := g.Go(nil, fake.CommandDone(func(*CommandResult) {})); err != nil {
			t.Fatal(err)
		}
	}
	blocked.Wait()
	if _, err := n.Group(1).Propose(t.Context(), nil); err != nil {
		t.Error(err)
	}
}

// TestBusyLeaderKeepsItsTimeouts cuts off a node whose groups are all busy. Its heartbeats must become rare, but it must
// step down as soon as any other leader would.
func TestBusyLeaderKeepsItsTimeouts(t *testing.T) {
	const groups = 120
	c := newSteppedCluster(t, 3, groups, 0)
	c.cut = 2
	var led []*groupDriver
	for _, g := range c.nodes[1].groups {
		if g.Rests() && g.Status().Role == paxos.Leader {
			led = append(led, g)
			_ = g.g.Go(nil, fake.CommandDone(func(*CommandResult) {}))
		}
	}
	last := led[len(led)-1]
	// In 29 ticks, there are two heartbeats to each peer instead of 14.
	if got := c.count(last.g.ID(), func() { c.run(29) }); got[wire.KindHeartbeat] != 4 {
		t.Errorf("frames before the timeout: %v", got)
	}
	if c.run(2); last.Status().Role == paxos.Leader {
		t.Error("the node still leads after an election timeout without replies")
	}
}
