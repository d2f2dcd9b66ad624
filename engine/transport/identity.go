package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
)

// This file implements the identity handshake, in which two nodes verify that each is talking to the right process.
//
// Node and cluster IDs are typed in by operators, and a data directory can be copied, so the IDs that a connection
// claims prove little. A node therefore accepts frames from peer X only if they come from the process that answers at
// its configured address for X. Processes are distinguished by their run ID (Standing.Life), a random number chosen at
// startup. Whenever an unknown run ID claims to be X, the node queries X's address (Ask) and compares the run IDs.
//
// As a result, only one of two processes with the same node ID is accepted, and two clusters with mixed-up addresses
// keep their own members. A restarted node answers at its usual address, so it is never mistaken for a copy.

// Refuse returns an error that rejects a connection. The Reject code is sent to the other side.
func Refuse(why Reject, format string, args ...any) error {
	return &rejection{why, fmt.Errorf(format, args...)}
}

// RefuseOldBuild returns the error that rejects a peer whose build is older than the last release.
func RefuseOldBuild(peer wire.NodeID) error {
	return Refuse(RejectVersion, "node %d runs a build before v0.9.0, which cannot run beside this one: stop all nodes and "+
		"upgrade them together, or go back and upgrade to v0.9.0 first; if the others are upgraded already, upgrade that node",
		peer)
}

// identity returns the identity that this node sends to a peer.
func (t *TCP) identity(peer wire.NodeID, asker Standing) (s Standing) {
	if t.c.Standing != nil {
		s = t.c.Standing(peer, asker)
	}
	s.Life = t.runID
	s.Flags |= capabilities
	return s
}

// checkPeer answers a peer's introduction and decides whether to accept the connection.
func (t *TCP) checkPeer(raw net.Conn, o *opening) error {
	if o.purpose == purposeAnswer {
		return Refuse(RejectGarbage, "the connection started with an answer instead of an introduction")
	}
	if err := t.answer(raw, o); err != nil || o.purpose == purposeAsk || t.c.Standing == nil {
		return err
	}
	// Verify the process before calling Admit. Otherwise the engine could record the identity of a second process that
	// uses the peer's ID, such as one started on a copy of the peer's data directory.
	if err := t.verifyRunID(o.from, o.identity.Life); err != nil {
		return err
	}
	return t.c.Admit(o.from, o.identity)
}

// answer sends this node's identity to a peer that has introduced itself. If the peer then sends Details, answer stores
// them in o.
func (t *TCP) answer(raw net.Conn, o *opening) error {
	own := t.identity(o.from, o.identity)
	if !o.detailed {
		own.Details = ""
	}
	answer := appendIdentity(nil, purposeAnswer, t.c.Cluster, t.c.Self, o.from, own)
	if own.Details != "" {
		answer = appendDetails(answer, own.Details)
	}
	raw.SetWriteDeadline(time.Now().Add(t.c.FirstBytesTimeout))
	_, err := raw.Write(answer)
	if err == nil {
		err = raw.SetWriteDeadline(time.Time{})
	}
	if err == nil && own.Details != "" && o.purpose == purposeConnect {
		t.allowStep(raw)
		o.identity.Details, err = readDetails(raw)
	}
	return err
}

// verifyRunID rejects a process that claims to be the given peer, unless the same process answers at that peer's
// address. A node that is not in the list of peers (see Config.Strangers) has no known address to check. Such a node is
// accepted, because its messages cannot decide anything in Paxos.
func (t *TCP) verifyRunID(id wire.NodeID, runID uint64) error {
	l := t.link(id)
	if l == nil || l.runID.Load() == runID {
		return nil
	}
	ctx, cancel := await.WithIdleTimeout(t.ctx, l.route.Load().timeout(&t.c))
	defer cancel()
	there, err := t.Ask(ctx, id)
	if err != nil {
		return Refuse(RejectUnconfirmed,
			"a process claims to be node %d, but that node does not answer at its address %s: "+
				"if it has moved, tell the cluster (paxbench members move %[1]d=host:port): %[3]w",
			id, l.route.Load(), err)
	}
	if there.Life != runID {
		return Refuse(RejectTwin, "a process claims to be node %d, but another one answers at that node's address %s: "+
			"if one runs on a copy of the other's data directory, stop it;"+
			" if one belongs to another cluster, correct the addresses of the members there", id, l.route.Load())
	}
	l.runID.Store(runID)
	return nil
}

// Ask fetches the identity of the process that answers at the given peer's address.
func (t *TCP) Ask(ctx context.Context, id wire.NodeID) (s Standing, err error) {
	l := t.link(id)
	if l == nil || t.c.Standing == nil {
		return Standing{}, fmt.Errorf("transport: node %d is not a peer, or the identity handshake is disabled", id)
	}
	r := l.route.Load()
	addrs := r.addrs
	if at := t.PeerAddr(id); at != "" {
		addrs = append([]string{at}, addrs...)
	}
	for _, addr := range addrs {
		var ends []string
		if ends, err = r.resolve(ctx, t.c.lookup, addr, true); err != nil {
			continue
		}
		if s, err = t.askEach(ctx, id, ends); err == nil {
			return s, err
		}
	}
	return Standing{}, err
}

// AskAt is like Ask, but uses the given address. It does not affect the connection to the peer.
func (t *TCP) AskAt(ctx context.Context, id wire.NodeID, addr string) (Standing, error) {
	if t.c.Standing == nil {
		return Standing{}, errors.New("transport: the identity handshake is disabled")
	}
	ends, err := netutil.Resolve(ctx, t.c.lookup, addr)
	if err != nil {
		return Standing{}, err
	}
	return t.askEach(ctx, id, ends)
}

// askEach tries the resolved addresses in order, and returns the identity from the first one at which the given peer
// answers.
func (t *TCP) askEach(ctx context.Context, id wire.NodeID, ends []string) (s Standing, err error) {
	for _, end := range ends {
		if s, err = t.askAt(ctx, id, end); err == nil {
			break
		}
	}
	return s, err
}

// askAt fetches the identity of the process at one resolved address.
func (t *TCP) askAt(ctx context.Context, id wire.NodeID, end string) (Standing, error) {
	d := net.Dialer{Control: controlSocket(peerUserTimeout)}
	raw, err := t.dialPeer(ctx, &d, end, id)
	if err != nil {
		return Standing{}, err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	if _, err := raw.Write(appendIdentity(nil, purposeAsk, t.c.Cluster, t.c.Self, id,
		t.identity(id, Standing{}))); err != nil {
		return Standing{}, err
	}
	o, err := readAnswer(raw, t.c.Cluster, id, t.c.Self)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("transport: no answer: %w", ctx.Err())
	}
	return o.identity, err
}

// Part closes both connections with a peer. They are then reestablished, with a new handshake. Frames that the old
// connection has not delivered are lost.
func (t *TCP) Part(id wire.NodeID) {
	if c := t.link(id).current(); c != nil {
		c.link.dropQueued(c.link.queue.Swap(nil), DropDisconnected)
		c.Close()
	}
	if in := t.inbound(id); in != nil {
		in.in.raw.Close()
	}
}

// verdictSteps is the number of round trips that a peer may need to accept an introduction: one for the Details, and
// three in verifyRunID.
const verdictSteps = 4

// introduce sends this node's half of the handshake, reads the peer's identity, and calls Config.Admit.
func (c *peerOut) introduce() error {
	l, t := c.link, c.link.t
	own := t.identity(l.to, Standing{})
	if err := c.out.writeFlat(appendIdentity(nil, purposeConnect, t.c.Cluster, t.c.Self, l.to, own)); err != nil {
		return err
	}
	o, err := readAnswer(c.raw, t.c.Cluster, l.to, t.c.Self)
	s := o.identity
	if err == nil && s.Details != "" {
		// Send this node's Details before Admit can reject the peer, so that the peer also sees which setting differs.
		err = c.out.writeFlat(appendDetails(nil, own.Details))
	}
	if err != nil {
		return err
	}
	c.raw.SetReadDeadline(time.Now().Add(verdictSteps * l.route.Load().timeout(&t.c)))
	l.runID.Store(s.Life)
	if t.c.Standing == nil {
		return nil
	}
	return t.c.Admit(l.to, s)
}
