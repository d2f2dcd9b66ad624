package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// linkFindings returns one finding for each pair of nodes that is not connected in both directions. Two followers
// exchange almost nothing, but they need their link as soon as the leader stops.
func (s *Status) linkFindings() (all []Finding) {
	nodes := s.inspectedNodes()
	for i := range nodes {
		for j := range i {
			a, b := &nodes[j], &nodes[i]
			if s.isReadReplica(a.Node) && s.isReadReplica(b.Node) {
				continue
			}
			var f Finding
			var problems []string
			for _, pair := range [][2]*Member{{a, b}, {b, a}} {
				from, to := pair[0], pair[1]
				if _, known := from.link(to.Node); !known && from.mayLackMembers() {
					continue
				}
				l := linkBetween(from, to)
				if l.Error == "" || refusedFor(l, transport.RejectForgotten) && (a.waits() || b.waits()) {
					continue // readinessFindings says what a waiting node needs
				}
				problems = append(problems, fmt.Sprintf("node %d cannot reach node %d: %s", from.Node, to.Node, l.Error))
				// A node also rejects a peer that it cannot dial back, or that cannot dial it in order to recover. The
				// real fault is then in the opposite direction, so prefer the advice for that direction.
				secondary := refusedFor(l, transport.RejectTwin, transport.RejectUnconfirmed) ||
					refusedFor(l, transport.RejectForgotten) && linkBetween(to, from).Reason == ""
				if f.Do == "" || !secondary {
					f.Node, f.Do = s.linkRemedy(from, to, l)
				}
			}
			if f.What = strings.Join(problems, "\n"); f.What != "" {
				all = append(all, f)
			}
		}
	}
	return all
}

// linkBetween returns the state of the connection from one node to another. The connection counts as working only if
// both nodes report that it works.
func linkBetween(from, to *Member) adminapi.Link {
	out, known := from.link(to.Node)
	switch in, told := to.link(from.Node); {
	case !known:
		out.Error = "it does not know that node yet"
	case out.Error == "" && told && !in.Inbound:
		out.Error = "the receiving node gets no data from it"
	}
	return out
}

func (m *Member) link(peer wire.NodeID) (adminapi.Link, bool) {
	if i := slices.IndexFunc(m.Links, func(l adminapi.Link) bool { return l.Peer == peer }); i >= 0 {
		return m.Links[i], true
	}
	return adminapi.Link{}, false
}

// refusedFor reports whether either end refuses the link for one of the given reasons.
func refusedFor(l adminapi.Link, reasons ...transport.Reject) bool {
	return slices.ContainsFunc(reasons, func(r transport.Reject) bool { return r.String() == l.Reason })
}

// belowLowest reports whether the node runs below the lowest level although its build supports it, as v0.9.0 can.
func (m *Member) belowLowest() bool {
	return m.Status.Level < feature.Lowest && m.Status.LevelSupported >= feature.Lowest
}

// linkRemedy returns the node to repair and the advice, for the broken link l between two nodes.
func (s *Status) linkRemedy(from, to *Member, l adminapi.Link) (wire.NodeID, string) {
	is := func(reasons ...transport.Reject) bool { return refusedFor(l, reasons...) }
	behind := from // The node that is further behind, or has no leader, is the one that the cluster is running without.
	if to.Status.Applied < from.Status.Applied || from.Status.Leader != 0 && to.Status.Leader == 0 {
		behind = to
	}
	switch {
	case is(transport.RejectForgotten) && s.situation(behind.Node).CanRecover():
		return behind.Node, "start all members and leave them running: a node that has lost its data recovers from the others"
	case is(transport.RejectForgotten):
		return behind.Node, fmt.Sprintf("start node %d on its latest data directory. If that is lost, %s", behind.Node,
			s.discardRemedy(behind.Node))
	case is(transport.RejectPlain, transport.RejectNoCert, transport.RejectExpired, transport.RejectAuthority,
		transport.RejectIdentity):
		return from.Node, "give each of the two nodes its own valid certificate from the cluster's authority (--tls)"
	case is(transport.RejectVersion) && from.belowLowest() && to.belowLowest():
		return behind.Node, fmt.Sprintf("the cluster is held below level %d, at which the new build cannot run: restart "+
			"the members without --hold-upgrade, or stop all nodes and upgrade them together", feature.Lowest)
	case is(transport.RejectVersion) && supportsLess(from, to):
		return from.Node, upgradeRemedy(from.Node)
	case is(transport.RejectVersion) && supportsLess(to, from):
		return to.Node, upgradeRemedy(to.Node)
	case is(transport.RejectSettings):
		return s.settingsRemedy(from, to)
	case is(transport.RejectTwin, transport.RejectUnconfirmed):
		return from.Node, fmt.Sprintf("if two processes run as node %d, stop the copy. If it has just restarted at a "+
			"new IP address, wait for its name to resolve. Otherwise correct its address in --peers on node %d, and "+
			"restart node %[2]d", from.Node, to.Node)
	case l.Reason != "" && !is(transport.RejectNode, transport.RejectCluster):
		return behind.Node, fmt.Sprintf("fix the cause of the refusal, probably on node %d, and restart that node. "+
			"The logs of both nodes have the details (reason=%s)", behind.Node, l.Reason)
	}
	do := fmt.Sprintf("check the network, firewalls and proxies between the two nodes; the log of node %d names the "+
		"peers that it cannot reach", from.Node)
	if l.Addr != "" && l.Addr != to.Addr {
		do = fmt.Sprintf("node %d dials node %d at %s, but node %[2]d answers this machine at %[4]s. If the first "+
			"address is wrong, correct --peers or --peer-addrs on node %[1]d and restart it", from.Node, to.Node, l.Addr,
			to.Addr)
		if s.changeable() {
			do += fmt.Sprintf(". If node %d has moved, run 'paxbench members move %[1]d=%s'", to.Node, to.Addr)
		}
		do += ". Otherwise check the network between the two nodes"
	}
	return from.Node, do
}

// settingsRemedy handles two nodes that reject each other because a setting differs. It returns the node to repair, or
// 0 if that is unclear, and the advice.
func (s *Status) settingsRemedy(a, b *Member) (wire.NodeID, string) {
	ab, _ := a.link(b.Node)
	ba, _ := b.link(a.Node)
	odd, other := oddOneOut(a, b)
	switch {
	case ab.Origin == "" && ba.Origin == "":
		if odd == nil {
			return 0, "compare the command lines of all nodes, and restart the node whose setting differs from the " +
				"cluster's"
		}
		return odd.Node, fmt.Sprintf("restart the node whose setting differs, probably node %d, with the value that "+
			"the others have. If it refuses to start with that value, %s", odd.Node, s.discardRemedy(odd.Node))
	case odd != nil && other.Status.Leader != 0:
		return odd.Node, fmt.Sprintf("node %d's data differs from the running cluster's. To keep the cluster's "+
			"data, %s. To return to a backup instead, stop all nodes and restore it on each", odd.Node,
			s.discardRemedy(odd.Node))
	case ab.Origin == adminapi.NoOrigin: // blame the node that was not restored, even if such nodes are the majority
		odd, other = a, b
	case ba.Origin == adminapi.NoOrigin:
		odd, other = b, a
	case odd == nil:
		return 0, "decide which backup is the right one, stop all nodes, and restore it on each"
	}
	return odd.Node, fmt.Sprintf("to finish the restore, stop node %d, move its data directory aside, and run 'paxbench "+
		"restore' there with --node, --peers and the same backup as on node %d", odd.Node, other.Node)
}

// oddOneOut guesses which of two nodes has the wrong setting: the one that more peers reject. It returns that node
// first. It returns nil, nil if there is a tie, or if that node has data and the other does not. Otherwise several
// empty nodes with the same mistake could lead the operator to discard the only copy of the data.
func oddOneOut(a, b *Member) (odd, other *Member) {
	if a.mismatches() < b.mismatches() {
		a, b = b, a
	}
	empty := b.Status.Applied == 0 && b.Status.Leader == 0 && !b.auxiliary
	if a.mismatches() == b.mismatches() || empty && a.Status.Applied > 0 {
		return nil, nil
	}
	return a, b
}

// mismatches returns the number of peers whose settings differ from the node's.
func (m *Member) mismatches() (n int) {
	for _, l := range m.Links {
		if refusedFor(l, transport.RejectSettings) {
			n++
		}
	}
	return n
}

// waits reports whether the node must hear from its peers before it starts, because its data directory is empty or a
// copy.
func (m *Member) waits() bool { return m.report != nil && m.report.Waits != "" }
