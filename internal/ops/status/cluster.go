package status

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// This file checks that all nodes belong to the same cluster, that they agree on its members, and that the cluster
// would keep working if one member stopped.

// identityFindings reports each member or target address at which a node of another cluster answers, or a second
// process with a member's node ID.
func (s *Status) identityFindings() (all []Finding) {
	if s.seen == nil {
		return nil
	}
	nodes := s.all()
	for _, addr := range slices.Sorted(maps.Keys(s.seen.nodes)) {
		n := s.seen.nodes[addr]
		i := slices.IndexFunc(nodes, func(m Member) bool { return m.Node == n.Node })
		const dropTarget = "list only this cluster's nodes in --targets. If that process should not be running, stop it"
		var denied *transport.DeniedError
		switch {
		case errors.As(n.err, &denied) && denied.Reason == transport.RejectCluster:
			all = append(all, Finding{What: addr + " belongs to another cluster: it has a different --cluster-id",
				Do: dropTarget})
		case denied != nil || errors.Is(n.err, transport.ErrNoTLS) || errors.Is(n.err, certs.ErrAuthority):
			if !slices.ContainsFunc(nodes, func(m Member) bool { return m.Addr == addr }) {
				all = append(all, Finding{What: addr + " may belong to another cluster: " + admin.Why(n.err),
					Do: dropTarget})
			}
		case n.Foreign(s.seen.uuid):
			f := Finding{What: fmt.Sprintf("node %d at %s belongs to another cluster: its cluster UUID is %s, not %s",
				n.Node, addr, n.Founding, s.seen.uuid), Do: dropTarget}
			if i >= 0 && nodes[i].Addr == addr {
				f.Node, f.Do = n.Node, "check --targets and the node's --data-dir. If the other nodes have the data "+
					"that you want to keep, "+s.discardRemedy(n.Node)
			}
			all = append(all, f)
		case i < 0 && n.Node != 0 && n.Leader == n.Node:
			all = append(all, Finding{What: fmt.Sprintf("node %d at %s is not a member, but acts as a leader", n.Node, addr),
				Do: dropTarget})
		case i >= 0 && n.report != nil && nodes[i].report != nil && n.report.Run != nodes[i].report.Run &&
			nodes[i].Addr != addr:
			s.Notes = slices.DeleteFunc(slices.Clone(s.Notes), func(note string) bool {
				// Drop the survey's note, which mistakes the two processes for one node.
				return strings.HasPrefix(note, addr+" ")
			})
			all = append(all, Finding{n.Node,
				fmt.Sprintf("two processes run as node %d, at %s and at %s", n.Node, nodes[i].Addr, addr),
				"stop the one that is not at the address that the other nodes have in --peers"})
		}
	}
	return all
}

// needed returns the number of members that must vote for the cluster to elect a leader and accept writes.
func (s *Status) needed() int {
	needed := len(s.Members)/2 + 1
	for _, m := range s.Members {
		if m.Answers && !m.foreign {
			needed = max(needed, m.Status.Needed)
		}
	}
	return needed
}

// smallCluster is the largest cluster size at which a majority needs every member. Such a cluster cannot lose a node,
// but still counts as healthy.
const smallCluster = 2

// quorumFindings reports membership changes in progress, and quorums that need every member. Quorum sizes are checked
// for group 1 only. That is enough, because this function and groupFindings report any group whose members differ.
func (s *Status) quorumFindings() (all []Finding) {
	var changing []wire.GroupID
	newest := map[int]wire.Slot{}
	nodes := slices.DeleteFunc(s.inspectedNodes(), func(m Member) bool { return m.mayLackMembers() })
	for _, m := range nodes {
		for i, g := range m.report.Groups {
			newest[i] = max(newest[i], g.Members)
			if id := wire.GroupID(i + 1); g.Changing && !slices.Contains(changing, id) {
				changing = append(changing, id)
			}
		}
	}
	if len(changing) > 0 {
		slices.Sort(changing)
		return []Finding{{What: admin.GroupList(changing) + " in the middle of a membership change",
			Do: "wait until 'paxbench members' has finished. If it was interrupted, run the same command again"}}
	}
	for _, m := range nodes {
		for i, g := range m.report.Groups {
			if g.Members < newest[i] {
				all = append(all, Finding{m.Node,
					fmt.Sprintf("node %d has not learned the latest membership change of group %d", m.Node, i+1),
					"fix its other problems, if any are listed, and check again when it has caught up"})
				break
			}
		}
	}
	if len(all) > 0 {
		return all
	}
	return s.quorumSizeFindings()
}

// quorumSizeFindings reports quorums that need every member.
func (s *Status) quorumSizeFindings() []Finding {
	if slices.ContainsFunc(s.Members, func(m Member) bool { return m.mismatches() > 0 }) {
		return nil // linkFindings names the setting that differs
	}
	if len(s.Members) <= smallCluster || s.needed() < len(s.Members) {
		return nil
	}
	return []Finding{{What: fmt.Sprintf("no failure is tolerated: a quorum needs all %d members", len(s.Members)),
		Do: "--quorum is fixed at bootstrap, so move the data to a new cluster: 'paxbench backup', then " +
			"'paxbench restore' on every node, with --node, --peers and --quorum majority"}}
}

// readinessFindings returns a finding for each node that is not ready, unless one of the known findings already
// explains why.
func (s *Status) readinessFindings(known []Finding) (all []Finding) {
	for _, m := range s.all() {
		add := func(do, what string, args ...any) {
			all = append(all, Finding{m.Node, fmt.Sprintf("node %d ", m.Node) + fmt.Sprintf(what, args...), do})
		}
		switch {
		case m.reportErr != nil:
			add("check again. If it still fails, see the node's log", "could not be checked: %s", admin.Why(m.reportErr))
		case m.waits() && !m.foreign:
			do := "fix the problems listed above. If it still waits, "
			if !s.allAnswer() {
				do = "start the members that do not answer, and " + do
			}
			if s.situation(m.Node).CanRecover() || s.Leader == 0 {
				do += "do as its message says"
			} else {
				do += s.discardRemedy(m.Node)
			}
			add(do, "does not take part yet: %s", m.report.Waits)
		case m.report == nil || s.Leader == 0 || concerns(known, m.Node):
		case busyGroup(&m) != "":
			add(busyRemedy, "has not returned from %s for a second or more", busyGroup(&m))
		case m.report.NotReady != "" && (m.report.Diverged == "" || s.noMajority() == ""): // see divergenceFindings
			add("leave it running, and check again. If it makes no progress, see its log", "is not ready: %s",
				m.report.NotReady)
		}
	}
	return all
}

// busyGroup returns the name and group of a state machine call that hangs on node m, or "" if no call hangs.
func busyGroup(m *Member) string {
	for i, g := range m.report.Groups {
		if g.Busy != "" {
			return fmt.Sprintf("%s in group %d", g.Busy, i+1)
		}
	}
	return ""
}

// concerns reports whether any of the findings is about the given node.
func concerns(findings []Finding, id wire.NodeID) bool {
	return slices.ContainsFunc(findings, func(f Finding) bool { return f.Node == id })
}

func (s *Status) isReadReplica(id wire.NodeID) bool {
	return slices.ContainsFunc(s.ReadReplicas, func(m Member) bool { return m.Node == id })
}
