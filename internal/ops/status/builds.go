package status

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// buildFindings reports what the nodes have found out about the builds of a typed state machine.
func (s *Status) buildFindings() (all []Finding) {
	var diverged []wire.NodeID
	for _, m := range s.all() {
		if m.report == nil {
			continue
		}
		b := m.report.Build
		if b.Objection != "" {
			all = append(all, Finding{m.Node, fmt.Sprintf("node %d takes no snapshots and holds the upgrade back, so its "+
				"log keeps growing", m.Node), b.Objection})
		}
		if len(b.OtherSchema) > 0 {
			all = append(all, Finding{m.Node, fmt.Sprintf("the upgrade waits: node %d has the same state machine version "+
				"as %s, but other declarations", m.Node, admin.NodeList(b.OtherSchema)), "run the same build on all nodes"})
		}
		if b.Diverged {
			diverged = append(diverged, m.Node)
		}
	}
	if f, migrates := s.dropFinding(); migrates {
		all = append(all, f)
	}
	// divergenceFindings misses a node that has stopped, and a state that takes too long to hash.
	if diverged != nil && s.divergenceFindings() == nil {
		all = append(all, Finding{What: admin.NodeList(diverged) + " found a peer with another state at the last comparison",
			Do: "their logs name the group and the peer. Run the same deterministic build on all nodes, and discard the " +
				`state of the node that is wrong: see "Repair a divergence" in docs/operate/monitoring.md. ` +
				"After a repair, check again in a minute"})
	}
	return all
}

// dropNotes reports dropped values if no migration is pending. That needs no attention, because a new counter does it.
func (s *Status) dropNotes() []string {
	if f, migrates := s.dropFinding(); f.What != "" && !migrates {
		return []string{f.What + "; " + f.Do}
	}
	return nil
}

// dropFinding returns the zero Finding unless values are dropped from a new field.
func (s *Status) dropFinding() (f Finding, migrates bool) {
	for _, m := range s.all() {
		if m.report != nil && m.report.Build.Dropped != "" {
			f.What = fmt.Sprintf("commands fill the new field %s, whose values are dropped until the version rises, and no "+
				"node runs the previous build", m.report.Build.Dropped)
			f.Do = "if they also keep that data in the old fields, finish the upgrade. Otherwise go back to the previous " +
				"build now, because the next snapshot makes the loss final"
			return f, m.report.Build.Migrates
		}
	}
	return f, false
}
