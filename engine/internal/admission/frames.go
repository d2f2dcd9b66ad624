package admission

import (
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// Receive sees each frame from a peer first, and reports whether the frame's group may have it. It keeps no reference
// to f. The Paxos core does its own check of senders, so Receive handles only the remaining cases: snapshot chunks, which
// bypass the core, and checks that need information from the handshake.
func (a *Controller) Receive(h wire.Header, f *wire.Buffer) (pass bool) {
	g := a.groups[h.Group-1]
	switch {
	case h.Kind == wire.KindDescriptor, h.Kind == wire.KindHashes:
		a.handle(g, f)
		return false
	case h.Kind == wire.KindSnapChunk && a.handle(g, f): // an old encoding, from v0.9.0
		return false
	case a.exchange != nil && a.exchange.Refuses(h.From):
		return false
	case a.registry != nil && !a.invited(h, f):
		return false
	case h.Kind == wire.KindInvite, h.Kind == wire.KindInviteCheck, h.Kind == wire.KindInviteCheckAck:
		a.handle(g, f)
		return false
	case h.Kind == wire.KindSnapChunk:
		return g.Members().Hears(h.From)
	case h.Kind == wire.KindMembers:
		return g.Members().Hears(h.From) || a.registry == nil || a.registry.Belongs(h.From)
	}
	return true
}

// handle acts on a message that is meant for the Controller, and reports whether f is one.
func (a *Controller) handle(g *group, f *wire.Buffer) bool {
	switch m := decode(f); m.Kind {
	case wire.KindDescriptor:
		a.receiveDescriptor(m.From, transport.Details(m.Data))
	case wire.KindHashes:
		if g.Members().Hears(m.From) {
			a.receiveHashes(g, m.From, m.Hashes())
		}
	case wire.KindInvite:
		a.receiveGroupInvite(g, &m)
	case wire.KindInviteCheck:
		if x := inviteeOf(&m); x.node == m.From {
			a.inviteToGroup(g, x)
		} else {
			a.answerInviteCheck(g, m.From, x)
		}
	case wire.KindInviteCheckAck:
		if a.Knows(m.From) {
			a.receiveInviteCheckAck(g.id, inviteeOf(&m))
		}
	default:
		return false
	}
	return true
}

// decode returns the message in f. It returns the zero value if f is malformed.
func decode(f *wire.Buffer) (m wire.Message) {
	if wire.DecodeMessage(f, &m) != nil {
		return wire.Message{}
	}
	m.FromOldEncoding() // for v0.9.0
	return m
}

func (a *Controller) send(to wire.NodeID, m wire.Message) {
	m.From = a.c.Node
	a.host.Send(to, &m)
}
