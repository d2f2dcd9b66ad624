package fault

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// These targets name roles. They are resolved to nodes when the fault is injected.
const (
	TargetLeader    = "leader"
	TargetFollower  = "follower"
	TargetFollowers = "followers"
	TargetMinority  = "minority"
	TargetHalf      = "half"
	TargetAll       = "all"
)

// targets holds the help text for each role.
var targets = []struct{ name, help string }{
	{TargetLeader, "the leader at the time the fault is injected"},
	{TargetFollower, "one follower, picked at random using the seed"},
	{TargetFollowers, "every node except the leader"},
	{TargetMinority, "the largest minority that includes the leader"},
	{TargetHalf, "half of the nodes, rounded down, including the leader; with four nodes, neither half is a majority"},
	{TargetAll, "every node"},
}

const targetForm = "leader, follower, followers, minority, half, all, and nodes by number as in node2 or node1/node3"

// parseTarget validates a target and returns its canonical form.
func (k *kind) parseTarget(text string) (string, error) {
	if k.target == "" {
		return "", fmt.Errorf("%s takes no target: %q", k.name, text)
	}
	for _, t := range targets {
		if t.name == text {
			return text, nil
		}
	}
	nodes, err := parseNodes(text)
	if err != nil {
		return "", err
	}
	return formatNodes(nodes), nil
}

func parseNodes(text string) ([]wire.NodeID, error) {
	var nodes []wire.NodeID
	for part := range strings.SplitSeq(text, "/") {
		n, err := strconv.ParseUint(strings.TrimPrefix(part, "node"), 10, 32)
		if err != nil || n == 0 {
			return nil, fmt.Errorf("unknown target %q; there are %s", text, targetForm)
		}
		nodes = append(nodes, wire.NodeID(n))
	}
	slices.Sort(nodes)
	return slices.Compact(nodes), nil
}

func formatNodes(nodes []wire.NodeID) string {
	return units.List(nodes, "/", func(n wire.NodeID) string { return fmt.Sprintf("node%d", n) })
}

// checkTarget returns an error if the fault's target makes no sense in a cluster of the given size.
func (f Fault) checkTarget(nodes int) error {
	k := kindOf(f.Kind)
	size := nodes
	switch f.Target {
	case "", TargetAll:
	case TargetLeader:
		size = 1
	case TargetFollower, TargetFollowers:
		if nodes == 1 {
			return fmt.Errorf("a cluster of one has no follower; use --nodes 3 or target the leader")
		}
		size = 1
	case TargetMinority:
		if size = (nodes - 1) / 2; size == 0 {
			return fmt.Errorf("a cluster of %d has no minority; use --nodes 3", nodes)
		}
	case TargetHalf:
		size = nodes / 2
	default:
		named, err := parseNodes(f.Target)
		if err != nil {
			return err
		}
		if last := named[len(named)-1]; int(last) > nodes {
			return fmt.Errorf("there is no node %d in a cluster of %d", last, nodes)
		}
		size = len(named)
	}
	if f.Kind == Replace && (size != 1 || f.Target == TargetFollowers || nodes < 3) {
		return fmt.Errorf("it replaces one node, in a cluster of at least 3")
	}
	if k.needsOthers && (size == 0 || size >= nodes) {
		return fmt.Errorf("in a cluster of %d, target %s leaves no node on the other side of the cut", nodes, f.Target)
	}
	return nil
}

// byRole reports whether the target depends on which node is the leader.
func (f Fault) byRole() bool {
	return slices.Contains([]string{TargetLeader, TargetFollower, TargetFollowers, TargetMinority, TargetHalf},
		f.Target)
}

// victims resolves the target to nodes, given the current leader. Followers are picked using rng, so the same seed
// picks the same positions in the list of followers.
func (f Fault) victims(leader wire.NodeID, nodes int, rng *rand.Rand) []wire.NodeID {
	var all, others []wire.NodeID
	for i := range nodes {
		node := wire.NodeID(i + 1)
		all = append(all, node)
		if node != leader {
			others = append(others, node)
		}
	}
	with := func(n int) []wire.NodeID {
		rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
		return append([]wire.NodeID{leader}, others[:n-1]...)
	}
	switch f.Target {
	case "", TargetAll:
		return all
	case TargetLeader:
		return []wire.NodeID{leader}
	case TargetFollower:
		return []wire.NodeID{others[rng.IntN(len(others))]}
	case TargetFollowers:
		return others
	case TargetMinority:
		return with((nodes - 1) / 2)
	case TargetHalf:
		return with(max(nodes/2, 1))
	}
	named, _ := parseNodes(f.Target) // ParseFault has already validated the target
	return named
}
