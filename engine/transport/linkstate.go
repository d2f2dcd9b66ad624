package transport

import (
	"context"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// LinkState describes the two connections between this node and a peer.
type LinkState struct {
	Addr    string // where this node dials the peer
	Err     error  // why this node cannot send to the peer, or nil if it can
	Reason  string // if either side rejected the connection, the name of its Reject value
	Inbound bool   // the peer has a working connection to this node
}

// CheckLink returns the state of the connections with a peer. An established connection does not prove that the peer
// can be reached now: a firewall may have started to drop packets, or a certificate may have expired. CheckLink
// therefore also asks the peer for its identity over a new connection.
func (t *TCP) CheckLink(ctx context.Context, id wire.NodeID) LinkState {
	out, in := t.linkWorks(id)
	s := LinkState{Addr: t.PeerAddr(id), Inbound: in}
	switch l := t.link(id); {
	case l == nil:
		s.Err = errors.New("it has no address for that node")
	case s.Addr == "":
		s.Addr, s.Err = l.route.Load().String(), errors.New("it is connecting")
		if err := l.lastErr.Load(); err != nil {
			s.Err = *err
		}
	case !out:
		s.Err = errors.New("the connection no longer delivers data")
	case t.c.Standing != nil:
		if _, err := t.Ask(ctx, id); err != nil {
			s.Err = fmt.Errorf("a new connection fails: %w", err)
		}
	}
	if theirs, ok := errors.AsType[*DeniedError](s.Err); ok {
		s.Reason = theirs.Reason.String()
	} else if ours, ok := errors.AsType[*rejection](s.Err); ok {
		s.Reason = ours.reason.String()
	}
	return s
}
