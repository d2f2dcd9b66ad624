package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/forward"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// EnsureMembers makes a membership change, unless it is in effect already, and returns the resulting membership. It
// works on any member or read replica, and waits through elections and earlier changes until ctx ends. After any error
// it is safe to call it again, on any node. [Group.ChangeMembers] describes the changes and how to prepare a node for
// them. On a node that does not lead, Members may not show the change yet when EnsureMembers returns.
//
// ErrUnknown means that the change may be done or may still happen. Every other error means that nothing has changed:
// a *MembersError, ctx.Err(), ErrClosed or ErrRemoved.
func (g *Group) EnsureMembers(ctx context.Context, ch paxos.Change) (Membership, error) {
	if parsed, err := adminapi.ParseChange(adminapi.FormatChange(ch)); err != nil || parsed != ch ||
		len(ch.Add.Addr+ch.Move.Addr) > wire.AddrBytesMax {
		return Membership{}, &MembersError{Reason: fmt.Sprintf("a change must add, remove, promote or move exactly one "+
			"node, and an address must have no spaces and at most %d bytes", wire.AddrBytesMax)}
	}
	r, err := adminapi.EnsureMembers(ctx, ch, g.leaderListing)
	switch {
	case err == nil:
		return Membership(r.Newest()), nil
	case errors.Is(err, ErrRemoved) && ch.Remove == g.node.c.Node: // the leader no longer answers this node
		list := g.Members()
		return list[len(list)-1], nil
	case ctx.Err() != nil && !errors.Is(err, ErrMembers):
		err = fmt.Errorf("%w: %v", ctx.Err(), err)
	}
	// A duplicate of a forwarded request may start the change again.
	if r.Unknown || r.MemberList != nil && r.Node != g.node.c.Node && g.node.duplicates() {
		if errors.Is(err, ErrMembers) { // which would promise that the change never takes effect
			err = errors.New(err.Error())
		}
		err = fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	return Membership{}, err
}

// leaderListing implements adminapi.FindMember.
func (g *Group) leaderListing(ctx context.Context) (*adminapi.MemberList, error) {
	n, leader := g.node, g.loop.Leader()
	send := func(f *wire.Buffer) bool { return n.relay.Send(leader, f) }
	switch err := g.reachable(); {
	case err != nil:
		return nil, err
	case leader == 0:
		return nil, forward.ErrNoLeader
	case leader == n.c.Node:
		send = func(f *wire.Buffer) bool {
			n.server.Open(trustedConn(func(reply *wire.Buffer) bool {
				defer reply.Release()
				return n.relay.Answer(reply.Bytes()) == nil
			})).Frame(f)
			return true
		}
	}
	return adminapi.ListMembers(ctx, leader, func(ctx context.Context, op string) ([]byte, error) {
		return n.relay.Ask(ctx, g.id, op, send)
	})
}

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
