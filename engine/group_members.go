package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/paxbench/paxbench/engine/internal/membership"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// The Paxos core decides which members vote in which slots (see engine/paxos and docs/internals/protocol.md). The
// engine handles the rest of a membership change: it tracks the members' addresses, stores the membership in snapshots,
// and reports the outcome to the caller.

// Membership is one configuration of a group. Its members vote in slot From and all later slots, until the next
// configuration takes effect.
type Membership struct {
	Slot    wire.Slot              `json:"slot"` // slot in which it was chosen; 0 for the initial configuration
	From    wire.Slot              `json:"from"`
	Members map[wire.NodeID]string `json:"members"` // addresses by ID; empty if a joining node doesn't know them yet

	// ReadReplicas replicate the log and answer queries, but never vote or lead.
	ReadReplicas map[wire.NodeID]string `json:"read_replicas,omitempty"`
}

// Members returns the configuration in effect for the next slot, followed by the new configuration if a change has been
// chosen but is not yet in effect. This is the local replica's view and may be stale.
func (g *Group) Members() (list []Membership) {
	for _, c := range g.loop.Members().Configs {
		m := Membership{Slot: c.Slot, From: c.From, Members: make(map[wire.NodeID]string, len(c.Members))}
		for _, n := range c.Members {
			m.Members[n.Node] = cmp.Or(g.addr(n.Node), n.Addr)
		}
		for _, n := range c.ReadReplicas {
			if m.ReadReplicas == nil {
				m.ReadReplicas = map[wire.NodeID]string{}
			}
			m.ReadReplicas[n.Node] = cmp.Or(g.addr(n.Node), n.Addr)
		}
		list = append(list, m)
	}
	return list
}

// ChangeMembers adds, removes, promotes or moves a node. It must be called on the leader. It returns once the change is
// in effect and a quorum of the new configuration has every earlier slot. [Group.EnsureMembers] works on any node.
//
// To add a node, give it an empty data directory and an ID that no node has had before, and start it with Config.Join.
// Then call ChangeMembers with the address at which the other members can reach it. The leader sends it the log and
// makes it a voter once it has caught up. A node whose settings differ from the cluster's is refused. With
// Config.JoinVia, the node requests its addition by itself. Over TCP, a vote is refused unless the node and every running
// voter reach each other. Removing a node that is still joining cancels it, and uses up its ID.
//
// Set Change.ReadReplica to add the node as a non-voting read replica. A read replica replicates the log and answers
// queries from its own state. It never leads, and its failure does not affect the other nodes. If it loses its data,
// start it again like a new node. Change.Promote makes it a voter. All members must run a build that supports read
// replicas.
//
// To remove a node, pass its ID and stop the node afterwards. The leader can remove itself. To replace a node, add the
// new one and remove the old one, in whichever order keeps more nodes working.
//
// To move a node, first start it at its new address. The leader contacts it there and changes nothing if it does not
// answer. The new address then overrides Config.Members. If the node that moved is the leader, it transfers leadership
// and returns ErrNotLeader; repeat the call on the new leader. If so many nodes have moved that no leader can be
// elected, start the others with Config.PeerAddrs.
//
// Membership is per group, so with several groups, repeat the change for each. Add or promote a node in group 1 first,
// because the other groups refuse it until then. Removals may come in any order.
//
// These errors mean that nothing has changed: *MembersError (the change is impossible or was abandoned),
// *NotLeaderError, ErrBusy (another change is in progress, the leader was just elected, or it cannot read group 1),
// ErrClosed, and ctx.Err() by itself if the context had ended before the call. After ErrUnknown, call Members to find out
// the outcome. ErrUnknown wraps ctx.Err() if the context ended the wait.
func (g *Group) ChangeMembers(ctx context.Context, ch paxos.Change) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	done := make(chan error, 1)
	if err := g.changeMembers(ch, func(err error) { done <- err }); err != nil {
		return err
	}
	select {
	case err := <-done:
		if no := (*MembersError)(nil); errors.As(err, &no) {
			return no // without the ErrNotLeader of a leader that stepped down, which is for remote callers
		}
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
	}
}

// changeMembers starts a membership change. It calls done exactly once unless it returns an error.
func (g *Group) changeMembers(ch paxos.Change, done func(error)) error {
	for _, m := range [...]wire.Member{ch.Add, ch.Move} {
		if m.Node == 0 {
			continue
		}
		if _, _, err := net.SplitHostPort(m.Addr); err != nil && g.node.tcp != nil {
			return &MembersError{Reason: fmt.Sprintf("address %q of node %d: %v", m.Addr, m.Node, err)}
		}
		if len(m.Addr) > wire.AddrBytesMax {
			return &MembersError{Reason: fmt.Sprintf("address of %d bytes, limit %d", len(m.Addr), wire.AddrBytesMax)}
		}
	}
	if ch.Remove == 0 && g.node.tcp != nil && g.ledHere() {
		if !g.spawn(func() {
			if err := g.checkChange(ch); err != nil {
				done(err)
			} else if err := g.submitChange(ch, done); err != nil {
				done(err)
			}
		}) {
			return ErrClosed
		}
		return nil
	}
	return g.submitChange(ch, done)
}

// submitChange passes ch to the loop. If the leader would refuse it because of group 1, this node first catches up in that
// group, which may have made the same change a moment ago.
func (g *Group) submitChange(ch paxos.Change, done func(error)) error {
	if g.node.admission.CheckOrder(g.id, ch) == nil {
		if !g.loop.ChangeMembers(ch, done) {
			return ErrClosed
		}
		return nil
	}
	if leader := g.loop.Leader(); leader != g.node.c.Node {
		return &NotLeaderError{Leader: leader, Addr: g.addr(leader)}
	}
	g.node.admission.CatchUp(func(current bool) {
		if !current && !g.node.down() {
			done(fmt.Errorf("%w: cannot read the members of group 1", ErrBusy))
		} else if !current || !g.loop.ChangeMembers(ch, done) {
			done(ErrClosed)
		}
	})
	return nil
}

// checkChange validates the parts of a membership change that the Paxos core cannot, such as a new node's address. It
// may wait for the network.
func (g *Group) checkChange(ch paxos.Change) error {
	if ch.Move.Node != 0 {
		return g.node.addrs.CheckMove(ch.Move)
	}
	if ch.Add.Node != 0 {
		return g.node.checkNewMember(ch.Add)
	}
	return nil
}

// checkNewMember contacts node m before it is added, and returns an error if its settings or cluster UUID do not match.
// If m does not answer, it returns nil, and the Paxos core abandons the change later.
func (n *Node) checkNewMember(m wire.Member) error {
	if !n.admission.HasHandshake() || m.Node == n.c.Node {
		return nil
	}
	if addr := n.c.PeerAddrs[m.Node]; addr != "" {
		m.Addr = addr
	}
	ctx, cancel := n.view.Within(membership.CheckTimeout)
	defer cancel()
	// Without a UUID, the new node could connect this cluster to a leftover node of another, and mix their logs.
	for n.admission.AwaitsUUID() {
		if n.groups[0].pause(ctx) != nil {
			return ErrBusy
		}
	}
	s, err := n.tcp.AskAt(ctx, m.Node, m.Addr)
	if no, ok := errors.AsType[*transport.DeniedError](err); ok && no.Reason == transport.RejectVersion {
		return refusedChange(transport.RefuseOldBuild(m.Node))
	}
	if err != nil {
		return nil
	}
	return refusedChange(n.admission.CheckNew(m.Node, s))
}

// refusedChange turns the reason for refusing a membership change into a *MembersError. It returns nil if why is nil.
func refusedChange(why error) error {
	if why == nil {
		return nil
	}
	return &MembersError{Reason: why.Error()}
}
