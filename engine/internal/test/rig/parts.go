package rig

import (
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/wire"
)

// Parts returns the parts of a node.
func Parts(n *engine.Node) inspect.Node { return inspect.OfNode(n) }

// Stages returns the stages of a group.
func Stages(g *engine.Group) inspect.Group { return inspect.OfGroup(g) }

// Settings returns the private and the derived settings of c.
func Settings(c *engine.Config) inspect.Config { return inspect.OfConfig(c) }

// Limits returns the limits that a node gets from c.
func Limits(c *engine.Config) *engine.Limits { return Settings(c).Limits.(*engine.Limits) }

// ConfigOf returns a node's configuration, with its defaults.
func ConfigOf(n *engine.Node) *engine.Config { return Parts(n).Config.(*engine.Config) }

// ID returns a node's ID.
func ID(n *engine.Node) wire.NodeID { return ConfigOf(n).Node }

// NodeOf returns the node that hosts g.
func NodeOf(g *engine.Group) *engine.Node { return Stages(g).Node.(*engine.Node) }

// Leads reports whether the node of g leads it. Unlike Group.Status, it does not wait for the state machine.
func Leads(g *engine.Group) bool { return Stages(g).Loop.Leader() == ID(NodeOf(g)) }

// Groups returns a node's groups.
func Groups(n *engine.Node) (all []*engine.Group) {
	for id := range wire.GroupID(ConfigOf(n).Groups) {
		all = append(all, n.Group(id+1))
	}
	return all
}

// View returns a duty.Node with the groups of a running node, for a test that creates a duty of its own. The test sets
// the Host and the WAL if the duty uses them.
func (c *Cluster) View(id wire.NodeID) *duty.Node {
	n := &duty.Node{ID: id, Mode: ConfigOf(c.Nodes[id]).Mode, Log: c.Logger, Stopping: c.T.Context().Done()}
	for _, g := range Groups(c.Nodes[id]) {
		n.Groups = append(n.Groups, Stages(g).Group)
	}
	return n
}

// HomeFile is the file in a data directory that shows whether the directory is a copy.
const HomeFile = "home"
