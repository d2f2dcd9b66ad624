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

// TestInvitationBindsUUID lets a node of another cluster shake hands under the leader's ID, just before the leader's
// invitation arrives. The joining node must not take that cluster's UUID, and must still get to join.
func TestInvitationBindsUUID(t *testing.T) {
	w := newTestNet(t)
	leader := w.start("leader", 1, nil, from(NoOrigin))
	leader.Voted()
	if err := leader.Learned(currentUUID, true); err != nil {
		t.Fatal(err)
	}
	sent := &inviter{Cluster: leader.sees(1)}
	leader.c.Cluster = sent
	p := w.start("new", 4, nil, func(c *Config) {
		joins(c)
		from(NoOrigin)(c)
	})
	p.sees(2)
	w.call(leader, p)
	foreign := leader.IdentityFor(4, transport.Standing{})
	foreign.Founding = firstUUID
	foreign.Life++
	p.Check(1, foreign)
	if p.Invited(1, sent.number, 9) || p.Own().Founding != 0 {
		t.Fatalf("the node is invited, with UUID %x", p.Own().Founding)
	}
	p.Review(func(wire.NodeID) (transport.Standing, error) { return transport.Standing{}, errors.New("no address") },
		func(wire.NodeID) { w.call(leader, p) })
	if !p.Invited(1, sent.number, 9) || p.Own().Founding != currentUUID {
		t.Errorf("the next invitation is refused, or gives UUID %x", p.Own().Founding)
	}
}
