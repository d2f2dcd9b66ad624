package adminapi

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// This file decides which cluster is the real one if nodes with the same cluster ID report different cluster UUIDs.
// That happens if a cluster was bootstrapped again and an old node was overlooked, or if a node that lost its data has
// bootstrapped on its own. The other nodes reject such a node, but clients and commands can still reach it.
//
// The real cluster is the one in which the most nodes answer. Callers differ only in how much evidence they need:
//
//   - A command that only looks describes the Largest cluster.
//   - A command that acts must be Certain: no other cluster has as many nodes, and a target belongs to this one.
//   - A client cannot wait for all nodes. It believes a leader unless it is Outvoted by a larger cluster with a majority.
//
// A node that joins does not count nodes; see Seeds.

// CensusAnswer is what a node says about itself.
type CensusAnswer struct {
	Node    wire.NodeID
	UUID    string // "" if the node has none
	Members map[wire.NodeID]string
	Leads   bool
	Target  bool // the user has named the node's address

	// Only Seeds uses these fields.
	ReadReplicas map[wire.NodeID]string
	OtherID      bool // the node has refused the connection, because it has another cluster ID
}

func (a CensusAnswer) answered() bool { return a.Node != 0 || a.UUID != "" || a.OtherID }

// Excludes reports whether a has a cluster UUID, and other is not in that cluster. A node without a UUID may be in
// a different cluster that has just been bootstrapped.
func (a CensusAnswer) Excludes(other CensusAnswer) bool { return a.UUID != "" && other.UUID != a.UUID }

// Census holds the answers so far. A node may answer at several addresses.
type Census []CensusAnswer

// nodes returns the IDs of the nodes that belong to the cluster with the given UUID, each once.
func (c Census) nodes(uuid string) (ids []wire.NodeID) {
	for _, a := range c {
		if a.UUID == uuid && !slices.Contains(ids, a.Node) {
			ids = append(ids, a.Node)
		}
	}
	return ids
}

// Votes returns how many of the members have answered as part of the cluster with the given UUID.
func (c Census) Votes(uuid string, members map[wire.NodeID]string) (n int) {
	for _, id := range c.nodes(uuid) {
		if _, member := members[id]; member {
			n++
		}
	}
	return n
}

// HasMajority reports whether most of the members have answered as part of the cluster with the given UUID.
func (c Census) HasMajority(uuid string, members map[wire.NodeID]string) bool {
	return 2*c.Votes(uuid, members) > len(members)
}

// Outvoted reports whether a majority of another cluster has answered, with more members than own's cluster.
func (c Census) Outvoted(own CensusAnswer) bool {
	return slices.ContainsFunc(c, func(a CensusAnswer) bool {
		return a.Excludes(own) && c.HasMajority(a.UUID, a.Members) &&
			c.Votes(a.UUID, a.Members) > c.Votes(own.UUID, own.Members)
	})
}

// Largest returns the UUID that the most nodes have, or "" if none has one. A target breaks a tie, and then a leader.
// Read replicas count too, but an Outvoted cluster is never chosen.
func (c Census) Largest() (uuid string) {
	best := 0
	for _, a := range c {
		weight := 4 * len(c.nodes(a.UUID))
		if c.hasTarget(a.UUID) {
			weight += 2
		}
		if a.Leads {
			weight++
		}
		if a.UUID != "" && !c.Outvoted(a) && (weight > best || weight == best && a.UUID < uuid) {
			uuid, best = a.UUID, weight
		}
	}
	return uuid
}

func (c Census) hasTarget(uuid string) bool {
	return slices.ContainsFunc(c, func(a CensusAnswer) bool { return a.Target && a.UUID == uuid })
}

// Certain reports whether a command may act on the cluster with the given UUID.
func (c Census) Certain(uuid string) bool {
	named := c.hasTarget(uuid)
	return !slices.ContainsFunc(c, func(a CensusAnswer) bool {
		if a.UUID == uuid {
			return c.Outvoted(a)
		}
		return a.UUID != "" && (!named || len(c.nodes(a.UUID)) >= len(c.nodes(uuid)))
	})
}
