package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
)

// CheckTimeout is how long CheckMove waits for a node to answer at each address.
const CheckTimeout = time.Second

// CheckMove returns an error if node m answers at its current address but not at m.Addr, which suggests a typo. The
// Paxos core also tests a new address, but it disconnects from the current one to do so. Checking here first avoids
// losing the node's vote over a typo.
func (b *AddressBook) CheckMove(m wire.Member) error {
	if m.Node == b.n.ID {
		return nil
	}
	ask := func(do func(context.Context) (transport.Standing, error)) error {
		ctx, cancel := b.n.Within(CheckTimeout)
		defer cancel()
		return answered(do(ctx))
	}
	err := ask(func(ctx context.Context) (transport.Standing, error) { return b.tcp.AskAt(ctx, m.Node, m.Addr) })
	if err == nil || ask(func(ctx context.Context) (transport.Standing, error) { return b.tcp.Ask(ctx, m.Node) }) != nil {
		return nil
	}
	return &api.MembersError{Reason: fmt.Sprintf("node %d does not answer at %q, but does at its current address: %v",
		m.Node, m.Addr, err)}
}

// probeTimeout limits each step of dialing a node to see whether it answers. It allows for one lost packet.
const probeTimeout = 2 * time.Second

// Answers reports whether a peer answers on a new connection.
func (b *AddressBook) Answers(id wire.NodeID) bool {
	ctx, cancel := b.n.Within(probeTimeout)
	defer cancel()
	return answered(b.tcp.Ask(ctx, id)) == nil
}

// answered returns nil if the result of asking for a node's identity shows that the node is there.
func answered(_ transport.Standing, err error) error {
	if denied, ok := errors.AsType[*transport.DeniedError](err); ok && denied.Reason == transport.RejectVersion {
		return nil // its build has no identity handshake
	}
	return err
}

// Reach dials m at the addresses that the transport uses for a member.
func (b *AddressBook) Reach(m wire.Member) adminapi.Link {
	ctx, cancel := b.n.Within(time.Minute)
	defer cancel()
	link := adminapi.Link{Peer: m.Node, Addr: cmp.Or(b.c.PeerAddrs[m.Node], m.Addr)}
	err := b.probe(ctx, m.Node, link.Addr)
	if other := cmp.Or(b.c.PeerAddrs[m.Node], b.c.Members[m.Node], m.Addr); err != nil && other != link.Addr {
		link.Addr = other
		err = b.probe(ctx, m.Node, other)
	}
	if err != nil {
		link.Error = strings.ReplaceAll(err.Error(), "transport: ", "")
	}
	return link
}

// probe returns nil if node id answers at any IP address of addr.
func (b *AddressBook) probe(ctx context.Context, id wire.NodeID, addr string) error {
	ends, err := netutil.Resolve(ctx, netutil.System, addr)
	for _, end := range ends {
		ctx, cancel := await.WithIdleTimeout(ctx, probeTimeout)
		err = answered(b.tcp.AskAt(ctx, id, end))
		cancel()
		if err == nil {
			break
		}
	}
	return err
}
