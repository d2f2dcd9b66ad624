package operate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/internal/reconfig"
	"github.com/paxbench/paxbench/wire"
)

// This file finds the leader and checks which members are reachable. It queries all nodes concurrently, so that any
// number of dead nodes costs only one timeout.

// nodeReplyTimeout limits how long a node may take to identify itself or to report its status.
const nodeReplyTimeout = 2 * time.Second

// A nodeReply is the result of asking the node at an address to identify itself.
type nodeReply struct {
	addr string
	node *client.Node // nil if the node did not answer
	client.Welcome
	err error
}

func (c *membersConfig) identify(ctx context.Context, addr string) (g nodeReply) {
	g.addr = addr
	if g.node, g.err = c.nodes.Dial(ctx, addr, wire.GroupID(c.group)); g.err != nil {
		return g
	}
	ctx, cancel := context.WithTimeout(ctx, nodeReplyTimeout)
	defer cancel()
	if g.Welcome, g.err = g.node.Welcome(ctx); g.err != nil {
		g.node.Close()
		g.node = nil
	}
	return g
}

// leader connects to the node that claims to be the leader. It also queries the members that the targets report,
// because the targets themselves may have been removed. If no node leads, it returns the first one that answered. That
// node can still list the members, and explains why it rejects a change.
func (c *membersConfig) leader(ctx context.Context) (*client.Node, client.Welcome, error) {
	ctx, cancel := context.WithCancel(ctx)
	replies := make(chan nodeReply)
	asked, open := map[string]bool{}, 0
	ask := func(addr string) {
		if !asked[addr] {
			asked[addr] = true
			open++
			go func() { replies <- c.identify(ctx, addr) }()
		}
	}
	defer func() {
		for cancel(); open > 0; open-- {
			if g := <-replies; g.node != nil {
				g.node.Close()
			}
		}
	}()
	for _, addr := range c.targets {
		ask(addr)
	}
	var first nodeReply
	unreachable := &admin.UnreachableError{Cluster: c.nodes.Cluster}
	for open > 0 {
		g := <-replies
		open--
		if g.err != nil {
			unreachable.Addrs, unreachable.Errs = append(unreachable.Addrs, g.addr), append(unreachable.Errs, g.err)
			continue
		}
		if g.Leader == g.Node {
			if first.node != nil {
				first.node.Close()
			}
			return g.node, g.Welcome, nil
		}
		for _, addr := range g.Members {
			ask(addr)
		}
		if first.node == nil {
			first = g
		} else {
			g.node.Close()
		}
	}
	if first.node != nil {
		return first.node, first.Welcome, nil
	}
	return nil, client.Welcome{}, unreachable
}

// memberState records whether a member is reachable from the machine that runs the command.
type memberState struct {
	Node    wire.NodeID `json:"node"`
	Addr    string      `json:"addr"`
	Answers bool        `json:"answers"`
	Error   string      `json:"error,omitempty"` // why the node is unreachable
}

// states checks the reachability of every member and read replica in the given configurations.
func (c *membersConfig) states(ctx context.Context, list []engine.Membership) (states []memberState) {
	addrs := slices.Clone(c.targets)
	for _, m := range list {
		addrs = slices.AppendSeq(addrs, maps.Values(m.Members))
		addrs = slices.AppendSeq(addrs, maps.Values(m.ReadReplicas))
	}
	nodes := c.nodes
	nodes.Addrs = addrs
	found, err := nodes.Find(ctx)
	if err != nil {
		return nil
	}
	for _, m := range found.All() {
		s := memberState{Node: m.Node, Addr: m.Addr, Answers: m.Err == nil}
		if m.Err != nil {
			s.Error = m.Why()
		}
		states = append(states, s)
	}
	return states
}

// checkAddress rejects an add or move if a different node answers at the new address, a mistake that the members might
// never notice. It accepts an address where no node answers, because the members may be able to reach a host that this
// machine cannot.
func (c *membersConfig) checkAddress(ctx context.Context, m wire.Member) error {
	if m.Node == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, nodeReplyTimeout)
	defer cancel()
	g := c.identify(ctx, m.Addr)
	if g.node == nil {
		return nil
	}
	g.node.Close()
	if g.Node != m.Node {
		return fmt.Errorf("node %d answers at %s, not node %d: check the address", g.Node, m.Addr, m.Node)
	}
	return nil
}

// explainOlderLeader adds upgrade advice to err if the leader rejected the operation because its build is too old to
// know it.
func (c *membersConfig) explainOlderLeader(err error) error {
	switch {
	case err == nil || !strings.Contains(err.Error(), ": need add ID=HOST:PORT"):
	case strings.HasPrefix(c.change, "move "):
		return fmt.Errorf("%w: the leader's build cannot change addresses: upgrade it first", err)
	case strings.HasPrefix(c.change, "promote "), strings.HasSuffix(c.change, replicaSuffix):
		return fmt.Errorf("%w: the leader's build does not support read replicas: upgrade it first", err)
	}
	return err
}

// role returns the annotation that follows a member's address in the listing, such as "leader".
func (m *MembersAnswer) role(id wire.NodeID) string {
	words := []string{}
	if id == m.Leader {
		words = append(words, "leader")
	}
	for _, s := range m.Nodes {
		if s.Node == id && !s.Answers {
			words = append(words, "does not answer: "+s.Error)
		}
	}
	return strings.Join(words, ", ")
}

// A leaderFinder finds the leaders of many groups, and shares its connections among them. It is safe for concurrent
// use.
type leaderFinder struct {
	mu     sync.Mutex
	c      membersConfig                // its targets grow by every member's address, because the given ones may die
	nodes  map[wire.NodeID]*client.Node // the connections that last worked
	last   wire.NodeID                  // the leader that was found most recently
	opened []*client.Node               // the connections to close at the end; another group may still wait on one
}

// find implements reconfig.Find for group g. It starts with the node that it found last, which probably leads other
// groups too and knows who leads this one, so that a hung member does not delay the search.
func (f *leaderFinder) find(ctx context.Context, g wire.GroupID) (*reconfig.Listing, error) {
	f.mu.Lock()
	c, nodes, id := f.c, maps.Clone(f.nodes), f.last
	f.mu.Unlock()
	for n := nodes[id]; n != nil; n = nodes[id] {
		delete(nodes, id)
		if l, err := f.list(ctx, g, id, n); err != nil {
			break
		} else if id = l.Leader; id == l.Node {
			return l, nil
		}
	}
	c.group = uint32(g)
	n, w, err := c.leader(ctx)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	if known := f.nodes[w.Node]; known != nil {
		defer n.Close()
		n = known
	} else {
		f.nodes[w.Node], f.opened = n, append(f.opened, n)
	}
	f.mu.Unlock()
	return f.list(ctx, g, w.Node, n)
}

// list asks node id for its listing of group g over the connection n, and learns from the outcome.
func (f *leaderFinder) list(ctx context.Context, g wire.GroupID, id wire.NodeID,
	n *client.Node) (*reconfig.Listing, error) {
	l, err := reconfig.List(ctx, id, func(ctx context.Context, op string) ([]byte, error) {
		body, err := n.AdminOf(ctx, g, op)
		if errors.Is(err, client.ErrForbidden) || errors.Is(err, client.ErrTooLarge) {
			err = fmt.Errorf("%w: %w", client.ErrInvalid, err)
		}
		return body, err
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		f.last = id
		f.learn(l.Newest().Members)
	} else if f.nodes[id] == n && ctx.Err() == nil {
		delete(f.nodes, id)
	}
	return l, err
}

// learn adds the members' addresses to the targets. The caller holds f.mu.
func (f *leaderFinder) learn(members map[wire.NodeID]string) {
	for _, addr := range members {
		if addr != "" && !slices.Contains(f.c.targets, addr) {
			f.c.targets = append(slices.Clip(f.c.targets), addr)
		}
	}
}

func (f *leaderFinder) close() {
	for _, n := range f.opened {
		n.Close()
	}
}
