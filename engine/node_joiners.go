package engine

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/internal/join"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/base/await"
	"github.com/paxbench/paxbench/internal/base/dns"
	"github.com/paxbench/paxbench/wire"
)

// This file holds a member's part in adding another node: it checks that node's links, and reports it while it waits.

// joiners is what a member knows about the nodes that want to join.
type joiners struct {
	waiting join.Waiting

	mu      sync.Mutex    // held during a check, so that groups that make the same change share one
	checked []wire.Member // the voters and the candidate of the last check
	refusal string
	endedAt time.Time
}

// probeTimeout limits each step of dialing a node to see whether it answers. It allows for one lost packet.
const probeTimeout = 2 * time.Second

// simulatedLinks is a simulator's transport, which checks a new voter's links without TCP.
type simulatedLinks interface {
	CheckReach(g wire.GroupID, candidate wire.NodeID, voters []wire.Member, done func(refusal string))
}

func (h groupHost) ChecksReach() bool {
	_, simulated := h.g.node.net.(simulatedLinks)
	return (h.g.node.tcp != nil || simulated) && h.g.node.admission.HasHandshake()
}

func (h groupHost) CheckReach(m wire.Member, done func(refusal string)) {
	n := h.g.node
	var voters []wire.Member
	for _, v := range h.g.loop.Members().Newest().Members {
		if v.Node != n.c.Node {
			voters = append(voters, wire.Member{Node: v.Node, Addr: h.g.addr(v.Node)})
		}
	}
	if links, ok := n.net.(simulatedLinks); ok {
		links.CheckReach(h.g.id, m.Node, voters, done)
		return
	}
	h.g.spawn(func() { done(n.checkReach(m, voters)) }) // if that fails, the loop is stopping
}

// checkReach returns why m must not become a voter, or "".
func (n *Node) checkReach(m wire.Member, voters []wire.Member) string {
	asked := time.Now()
	nodes := append(slices.Clone(voters), m)
	j := &n.joiners
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.endedAt.After(asked) && slices.Equal(j.checked, nodes) {
		return j.refusal
	}
	ctx, cancel := n.within(time.Minute)
	defer cancel()
	checker := join.Checker{
		Cluster: n.c.Cluster, TLS: n.c.TLS, Running: n.peerRuns,
		Addr: func(m wire.Member) string { return cmp.Or(n.tcp.PeerAddr(m.Node), n.c.PeerAddrs[m.Node], m.Addr) },
	}
	j.refusal = ""
	if err := checker.Check(ctx, m, voters); err != nil {
		j.refusal = err.Error()
	}
	j.checked = nodes
	j.endedAt = time.Now()
	return j.refusal
}

// peerRuns reports whether a peer answers on a new connection.
func (n *Node) peerRuns(id wire.NodeID) bool {
	ctx, cancel := n.within(probeTimeout)
	defer cancel()
	return answered(n.tcp.Ask(ctx, id)) == nil
}

// answered returns nil if the result of asking for a node's identity shows that the node is there.
func answered(_ transport.Standing, err error) error {
	if denied, ok := errors.AsType[*transport.DeniedError](err); ok && denied.Reason == transport.RejectVersion {
		return nil // its build has no identity handshake
	}
	return err
}

// Reach dials m at the addresses that the transport uses for a member.
func (h serverHost) Reach(m wire.Member) health.Link {
	n := h.n
	ctx, cancel := n.within(time.Minute)
	defer cancel()
	link := health.Link{Peer: m.Node, Addr: cmp.Or(n.c.PeerAddrs[m.Node], m.Addr)}
	err := n.probe(ctx, m.Node, link.Addr)
	if other := cmp.Or(n.c.PeerAddrs[m.Node], n.c.Members[m.Node], m.Addr); err != nil && other != link.Addr {
		link.Addr = other
		err = n.probe(ctx, m.Node, other)
	}
	if err != nil {
		link.Error = strings.ReplaceAll(err.Error(), "transport: ", "")
	}
	return link
}

// probe returns nil if node id answers at any IP address of addr.
func (n *Node) probe(ctx context.Context, id wire.NodeID, addr string) error {
	ends, err := dns.Resolve(ctx, dns.System, addr)
	for _, end := range ends {
		ctx, cancel := await.WithIdleTimeout(ctx, probeTimeout)
		err = answered(n.tcp.AskAt(ctx, id, end))
		cancel()
		if err == nil {
			break
		}
	}
	return err
}

// NoteJoiner shares j with the peers, because j may not reach the leaders, which must know it to cancel it.
func (h serverHost) NoteJoiner(j health.Joiner, share bool) {
	n := h.n
	n.joiners.waiting.Note(j, time.Now())
	if !share {
		return
	}
	for _, peer := range n.peers() {
		if ok, _ := n.admission.ServesChanges(peer); ok {
			n.relay.Tell(peer, j.Op(health.JoiningOp))
		}
	}
}

func (h groupHost) Joining(id wire.NodeID) bool {
	return slices.ContainsFunc(h.g.node.joiners.waiting.List(time.Now()), func(j health.Joiner) bool { return j.Node == id })
}

// listJoiners returns the nodes that are waiting to be added or promoted.
func (n *Node) listJoiners() (all []health.Joiner) {
	add := func(j health.Joiner) {
		if !slices.ContainsFunc(all, func(other health.Joiner) bool { return other.Node == j.Node }) {
			all = append(all, j)
		}
	}
	waiting := n.joiners.waiting.List(time.Now())
	if err := n.joining.Load(); err != nil && !errors.Is(err, ErrMembers) {
		waiting = append(waiting, health.Joiner{Node: n.c.Node, Addr: n.c.Members[n.c.Node], Reason: err.Error()})
	}
	for _, j := range waiting {
		if !n.groups[0].loop.Members().Newest().Used(j.Node) {
			add(j)
		}
	}
	for _, g := range n.groups {
		if ch := g.loop.Changing(); ch != nil {
			if id := max(ch.Add.Node, ch.Promote); id != 0 {
				add(health.Joiner{Node: id, Addr: cmp.Or(ch.Add.Addr, g.addr(id)),
					Reason: "the leader is waiting for it to answer and catch up"})
			}
		}
	}
	return all
}
