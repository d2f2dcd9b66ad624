package identity

import (
	"errors"
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// inviter is a Cluster that keeps the number of its last invitation.
type inviter struct {
	Cluster
	number uint64
}

func (c *inviter) Invite(_ wire.NodeID, number uint64) { c.number = number }

// invite connects node 1, which leads, to the joining node p, which does not know it. The invitation has yet to arrive.
func (w *testNet) invite() (leader, p *testNode, sent *inviter) {
	leader = w.start("leader", 1, nil, from(NoOrigin))
	leader.Voted()
	if err := leader.Learned(currentUUID, true); err != nil {
		w.t.Fatal(err)
	}
	sent = &inviter{Cluster: leader.sees(1)}
	leader.c.Cluster = sent
	p = w.start("new", 4, nil, func(c *Config) {
		joins(c)
		from(NoOrigin)(c)
	})
	p.sees(2)
	w.call(leader, p)
	return leader, p, sent
}

// ofAnotherCluster returns the identity of another cluster's node with the same ID as the sender of s.
func ofAnotherCluster(s transport.Standing) transport.Standing {
	s.Founding = firstUUID
	s.Directory++
	s.Life++
	return s
}

// TestInvitationBindsUUID lets a node of another cluster shake hands under the leader's ID, just before the leader's
// invitation arrives. The joining node must not take that cluster's UUID, and must still get to join.
func TestInvitationBindsUUID(t *testing.T) {
	w := newTestNet(t)
	leader, p, sent := w.invite()
	p.Check(1, ofAnotherCluster(leader.IdentityFor(4, transport.Standing{})))
	if p.Invited(1, sent.number, 9) || p.Own().Founding != 0 {
		t.Fatalf("the node is invited, with UUID %x", p.Own().Founding)
	}
	p.Review(func(wire.NodeID) (transport.Standing, error) { return transport.Standing{}, errors.New("no address") },
		func(wire.NodeID) { w.call(leader, p) })
	if !p.Invited(1, sent.number, 9) || p.Own().Founding != currentUUID {
		t.Errorf("the next invitation is refused, or gives UUID %x", p.Own().Founding)
	}
}

// TestInvitationFromAnotherCluster lets a joining node take another cluster's UUID while it is connected to the leader. If
// it accepted the leader's invitation then, it would become a voter that every other member refuses.
func TestInvitationFromAnotherCluster(t *testing.T) {
	leader, p, sent := newTestNet(t).invite()
	own := leader.IdentityFor(4, transport.Standing{})
	p.sees(1)
	p.Check(1, ofAnotherCluster(own))
	if p.Own().Founding != firstUUID {
		t.Fatalf("the node has UUID %x, so the test proves nothing", p.Own().Founding)
	}
	if p.Check(1, own) == nil {
		t.Fatal("the node admits a leader with another UUID")
	}
	if p.Invited(1, sent.number, 9) {
		t.Error("the node accepts an invitation from a leader with another UUID")
	}
}
