package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// quiescentCluster is a simulated cluster for testing idle groups. It has as many groups as nodes, and node i leads
// group i. Time advances only when the test calls the run method.
type quiescentCluster struct {
	t       *testing.T
	nodes   []*driver // indexed by node ID - 1
	now     int64
	sent    map[wire.Kind]int // if not nil, counts the frames of group counted; only node cut's, if it is set
	counted wire.GroupID
	timers  int         // number of iterations that ran only because of a deadline
	cut     wire.NodeID // this node is cut off from all others
}

// directLink is a transport that delivers frames synchronously.
type directLink struct {
	silent
	c    *quiescentCluster
	from wire.NodeID
}

func (l directLink) Send(to wire.NodeID, f *wire.Buffer) bool {
	if h, _ := wire.ParseHeader(f.Bytes()); l.c.sent != nil && h.Group == l.c.counted &&
		(l.c.cut == 0 || l.c.cut == l.from) {
		l.c.sent[h.Kind]++
	}
	if int(to) > len(l.c.nodes) || to == l.c.cut || l.from == l.c.cut {
		return l.silent.Send(to, f)
	}
	l.c.nodes[to-1].n.receive(l.from, f)
	return true
}

// newQuiescentCluster returns a four-node cluster in which node 2 leads group 2 and its followers are quiescent.
func newQuiescentCluster(t *testing.T, logBytesMax int64) *quiescentCluster {
	c := newSteppedCluster(t, 4, 4, logBytesMax)
	if c.leader() != 2 || !c.replica(1).Rests() {
		t.Fatalf("node %d leads, node 1 is quiescent: %v", c.leader(), c.replica(1).Rests())
	}
	return c
}

// newSteppedCluster returns a cluster that has run long enough to elect its leaders.
func newSteppedCluster(t *testing.T, nodes, groups int, logBytesMax int64) *quiescentCluster {
	c := &quiescentCluster{t: t}
	clock := func() int64 { return c.now }
	members := map[wire.NodeID]string{}
	for id := range wire.NodeID(nodes) {
		members[id+1] = fmt.Sprint("node-", id+1)
	}
	for id := wire.NodeID(1); int(id) <= len(members); id++ {
		d, err := newDriver(Config{
			Node: id, Cluster: 77, Members: members, Groups: groups, Dir: t.TempDir(), Bootstrap: true,
			NewStateMachine: fake.NewTally,
			Transport:       directLink{c: c, from: id}, FS: memfs.New(), SegmentBytes: 1 << 20,
		}, Limits{}, inspect.DriverConfig{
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
	return c
}

// replica returns a node's replica of group 2.
func (c *quiescentCluster) replica(id wire.NodeID) *groupDriver { return c.nodes[id-1].groups[1] }

// leader returns the node that leads group 2, or 0 if there is none.
func (c *quiescentCluster) leader() wire.NodeID {
	for _, d := range c.nodes {
		if id := d.n.c.Node; c.replica(id).Status().Role == paxos.Leader {
			return id
		}
	}
	return 0
}

// run advances time by the given number of ticks. After each tick, the nodes do all pending work except writing
// snapshots.
func (c *quiescentCluster) run(ticks int) {
	for range ticks {
		c.now += int64(10 * time.Millisecond)
		for tick, busy := true, true; busy; tick = false {
			busy = tick
			for _, d := range c.nodes {
				if tick {
					d.Watch()
				}
				for _, g := range d.groups {
					if g.TurnDue() {
						busy = true
						g.Turn(false)
					}
					if tick && g.TickDue() {
						c.timers++
						g.Turn(true)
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
func (c *quiescentCluster) remove(id wire.NodeID) {
	outcome := ErrUnknown
	if err := c.replica(2).ChangeMembers(paxos.Change{Remove: id}, func(err error) { outcome = err }); err != nil {
		c.t.Fatal(err)
	}
	if c.run(100); outcome != nil {
		c.t.Fatal(outcome)
	}
}

// deliver gives a message of group 2 to a node.
func (c *quiescentCluster) deliver(to wire.NodeID, m wire.Message) {
	m.Group = 2
	c.nodes[to-1].n.receive(m.From, m.Encode(77))
}

// trim trims all applied slots from a node's log, as a snapshot would.
func (c *quiescentCluster) trim(id wire.NodeID) {
	r := c.replica(id)
	r.g.loop.Trim(r.Digest().Applied)
}

// TestQuiescentFollowersReplaceLeaderOnLiveNode checks that quiescent followers elect a new leader when the old one
// steps down but its node stays up. The failure detector cannot notice this case, because it watches only nodes.
func TestQuiescentFollowersReplaceLeaderOnLiveNode(t *testing.T) {
	for name, end := range map[string]func(*quiescentCluster){
		"removed": func(c *quiescentCluster) { c.remove(2) },
		"suspect": func(c *quiescentCluster) {
			c.remove(4) // after a membership change, node 2 cannot recover its votes and lead again
			c.replica(2).g.loop.VotesLost("a test says so")
		},
		"in a dispute": func(c *quiescentCluster) {
			for _, id := range []wire.NodeID{1, 3, 4} {
				// Without its log, this node cannot compare checksums, so node 2's divergence stays unresolved.
				c.trim(id)
			}
			c.run(1)
			c.deliver(2, wire.Message{Kind: wire.KindSum, From: 4, Slot: 1, Round: 0xbad})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newQuiescentCluster(t, 0)
			end(c)
			c.run(300)
			if id := c.leader(); id == 0 || id == 2 {
				t.Errorf("node %d leads; node 1: %+v", id, c.replica(1).Status())
			}
		})
	}
}

// TestQuiescentFollowerAsksMajorityAboutChecksums checks that an idle follower keeps voting after one wrong log
// checksum from the leader. Once the cluster UUID is confirmed, a follower must ask a majority before it concludes that
// its own log is wrong. The test fails if an idle follower does not notice that the UUID was confirmed.
func TestQuiescentFollowerAsksMajorityAboutChecksums(t *testing.T) {
	c := newQuiescentCluster(t, 0)
	closing := wire.Directive{Kind: wire.DirectiveUUID, Value: wire.FoundingMin, Arg: uint8(wire.FoundingClosed)}
	if s := c.replica(2).g.loop.ProposeDirective(closing, 0, CompletionFunc(func(*Result) {})); s != wire.StatusOK {
		t.Fatal(s)
	}
	c.run(20)
	st := c.replica(2).Status()
	c.deliver(1, wire.Message{Kind: wire.KindHeartbeat, From: 2, Ballot: st.Ballot, Chosen: st.Chosen, Chain: 0xbad})
	c.run(20)
	if why := c.replica(1).Status().Suspect; why != "" {
		t.Errorf("the follower does not vote: %s", why)
	}
}

// TestQuiescentReplicaReportsFullLog checks that an idle replica's status shows a full log, and clears it again after a
// trim.
func TestQuiescentReplicaReportsFullLog(t *testing.T) {
	const room = 4 << 10
	c := newQuiescentCluster(t, room)
	if err := c.replica(2).g.Go(make([]byte, 2*room), new(request.Calls).New()); err != nil {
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

// TestQuiescentLeaderTransfersToPreferred checks that an idle leader still transfers leadership back to the preferred
// node, although it gets no ticks while it waits. The test repeats this four times. If idle time did not count as
// elapsed time, the wait would grow in each round.
func TestQuiescentLeaderTransfersToPreferred(t *testing.T) {
	testutil.Slow(t)
	c := newQuiescentCluster(t, 0)
	for round := range 4 {
		c.replica(2).g.loop.Transfer(3, func(err error) {
			if err != nil {
				t.Error(err)
			}
		})
		if c.run(800); c.leader() == 0 || c.leader() == 2 || !c.replica(c.leader()).Rests() {
			t.Fatalf("round %d: node %d leads; want a quiescent leader other than node 2", round, c.leader())
		}
		if c.run(1200); c.leader() != 2 {
			t.Fatalf("round %d: node %d leads instead of the preferred leader", round, c.leader())
		}
		c.run(3000)
	}
}

// TestQuiescentFollowersReplacePreferredSoon checks that followers that have been idle since startup elect a new leader
// promptly when the preferred leader fails. A node delays elections just after it starts, to let the preferred leader
// win. That delay must run out even while the group is idle.
func TestQuiescentFollowersReplacePreferredSoon(t *testing.T) {
	c := newQuiescentCluster(t, 0)
	c.cut = 2
	c.run(60) // the longest election timeout
	if leader := c.replica(1).Status().Leader; leader == 0 || leader == 2 {
		t.Fatalf("node 1 follows node %d", leader)
	}
}
