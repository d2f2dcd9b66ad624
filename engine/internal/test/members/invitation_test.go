package members

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// ensure makes a change in one group through the node via, which must stay a member. The leader would not do, because it
// may be a node that an earlier change has just removed.
func ensure(c *rig.Cluster, via wire.NodeID, g wire.GroupID, ch paxos.Change) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := c.Nodes[via].Group(g).EnsureMembers(ctx, ch)
	c.Must(err)
}

// withoutFullMember starts three nodes with three groups. Node 1 leads group 1 and leaves group 2, and the other nodes leave
// group 3.
func withoutFullMember(t *testing.T, tcp bool, config func(*engine.Config)) *rig.Cluster {
	c := rig.NewCluster(t, 3, tcp, func(cfg *engine.Config) {
		cfg.Groups = 3
		cfg.Prefer = 1
		config(cfg)
	})
	c.Propose("a")
	if tcp {
		c.AwaitUUID()
	}
	for _, n := range c.Nodes { // a leader refuses a removal unless the remaining nodes answer in that group
		testcluster.Eventually(t, "a ready node", func() bool { return n.Ready() == nil })
	}
	ensure(c, 2, 2, paxos.Change{Remove: 1})
	ensure(c, 1, 3, paxos.Change{Remove: 2})
	ensure(c, 1, 3, paxos.Change{Remove: 3})
	testcluster.Eventually(t, "node 1 as the leader", func() bool { return rig.ID(c.Leader()) == 1 })
	return c
}

// TestVoterOfAnotherGroupIsNotInvited makes a node a voter of a group in which the inviting leader has no part. If the node
// were emptied and invited, it would vote there without its earlier votes.
func TestVoterOfAnotherGroupIsNotInvited(t *testing.T) {
	synctest.Test(t, testVoterOfAnotherGroupIsNotInvited)
}

func testVoterOfAnotherGroupIsNotInvited(t *testing.T) {
	var sent atomic.Int32
	c := withoutFullMember(t, false, func(cfg *engine.Config) {
		cfg.Members = maps.Clone(cfg.Members)
		cfg.Members[cfg.Node] = fmt.Sprint("node-", cfg.Node)
		cfg.Join = cfg.Node == 4
		cfg.Transport = invitationCounter{cfg.Transport, &sent}
	})
	invitations := func() int32 {
		time.Sleep(10 * time.Second)
		rig.Parts(c.Nodes[1]).Admission.Invite(4, invitedDirectory)
		time.Sleep(time.Second)
		return sent.Swap(0)
	}
	_, err := c.Open(4, true, nil)
	c.Must(err)
	joiner := wire.Member{Node: 4, Addr: "node-4"}
	ensure(c, 1, 1, paxos.Change{Add: joiner, ReadReplica: true})
	if got := invitations(); got != 1 {
		t.Errorf("%d invitations for a node that votes in no group, want 1", got)
	}
	for _, id := range []wire.NodeID{2, 3} { // only a leader outside group 1 gives a vote that the node lacks there
		ensure(c, 1, 1, paxos.Change{Remove: id})
		testcluster.Eventually(t, "the node learns of its removal", func() bool { return c.Nodes[id].Group(1).Status().Removed })
	}
	ensure(c, 2, 2, paxos.Change{Add: joiner})
	if got := invitations(); got != 0 {
		t.Errorf("%d invitations for a voter of group 2, want none", got)
	}
}

// TestAdditionWithoutFullMember adds a voter over TCP although no node can confirm all groups by itself.
func TestAdditionWithoutFullMember(t *testing.T) {
	c := withoutFullMember(t, true, func(*engine.Config) {})
	c.Must(c.Add(4))
}
