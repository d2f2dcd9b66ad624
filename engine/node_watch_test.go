package engine

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// restingCluster is driven nodes with a group for each, which that node leads. Its time moves only in run.
type restingCluster struct {
	t     *testing.T
	nodes []*Driver // by id-1
	now   int64
	cut   wire.NodeID // nothing reaches it, or comes from it
}

// restingLink is a node's transport. It delivers at once.
type restingLink struct {
	silent
	c    *restingCluster
	from wire.NodeID
}

func (l restingLink) Send(to wire.NodeID, f *wire.Buffer) bool {
	if int(to) > len(l.c.nodes) || to == l.c.cut || l.from == l.c.cut {
		return l.silent.Send(to, f)
	}
	l.c.nodes[to-1].n.receive(l.from, f)
	return true
}

// newRestingCluster returns four nodes when node 2 leads group 2, and its followers rest.
func newRestingCluster(t *testing.T, logBytesMax int64) *restingCluster {
	c := &restingCluster{t: t}
	clock := func() int64 { return c.now }
	members := map[wire.NodeID]string{1: "node-1", 2: "node-2", 3: "node-3", 4: "node-4"}
	for id := wire.NodeID(1); int(id) <= len(members); id++ {
		d, err := NewDriver(Config{
			Node: id, Cluster: 77, Members: members, Groups: len(members), Dir: t.TempDir(), Bootstrap: true, NewStateMachine: newTally,
			Transport: restingLink{c: c, from: id}, FS: vfs.NewMem(), SegmentBytes: 1 << 20,
		}, DriverConfig{
			Now: clock, Clock: clock, Salt: func() uint64 { return 1 }, Event: func(wire.GroupID, paxos.Event) {},
			Core:   func(pc *paxos.Config) { pc.Seed, pc.LogBytesMax = uint64(id), logBytesMax },
			Chosen: func(wire.GroupID, wire.Slot, wire.Ballot, wire.Batch) {},
		})
		if err != nil {
			t.Fatal(err)
		}
		c.nodes = append(c.nodes, d)
		t.Cleanup(func() {
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	c.run(300)
	if c.leader() != 2 || !c.replica(1).Rests() {
		t.Fatalf("node %d leads, node 1 rests: %v", c.leader(), c.replica(1).Rests())
	}
	return c
}

// replica returns a node's replica of group 2.
func (c *restingCluster) replica(id wire.NodeID) *GroupDriver { return c.nodes[id-1].Groups()[1] }

// leader returns the node that leads group 2; 0: none does.
func (c *restingCluster) leader() wire.NodeID {
	for _, d := range c.nodes {
		if id := d.n.c.Node; c.replica(id).Status().Role == paxos.Leader {
			return id
		}
	}
	return 0
}

// run lets ticks pass. After each one the nodes do all their work, except for writing snapshots.
func (c *restingCluster) run(ticks int) {
	for range ticks {
		c.now += int64(10 * time.Millisecond)
		for tick, busy := true, true; busy; tick = false {
			busy = tick
			for _, d := range c.nodes {
				if tick {
					d.Watch()
				}
				for _, g := range d.Groups() {
					if g.TurnDue() || tick && !g.Rests() {
						busy = true
						g.Turn(tick)
					}
					g.applyAll()
				}
				if d.WriteDue() {
					d.Write()
					d.Sync()
				}
				if err := d.Err(); err != nil {
					c.t.Fatal(err)
				}
			}
		}
	}
}

// remove removes a member of group 2.
func (c *restingCluster) remove(id wire.NodeID) {
	outcome := ErrUnknown
	if err := c.replica(2).ChangeMembers(paxos.Change{Remove: id}, func(err error) { outcome = err }); err != nil {
		c.t.Fatal(err)
	}
	if c.run(100); outcome != nil {
		c.t.Fatal(outcome)
	}
}

// deliver gives a message of group 2 to a node.
func (c *restingCluster) deliver(to wire.NodeID, m wire.Message) {
	m.Group = 2
	c.nodes[to-1].n.receive(m.From, m.Encode(77))
}

// trim has a node's log forget all that is applied, as a snapshot does.
func (c *restingCluster) trim(id wire.NodeID) {
	r := c.replica(id)
	r.g.mailbox.PutUrgent(event{kind: eventTrim, slot: r.Digest().Applied})
}

// What can go wrong: a replica stops leading while its node stays up. Its followers watch only the node, and rest for ever without a leader.
func TestRestingFollowersReplaceLeaderOnLiveNode(t *testing.T) {
	for name, end := range map[string]func(*restingCluster){
		"removed": func(c *restingCluster) { c.remove(2) },
		"suspect": func(c *restingCluster) {
			c.remove(4) // after a change of the members nobody is healed
			c.replica(2).g.mailbox.PutUrgent(event{kind: eventDoubt, why: "a test says so"})
		},
		"in a dispute": func(c *restingCluster) {
			for _, id := range []wire.NodeID{1, 3, 4} { // they cannot tell their sums any more
				c.trim(id)
			}
			c.run(1)
			c.deliver(2, wire.Message{Kind: wire.KindSum, From: 4, Slot: 1, Round: 0xbad})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRestingCluster(t, 0)
			end(c)
			c.run(300)
			if id := c.leader(); id == 0 || id == 2 {
				t.Errorf("node %d leads; node 1: %+v", id, c.replica(1).Status())
			}
		})
	}
}

// What can go wrong: a follower without ticks misses that the cluster is closed. Then one wrong sum of the leader stops it, although it
// agrees with a majority.
func TestRestingFollowerAsksMajorityAboutSums(t *testing.T) {
	c := newRestingCluster(t, 0)
	closing := wire.GetCopy(wire.AppendFounding(nil, wire.FoundingMin, wire.FoundingClosed))
	if err := c.replica(2).Group().ProposeBlock(closing, CompletionFunc(func(*Result) {})); err != nil {
		t.Fatal(err)
	}
	c.run(20)
	st := c.replica(2).Status()
	c.deliver(1, wire.Message{Kind: wire.KindHeartbeat, From: 2, Ballot: st.Ballot, Chosen: st.Chosen, Chain: 0xbad})
	c.run(20)
	if why := c.replica(1).Status().Suspect; why != "" {
		t.Errorf("the follower does not vote: %s", why)
	}
}

// What can go wrong: the status of a replica without ticks hides that its log is full, or still says so when there is room again.
func TestRestingReplicaReportsFullLog(t *testing.T) {
	const room = 4 << 10
	c := newRestingCluster(t, room)
	if err := c.replica(2).Group().Go(make([]byte, 2*room), &question{done: make(chan struct{})}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{1, 0} {
		c.run(20)
		for _, d := range c.nodes {
			if s := d.n.groupsStatus(); s.LogFull != want {
				t.Errorf("node %d reports %d full logs, want %d", s.Node, s.LogFull, want)
			}
			c.trim(d.n.c.Node)
		}
	}
}

// What can go wrong: a leader stays awake while it waits to hand over to the favourite, and thousands of them overload their node. Or it rests, and
// never hands over. Or it takes rests of hours for no time, and waits longer with each restart of the favourite.
func TestRestingLeaderHandsOverToFavourite(t *testing.T) {
	c := newRestingCluster(t, 0)
	for round := range 4 {
		c.replica(2).g.mailbox.PutUrgent(event{kind: eventTransfer, peer: 3, told: func(err error) {
			if err != nil {
				t.Error(err)
			}
		}})
		if c.run(800); c.leader() == 0 || c.leader() == 2 || !c.replica(c.leader()).Rests() {
			t.Fatalf("round %d: node %d leads; want another one than node 2, at rest", round, c.leader())
		}
		if c.run(1200); c.leader() != 2 {
			t.Fatalf("round %d: node %d leads, and not the favourite", round, c.leader())
		}
		c.run(3000)
	}
}

// What can go wrong: followers that rest from their start on still believe that they have just started. They leave the election to the favourite, which
// is the node that was lost.
func TestRestingFollowersReplaceFavouriteSoon(t *testing.T) {
	c := newRestingCluster(t, 0)
	c.cut = 2
	c.run(60) // the longest election timeout
	if leader := c.replica(1).Status().Leader; leader == 0 || leader == 2 {
		t.Fatalf("node 1 follows node %d", leader)
	}
}
