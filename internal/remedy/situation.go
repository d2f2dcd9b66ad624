package remedy

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// MinMembers is the size of the smallest cluster that keeps a majority without one of its nodes.
const MinMembers = 3

// Situation is a node's role in its cluster. It converts to and from api.Situation, which documents the fields.
type Situation struct {
	Node    wire.NodeID
	Members []wire.NodeID
	Changed bool
	Removed bool
	Whole   bool

	ReadReplica bool
	NeedsAll    bool

	Level int // no remedy depends on it

	StateMachineName string
}

// NeedsAll reports whether a recovery that needs the answers of quorum other nodes can never finish among so many voters.
func NeedsAll(voters, quorum int) bool { return quorum >= voters }

// Running returns the situation of a running node whose newest configuration is m, and whose recovery needs the answers of
// quorum other nodes.
func Running(node wire.NodeID, m *wire.Membership, changed bool, quorum int) Situation {
	s := Situation{Node: node, Changed: changed, Whole: len(m.Members) > 0}
	for _, member := range m.Members {
		s.Members = append(s.Members, member.Node)
	}
	s.ReadReplica = m.HasReadReplica(node)
	s.NeedsAll = m.Has(node) && NeedsAll(len(m.Members), quorum)
	return s
}

// Alone reports whether the node is certainly the only member.
func (s Situation) Alone() bool { return s.Whole && s.knowsOnlyItself() }

func (s Situation) knowsOnlyItself() bool { return len(s.Members) == 1 && s.Members[0] == s.Node }

// mayBeJoining reports whether the node knows of no configuration that has added it.
func (s Situation) mayBeJoining() bool {
	return !s.Removed && !s.ReadReplica && !slices.Contains(s.Members, s.Node)
}

// CanRecover reports whether the node can recover its votes from its peers, if enough of them are intact.
func (s Situation) CanRecover() bool { return !s.NeedsAll && !s.Removed && !s.knowsOnlyItself() }

// CanBeReplaced reports whether the other members form a quorum without this node. It is true if the members are unknown.
func (s Situation) CanBeReplaced() bool {
	if !slices.Contains(s.Members, s.Node) {
		return true
	}
	return len(s.Members) >= MinMembers && (s.Changed || !s.NeedsAll)
}
