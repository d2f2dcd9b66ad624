package status

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// dialerFindings reports a cluster that dials the nodes, although none of its members was asked. It may be the real one.
func (s *Status) dialerFindings() []Finding {
	for _, m := range s.inspectedNodes() {
		if m.report == nil || m.report.Dialer == nil || s.seen.hasCluster(m.report.Dialer.UUID) {
			continue
		}
		d := m.report.Dialer
		return []Finding{{
			What: fmt.Sprintf("another cluster with this ID expects one of its members at %s: its node %d has dialed that "+
				"address, with cluster UUID %s", m.Addr, d.Node, d.UUID),
			Do: "add that cluster's nodes to --targets. If it has the data that you want to keep, stop the nodes listed " +
				"here, and start them on their original directories, or else on empty ones. Otherwise stop its nodes"}}
	}
	return nil
}

// hasCluster reports whether a node with the given cluster UUID has answered.
func (in *inspection) hasCluster(uuid string) bool {
	for _, n := range in.nodes {
		if n.Founding == uuid {
			return true
		}
	}
	return false
}

// unlistedVoterNotes warns of each node that could bootstrap a cluster without asking every voter.
func (s *Status) unlistedVoterNotes() (notes []string) {
	for _, m := range s.inspectedNodes() {
		if m.report == nil || len(m.report.Start.AloneVia) < 2 { // with one address, it never bootstraps
			continue
		}
		via := m.report.Start.AloneVia
		var unlisted []wire.NodeID
		for _, voter := range s.Members {
			l, known := m.link(voter.Node)
			if known && !slices.Contains(via, l.Addr) && !slices.Contains(via, voter.Addr) {
				unlisted = append(unlisted, voter.Node)
			}
		}
		if unlisted != nil {
			notes = append(notes, fmt.Sprintf("node %d runs with --start alone, and its --join-via lacks the address of %s. "+
				"List every voter or remove --start alone, or it may bootstrap a second cluster if the listed nodes lose "+
				"their data", m.Node, admin.NodeList(unlisted)))
		}
	}
	return notes
}
