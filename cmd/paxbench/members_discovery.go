package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/wire"
)

// This file finds the leader and checks which members are reachable. It queries all nodes concurrently, so that any
// number of dead nodes costs only one timeout.

// nodeReplyTimeout limits how long a node may take to identify itself or to list its members.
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
func (c *membersConfig) checkAddress(ctx context.Context) error {
	_, place, ok := strings.Cut(strings.TrimSuffix(c.change, replicaSuffix), " ")
	id, addr, named := strings.Cut(place, "=")
	if !ok || !named {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, nodeReplyTimeout)
	defer cancel()
	g := c.identify(ctx, addr)
	if g.node == nil {
		return nil
	}
	g.node.Close()
	if found := fmt.Sprint(g.Node); found != id {
		return fmt.Errorf("node %s answers at %s, not node %s: check the address", found, addr, id)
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
func (m *membersAnswer) role(id wire.NodeID) string {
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
