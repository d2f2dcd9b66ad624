package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// This file decides which cluster is the real one if nodes with the same cluster ID report different cluster UUIDs. That
// happens if a cluster was bootstrapped again and an old node was overlooked, or if a node that lost its data has
// bootstrapped on its own. The rule is:
//
//   - The real cluster is the one in which the most nodes answer. A command that only looks describes that one.
//   - A command that acts must be certain: no other cluster has as many nodes, and a target belongs to this one.
//   - Only the nodes that the targets' own clusters report are asked. Otherwise one stray node at a member's address
//     could lead to a larger cluster that the caller never meant.
//
// A client (engine/client/poll.go) must decide without waiting for all nodes. It also goes by the number of nodes, but
// ignores a leader only if a larger cluster has a majority.

// of returns the answers that are not foreign to the cluster with the given UUID.
func (all Conns) of(uuid string) Conns {
	return all.Where(func(c *Conn) bool { return c.Node != 0 && !c.Foreign(uuid) })
}

// count returns the number of nodes that have the UUID. A node may answer at several addresses.
func (all Conns) count(uuid string) int {
	ids := map[wire.NodeID]bool{}
	for _, c := range all {
		if c.Node != 0 && c.Founding == uuid {
			ids[c.Node] = true
		}
	}
	return len(ids)
}

// Largest returns the UUID that the most nodes have, or "" if none has one. A target breaks a tie, and then a leader.
func (all Conns) Largest() (uuid string) {
	best := 0
	for _, c := range all {
		weight := 4 * all.count(c.Founding)
		if all.hasTarget(c.Founding) {
			weight += 2
		}
		if c.Leader == c.Node {
			weight++
		}
		if c.Founding != "" && (weight > best || weight == best && c.Founding < uuid) {
			uuid, best = c.Founding, weight
		}
	}
	return uuid
}

func (all Conns) hasTarget(uuid string) bool {
	return slices.ContainsFunc(all, func(c *Conn) bool { return c.Target && c.Node != 0 && c.Founding == uuid })
}

// Certain reports whether a command may act on the cluster with the given UUID.
func (all Conns) Certain(uuid string) bool {
	named := all.hasTarget(uuid)
	return !slices.ContainsFunc(all, func(c *Conn) bool {
		return c.Founding != "" && c.Founding != uuid && (!named || all.count(c.Founding) >= all.count(uuid))
	})
}

// targeted reports whether c may be in the same cluster as a target.
func (all Conns) targeted(c *Conn) bool {
	return slices.ContainsFunc(all.of(c.Founding), func(t *Conn) bool { return t.Target })
}

// ErrSeveralClusters means that it is not certain which cluster the caller means.
var ErrSeveralClusters = errors.New("the nodes belong to different clusters with the same ID")

// SeveralClusters returns an ErrSeveralClusters that lists the nodes.
func (all Conns) SeveralClusters() error {
	list := ""
	for _, c := range all.of("") {
		list += fmt.Sprintf("\n  %v has cluster UUID %s", c, cmp.Or(c.Founding, "none"))
	}
	return fmt.Errorf("%w:%s\n  stop the nodes that are left over from another cluster, or correct --targets",
		ErrSeveralClusters, list)
}

// checkDuplicateIDs returns an error if two different nodes have the same ID, and either both are targets or their UUIDs
// do not tell them apart. One node that is reachable at two addresses is not an error; it can be recognized because both
// answers report the same address for the node itself.
func (all Conns) checkDuplicateIDs(id wire.ClusterID) error {
	for i, a := range all {
		for _, b := range all[:i] {
			if a.Node == b.Node && a.Members[a.Node] != b.Members[a.Node] &&
				(a.Target && b.Target || !a.Foreign(b.Founding)) {
				return fmt.Errorf("cluster: %s and %s both answer as node %d of cluster %d, "+
					"but are different nodes: two clusters have this id; list the nodes of only one of them",
					min(a.Addr, b.Addr), max(a.Addr, b.Addr), a.Node, id)
			}
		}
	}
	return nil
}
