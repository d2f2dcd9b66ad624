package engine

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/wire"
)

// newLinks returns the flow control for the node's transport.
func (n *Node) newLinks() *flow.Links {
	c := flow.Config{Cluster: n.c.Cluster, Node: n.c.Node, Transport: n.net, Now: n.nanotime,
		PieceBytes: n.limits.PieceBytes, First: n.randomID(), Memory: n.budget().Links}
	if t, ok := n.net.(interface{ CarriesPieces(wire.NodeID) bool }); ok && (n.tcp == nil || n.tcp.Life() != 0) {
		c.CarriesPieces = t.CarriesPieces
	}
	links := flow.New(c)
	if n.tcp != nil {
		n.tcp.OnArriving(func(from wire.NodeID) {
			n.heard(from)
			links.Arriving(from)
		})
	}
	return links
}

// heard tells the failure detector that bytes have arrived from a peer.
func (n *Node) heard(from wire.NodeID) {
	if n.monitor.canQuiesce {
		n.monitor.peers.Heard(from)
	}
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
