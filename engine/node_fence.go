package engine

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// This file stops a node that has accidentally started a second cluster under the same cluster ID. That can happen in
// two ways:
//
//   - A cluster grows from a single node, and that node later starts on an empty directory or an old copy. It believes
//     that it is the only voter, so it serves without asking any peer.
//   - All initial members lose their data after other nodes have joined, and bootstrap again.
//
// The remaining members of the real cluster keep dialing such a node, and their handshake reveals the mistake.
//
// A mistyped address or a leftover node must not stop a healthy cluster. A cluster with several voters is therefore
// stopped only just after its bootstrap. A cluster that an operator bootstrapped explicitly is stopped only if the
// other cluster has a leader.

// ErrSecondCluster stops a node that should be a member of an existing cluster, but has started a cluster of its own
// with the same ID. From then on, Open returns the same error for that data directory.
var ErrSecondCluster = errors.New("this node runs a second cluster under the same cluster id")

const (
	// listenFirst is how long a node delays serving if it may have started a second cluster by accident. That gives the
	// real cluster's members time to dial it, which they try several times a second.
	listenFirst = time.Second
	// newFor is the period after its bootstrap during which a cluster with several voters stops if it finds that
	// another cluster with the same ID exists.
	newFor = time.Minute
)

// fence holds the state for warning that this node could start a second cluster if it lost its data.
type fence struct {
	alone  bool // the node bootstraps a single-node cluster whenever its directory is empty
	warned atomic.Bool
}

// ForeignPeer implements identity.Cluster.
func (c clusterView) ForeignPeer(peer wire.NodeID, serving bool) {
	n, v := c.n, c.View()
	// Node.started is real time, which the simulator (n.driver) cannot use.
	isNew := n.c.Bootstrap && !n.c.Join && n.driver == nil
	if (v.Alone(n.c.Node) || isNew && time.Since(n.started) < newFor) && (serving || isNew && n.c.Unattended) {
		n.stopAsSecond(fmt.Sprintf("node %d belongs to a cluster with another UUID in which node %d at this address is "+
			"or was a member, but this data directory is not that member's", peer, n.c.Node))
	}
}

// Outgrown implements identity.Cluster. It stops this node if it believes that it is the only voter while the peer is a
// voter too. A sole voter takes part in every membership change, so it can have missed one only if its directory is an
// outdated copy.
func (c clusterView) Outgrown(peer wire.NodeID) {
	n, g := c.n, c.n.groups[0]
	if !g.ledHere() {
		return
	}
	_ = g.GoBarrier(onSuccess(func() {
		if p := g.loop.Members(); len(p.Voters) == 1 && !p.Newest().Removes(peer) {
			n.stopAsSecond(fmt.Sprintf("node %d is a voter of this cluster, but this data directory is an older copy "+
				"in which node %d is the only one", peer, n.c.Node))
		}
	}))
}

// stopAsSecond stops the node with ErrSecondCluster. It also writes recovery.FenceFile, so that the node cannot be restarted on
// this directory.
func (n *Node) stopAsSecond(why string) {
	if n.down() {
		return
	}
	n.fail(n.secondClusterError(why))
	if err := vfs.ReplaceSmall(n.c.dirFS(), filepath.Join(n.c.Dir, recovery.FenceFile), []byte(why+"\n")); err != nil {
		n.log.Error("cannot record that this node must not be started again", "err", err)
	}
}

func (n *Node) secondClusterError(why string) error {
	return fmt.Errorf("engine: %w: %s. The other cluster lacks the writes that this node has acknowledged on its own. "+
		"If this node's original directory exists, start it on that one. Otherwise leave it stopped, remove it from "+
		"the other cluster ('paxbench members remove %d') and add a new node; if that cluster has no majority left, "+
		"use 'paxbench refound'. To keep this cluster instead, stop the other one's nodes and remove %s",
		ErrSecondCluster, why, n.c.Node, filepath.Join(n.c.Dir, recovery.FenceFile))
}

// checkFence returns an error if the node has been stopped as a second cluster on this directory.
func (n *Node) checkFence() error {
	why, err := vfs.ReadSmall(n.c.dirFS(), filepath.Join(n.c.Dir, recovery.FenceFile), 4<<10)
	if err != nil {
		return nil // the file is missing or unreadable; opening the log reports an unreadable directory
	}
	return n.secondClusterError(strings.TrimSpace(string(why)))
}

// listensFirst reports whether the node should delay serving, because its belief that it is the only voter may be
// wrong. That is the case if it bootstrapped automatically on an empty directory, or if its directory is a copy.
func (n *Node) listensFirst() bool {
	reg := n.registry.Load()
	v := clusterView{n}.View()
	return reg != nil && v.Alone(n.c.Node) && (n.c.Unattended && n.c.Bootstrap || reg.Copied())
}

// warnIfGrown logs a warning, once, if the node runs with --start alone although membership m has other nodes. After
// losing its data, such a node would bootstrap a second cluster.
func (n *Node) warnIfGrown(m *wire.Membership) {
	if n.fence.alone && len(m.Members)+len(m.ReadReplicas) > 1 && !n.fence.warned.Swap(true) {
		n.log.Warn("the cluster has grown: replace --start alone with --start auto in this node's command (remove " +
			"Config.Bootstrap), or the node will bootstrap a second cluster if it loses its data")
	}
}
