package admission

import (
	"fmt"
	"time"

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

// newFor is the period after its bootstrap during which a cluster with several voters stops if it finds that another
// cluster with the same ID exists.
const newFor = time.Minute

// noteBootstrap restarts the period newFor while the node has no cluster UUID, because it may wait for days before its
// bootstrap. Call it before each step that can end that wait.
func (a *Controller) noteBootstrap() {
	if uuid, _ := a.UUID(); uuid == 0 {
		a.bootstrappedAt.Store(a.host.Now())
	}
}

// ForeignPeer implements identity.Cluster.
func (a *Controller) ForeignPeer(peer wire.NodeID, serving bool) {
	bootstrapped := a.c.AutoBootstrap || a.c.Bootstrap && !a.c.Join
	isNew := bootstrapped && !a.c.Simulated // a simulated cluster never gets older than newFor
	age := time.Duration(a.host.Now() - a.bootstrappedAt.Load())
	if (a.alone() || isNew && age < newFor) && (serving || isNew && a.automatic()) {
		a.host.Fence(fmt.Sprintf("node %d belongs to a cluster with another UUID in which node %d at this address is "+
			"or was a member, but this data directory is not that member's", peer, a.c.Node))
	}
}

// Outgrown implements identity.Cluster. It stops this node if it believes that it is the only voter while the peer is a
// voter too. A sole voter takes part in every membership change, so it can have missed one only if its directory is an
// outdated copy.
func (a *Controller) Outgrown(peer wire.NodeID) {
	g := a.groups[0]
	if !a.leads(g) {
		return
	}
	g.Barrier(func() {
		if m := g.Members(); len(m.Voters) == 1 && !m.Newest().Removes(peer) {
			a.host.Fence(fmt.Sprintf("node %d is a voter of this cluster, but this data directory is an older copy "+
				"in which node %d is the only one", peer, a.c.Node))
		}
	})
}

// automatic reports whether this run has bootstrapped its directory without an operator's decision.
func (a *Controller) automatic() bool { return a.c.AutoBootstrap || a.c.Unattended && a.c.Bootstrap }

// alone reports whether this node believes that it is the only voter.
func (a *Controller) alone() bool {
	v := a.View()
	return v.Alone(a.c.Node)
}

// ListensFirst reports whether the node should delay serving, because its belief that it is the only voter may be
// wrong. That is the case if it bootstrapped automatically on an empty directory, or if its directory is a copy.
func (a *Controller) ListensFirst() bool {
	return a.registry != nil && a.alone() && (a.automatic() || a.Copied())
}

// StartsAlone returns Config.StartsAlone.
func (a *Controller) StartsAlone() bool { return a.c.StartsAlone }

// warnIfGrown logs a warning, once, if the node runs with --start alone although membership m has other nodes. After
// losing its data, such a node would bootstrap a second cluster.
func (a *Controller) warnIfGrown(m *wire.Membership) {
	if a.c.StartsAlone && len(m.Members)+len(m.ReadReplicas) > 1 && !a.warnedGrown.Swap(true) {
		a.c.Log.Warn("the cluster has grown: add --join-via with the addresses of all voters to this node's command (in Go, " +
			"remove Config.Bootstrap), or the node will bootstrap a second cluster if it loses its data")
	}
}
