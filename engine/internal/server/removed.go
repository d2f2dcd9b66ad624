package server

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// A node's certificate stays valid after the node has been removed, so the server refuses it by the group's membership.
// It checks each request, and again each response: a subscription or a query may have begun before the removal, and a
// lagging replica learns of the removal together with the later writes.

// removed reports whether the client has presented the certificate of a node that the group has removed.
func (p *Port) removed(group wire.GroupID) bool {
	return p.node != 0 && p.s.host.Removed(group, p.node)
}

// removalText is all that such a client gets to know.
func (p *Port) removalText() []byte {
	return fmt.Appendf(nil, `{"error":"node %d was removed, so its certificate is refused: use an ID that is unused"}`, p.node)
}
