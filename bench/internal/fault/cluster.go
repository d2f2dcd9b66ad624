// Package fault parses faults and injects them into any system's cluster, by acting on its processes and hosts.
package fault

import (
	"context"
	"time"

	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/wire"
)

// Cluster is what the injector needs from a system's nodes, which are numbered from 1. Its methods are called
// concurrently.
type Cluster interface {
	Node(id wire.NodeID) Node
	// Leader waits until a node leads, and returns it.
	Leader(ctx context.Context) (wire.NodeID, error)
	// CaughtUp waits until the node has applied everything that was committed when CaughtUp was called.
	CaughtUp(ctx context.Context, id wire.NodeID) error
}

// Node is one node's process, across restarts.
type Node interface {
	// Start starts the node on its existing data. It does nothing if the node is running.
	Start(ctx context.Context) error
	Kill() error
	Stop() error
	Pause() error
	Resume() error
}

// Proxied is a Cluster whose links may go through proxies. Without proxies, network faults filter packets on the hosts.
type Proxied interface {
	// Mesh returns the proxies, or nil if there are none.
	Mesh() *proxy.Mesh
}

// Instrumented is a Node whose process can simulate disk faults.
type Instrumented interface {
	TearsWrites() bool // whether a power loss tears a write
	BreakDisk(ctx context.Context, c faultdisk.Conditions) (faultdisk.Counts, error)
	MendDisk(ctx context.Context, limit time.Duration) (counts faultdisk.Counts, lastWords string, err error)
}

// Replacer is a Cluster that can change its members.
type Replacer interface {
	// Replace removes a dead node, and adds an empty one. It returns the new node's ID once that votes. For all other
	// methods, the new node has the number of the old one.
	Replace(ctx context.Context, id wire.NodeID) (wire.NodeID, error)
}
