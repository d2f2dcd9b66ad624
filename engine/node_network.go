package engine

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// listen creates the transport.
func (n *Node) listen() error {
	if n.c.Transport != nil {
		n.net = n.c.Transport
		n.tcp, _ = n.c.Transport.(*transport.TCP)
		return nil
	}
	c := n.c.tcp()
	*hidden.In(&c) = *n.budget()
	c.PeerGone = n.monitor.PeerGone
	// n.addrs and n.admission are not set yet, but will be before the transport serves.
	c.Wanted = func(peer wire.NodeID) (dial, expected bool) { return n.addrs.Wants(peer) }
	c.Standing = func(peer wire.NodeID, asker transport.Standing) transport.Standing {
		return n.admission.IdentityFor(peer, asker)
	}
	c.Admit = func(peer wire.NodeID, s transport.Standing) error { return n.admission.Admit(peer, s) }
	tcp, err := transport.Listen(c)
	if err != nil {
		return err
	}
	n.net, n.tcp = tcp, tcp
	return nil
}

// receive routes a peer's frame to its group and takes over the reference to f. It runs on the connection's goroutine
// and never blocks.
func (n *Node) receive(from wire.NodeID, f *wire.Buffer) {
	if !isReport(f) { // quiescent followers wait for signs of their leader's loops, and no loop sends these frames
		n.monitor.Heard(from)
	}
	f, err := n.links.Receive(from, f)
	if f == nil {
		if err != nil {
			n.invalid.Inc()
		}
		return
	}
	h, err := wire.ParseHeader(f.Bytes())
	g := n.Group(h.Group)
	if err != nil || g == nil || h.From != from {
		n.invalid.Inc()
		if err == nil && int64(h.Group) > int64(len(n.groups)) && !n.fewer.Swap(true) {
			n.log.Error("a peer has more groups than this node, which does not vote in the extra ones: "+
				"replace whichever node was bootstrapped with the wrong number of groups",
				"peer", uint32(from), "group", uint32(h.Group), "groups", len(n.groups))
		}
		f.Release()
		return
	}
	if !n.admission.Receive(h, f) {
		f.Release()
		return
	}
	switch h.Kind {
	case wire.KindSnapChunk:
		if n.c.auxiliary() { // an auxiliary node has no state to replace
			n.invalid.Inc()
			f.Release()
			return
		}
		g.receiver.Put(f)
	case wire.KindForward:
		n.receiveForward(g, from, f)
	case wire.KindSpeed:
		n.receiveReport(f, n.speed.Receive)
	case wire.KindCapacity:
		n.receiveReport(f, n.headroom.Receive)
	case wire.KindClock:
		n.receiveReport(f, n.time.Receive)
	case wire.KindSnapAck:
		var m wire.Message
		if err := wire.DecodeMessage(f, &m); err != nil {
			n.invalid.Inc()
		} else {
			g.snapshots.Acked(from, snapshotter.Ack{Slot: m.Slot, Offset: m.Offset, Total: m.Total})
		}
		f.Release()
	default:
		if (n.tcp != nil || n.driver.runsInline()) && g.loop.Claim(h.Kind) {
			defer g.loop.RunClaimed()
		}
		g.loop.Receive(h.Kind, f)
	}
}

// isReport reports whether f is a frame from a peer's duty.
func isReport(f *wire.Buffer) bool {
	if f.Len() < wire.HeaderSize {
		return false
	}
	kind := flow.KindOf(f)
	return kind == wire.KindSpeed || kind == wire.KindCapacity || kind == wire.KindClock
}

// receiveReport passes a peer's report to a duty, and releases f.
func (n *Node) receiveReport(f *wire.Buffer, receive func(from wire.NodeID, report []byte) error) {
	defer f.Release()
	var m wire.Message
	if wire.DecodeMessage(f, &m) != nil || receive(m.From, m.Data) != nil {
		n.invalid.Inc()
	}
}

// newLinks returns the flow control for the node's transport.
func (n *Node) newLinks() *flow.Links {
	c := flow.Config{Cluster: n.c.Cluster, Node: n.c.Node, Transport: n.net, Now: n.nanotime,
		PieceBytes: n.limits.PieceBytes, First: n.randomID(), Memory: n.budget().Links}
	if t, ok := n.net.(interface{ CarriesPieces(wire.NodeID) bool }); ok {
		c.CarriesPieces = t.CarriesPieces
	}
	links := flow.New(c)
	if n.tcp != nil {
		n.tcp.OnArriving(func(from wire.NodeID) {
			n.monitor.Heard(from)
			links.Arriving(from)
		})
	}
	return links
}

// receiptSlack is the part of the time until a receipt arrives that may be due to a busy machine.
const receiptSlack = 2 * time.Millisecond

// roundTrip returns the round-trip time to a peer, if the transport measures it. The transport may see only as far as a
// proxy, so the receipts of flow control count too.
func (n *Node) roundTrip(to wire.NodeID) (time.Duration, bool) {
	if t, ok := n.net.(interface {
		RoundTrip(wire.NodeID) (time.Duration, bool)
	}); ok {
		d, ok := t.RoundTrip(to)
		return max(d, n.links.State(to, n.nanotime()).RoundTrip-receiptSlack), ok
	}
	return 0, false
}

// dialState returns what the transport has observed when it last connected to a peer.
func (n *Node) dialState(to wire.NodeID) wire.DialState {
	if n.tcp != nil {
		return hidden.In(n.tcp).DialState(to)
	}
	if t, ok := n.net.(interface {
		DialState(wire.NodeID) wire.DialState
	}); ok {
		return t.DialState(to)
	}
	return wire.DialUnknown
}

// connectTime is how long a starting node allows for connecting to a peer. With TLS that takes seven round trips, which L11
// limits to 300 ms. Nothing has been measured yet, so it cannot be derived from the network.
const connectTime = 3 * time.Second
