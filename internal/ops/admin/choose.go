package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// This file applies the rule of adminapi.Census to the answers of a survey. Only the nodes that the targets' own clusters
// report are asked. Otherwise one stray node at a member's address could lead to a larger cluster that the caller never
// meant.

// of returns the answers that are not foreign to the cluster with the given UUID.
func (all Conns) of(uuid string) Conns {
	return all.Where(func(c *Conn) bool { return c.Node != 0 && !c.Foreign(uuid) })
}

// Census returns the answers for deciding which cluster is the real one. A node without a UUID counts for no cluster.
func (all Conns) Census() (answers adminapi.Census) {
	for _, c := range all.of("") {
		answers = append(answers, adminapi.CensusAnswer{Node: c.Node, UUID: c.Founding, Members: c.Members,
			Leads: c.Leader == c.Node, Target: c.Target})
	}
	return answers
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
