package engine

import (
	"context"
	"errors"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// AddVoter adds the node at addr as a voting member, or promotes it if it is a read replica, and returns the new
// membership. It waits for an earlier change to finish, and otherwise works and fails like [Group.ChangeMembers].
func (g *Group) AddVoter(ctx context.Context, id wire.NodeID, addr string) (Membership, error) {
	if g.loop.Members().Newest().HasReadReplica(id) {
		return g.reconfigure(ctx, paxos.Change{Promote: id})
	}
	return g.reconfigure(ctx, paxos.Change{Add: wire.Member{Node: id, Addr: addr}})
}

// AddReadReplica is like AddVoter, but adds a node that does not vote.
func (g *Group) AddReadReplica(ctx context.Context, id wire.NodeID, addr string) (Membership, error) {
	return g.reconfigure(ctx, paxos.Change{Add: wire.Member{Node: id, Addr: addr}, ReadReplica: true})
}

// RemoveMember is like AddVoter, but removes a voter or a read replica.
func (g *Group) RemoveMember(ctx context.Context, id wire.NodeID) (Membership, error) {
	return g.reconfigure(ctx, paxos.Change{Remove: id})
}

func (g *Group) reconfigure(ctx context.Context, ch paxos.Change) (Membership, error) {
	err := g.ChangeMembers(ctx, ch)
	for errors.Is(err, ErrBusy) {
		if err = g.pause(ctx); err == nil {
			err = g.ChangeMembers(ctx, ch)
		}
	}
	if err != nil {
		return Membership{}, err
	}
	list := g.Members()
	return list[len(list)-1], nil
}
