package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/paxbench/paxbench/engine/internal/forward"
	"github.com/paxbench/paxbench/engine/internal/server"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Do executes a command exactly once and returns the state machine's result. It works on any node: a node that does not
// lead forwards the command to the leader. Do waits through elections, lost messages and a busy leader until ctx ends.
// Concurrent calls share their round trips, and are executed in any order. Once Do has returned, even with
// ErrUnknown, its command is never executed after a later command on this Group. A caller that gives up does not
// delay the others.
//
// On a node that does not lead, the local state machine may not have applied the command yet when Do returns. Use Read
// or ReadBarrier to read it back.
//
// ErrUnknown means that the command may have been executed: ctx ended, the node stopped or its session was evicted
// while it was in flight. Every other error means that it was not: ctx.Err(), ErrTooLarge, ErrBusy, ErrClosed,
// ErrRemoved or ErrDiverged. MayBeDone tells the two cases apart.
//
// With the context of a WhileLeading job, Do never forwards or resends the command; see WhileLeading.
func (g *Group) Do(ctx context.Context, cmd []byte) ([]byte, error) {
	if t := g.tenureOf(ctx); t != nil && !plant.Is(plant.JobCommandResent) {
		return t.Do(ctx, cmd)
	}
	return g.session.Do(ctx, cmd)
}

// Read answers a query linearizably: the answer reflects every command that was acknowledged to any client before the
// call. It works on any node that has a state machine, including a read replica. A node that does not lead asks the
// leader which slot it must apply first, and then queries its own state machine. Concurrent calls share that request.
// Read waits through elections until ctx ends. A query that has not begun by then is not run.
//
// It returns the errors of Query, ErrAuxiliary and ErrRemoved.
func (g *Group) Read(ctx context.Context, req []byte) ([]byte, error) {
	return g.readAnywhere(ctx, func(w CommandDone) error { return g.requests.GoRead(req, w) })
}

// ReadBarrier is like Barrier, but works on any node, as Read does. Like Barrier, it makes a DiskStateMachine commit.
func (g *Group) ReadBarrier(ctx context.Context) error {
	_, err := g.readAnywhere(ctx, g.requests.GoReadBarrier)
	return g.explainBarrier(err)
}

// readAnywhere calls start until the read finds a leader.
func (g *Group) readAnywhere(ctx context.Context, start func(CommandDone) error) ([]byte, error) {
	if g.node.c.auxiliary() {
		return nil, ErrAuxiliary
	}
	for {
		body, err := g.await(ctx, start)
		if _, again := err.(*NotLeaderError); !again { // not errors.Is: a state machine's error may wrap anything
			return body, err
		}
		if err := g.reachable(); err != nil && !errors.Is(err, forward.ErrNoLeader) {
			return nil, err
		}
		if g.pause(ctx) != nil && ctx.Err() != nil {
			if why := g.loop.Status().Suspect; why != "" {
				return nil, fmt.Errorf("%w: this node serves no reads while it recovers: %s", ctx.Err(), why)
			}
			return nil, fmt.Errorf("%w: no leader has confirmed the read", ctx.Err())
		}
	}
}

// reachable implements forward.Group.Reachable.
func (g *Group) reachable() error {
	if g.node.down() {
		return ErrClosed
	}
	leader := g.loop.Leader()
	if leader == g.node.c.Node {
		return nil
	}
	switch {
	case g.loop.Status().Removed:
		return ErrRemoved
	case leader == 0:
		return forward.ErrNoLeader
	}
	return nil
}

// duplicates reports whether the transport may deliver a frame twice. TCP does not.
func (n *Node) duplicates() bool {
	if t, is := n.net.(interface{ Duplicates() bool }); is {
		return t.Duplicates()
	}
	return n.tcp == nil
}

// forwardTo returns the node to which this node can forward blocks, or 0 if it leads or knows no leader.
func (g *Group) forwardTo() wire.NodeID {
	if leader := g.loop.Leader(); leader != g.node.c.Node {
		return leader
	}
	return 0
}

// proposeAnywhere is like propose, but forwards the block if another node leads.
func (g *Group) proposeAnywhere(frame *wire.Buffer, blk wire.Block, timeout uint64, done Completion) wire.Status {
	leader := g.forwardTo()
	if leader == 0 {
		return g.propose(frame, blk, timeout, done)
	}
	status := g.node.relay.Propose(g.id, leader, blk.Bytes(), timeout, done)
	if status == wire.StatusOK {
		frame.Release()
	}
	return status
}

// receiveForward handles a Forward frame from a peer, and takes over the reference to f.
func (n *Node) receiveForward(g *Group, from wire.NodeID, f *wire.Buffer) {
	request, err := n.relay.Receive(f)
	f.Release()
	switch {
	case err != nil:
		n.invalid.Inc()
	case request == nil:
	case g.loop.Members().Hears(from):
		n.server.ServePeer(from, request, func() server.Conn {
			return trustedConn(func(reply *wire.Buffer) bool { return n.relay.Send(from, reply) })
		})
	default:
		request.Release()
	}
}

// trustedConn implements server.Conn for this node or a peer. A peer forwards a remote client's blocks only after it
// has checked that client's certificate, and never its admin operations. It is the function that sends a frame.
type trustedConn func(*wire.Buffer) bool

func (c trustedConn) Send(f *wire.Buffer) bool { return c(f) }
func (c trustedConn) HasRoom(int) bool         { return true }
func (c trustedConn) Role() certs.Role         { return certs.Admin }
func (c trustedConn) Close() error             { return nil }

// randomID returns the start of a series of IDs that no earlier run of this node has used. Config.Seed may be the same
// in every run, so only a simulation relies on it.
func (n *Node) randomID() uint64 {
	if n.driver != nil {
		return rand.New(rand.NewPCG(n.c.Seed, uint64(n.c.Node))).Uint64() >> 1
	}
	return rand.Uint64() >> 1
}

func (n *Node) newRelay() *forward.Relay {
	return forward.NewRelay(n.c.Cluster, n.c.Node, n.randomID(), relayHost{runner{n}})
}

// relayHost implements forward.Host.
type relayHost struct{ runner }

func (h relayHost) Send(to wire.NodeID, f *wire.Buffer) bool { return h.n.links.Send(to, f) }
func (h relayHost) Leader(g wire.GroupID) wire.NodeID        { return h.n.Group(g).loop.Leader() }

// sessionHost implements forward.Group.
type sessionHost struct {
	runner
	g *Group
}

func (h sessionHost) Reachable() error    { return h.g.reachable() }
func (h sessionHost) Leader() wire.NodeID { return h.g.loop.Leader() }
func (h sessionHost) Spacing() int64      { return h.g.loop.Spacing() }

func (h sessionHost) Propose(block *wire.Buffer, done Completion) (_ wire.Status, repeats bool) {
	if leader := h.g.forwardTo(); leader != 0 {
		return h.n.relay.Propose(h.g.id, leader, block.Bytes(), 0, done), h.n.duplicates()
	}
	blk, _, err := wire.ParseBlock(block.Bytes())
	if err != nil {
		panic("BUG: engine: " + err.Error())
	}
	status := h.g.propose(block.Retain(), blk, 0, done)
	if status != wire.StatusOK {
		block.Release()
	}
	return status, false
}
