package diagnose

import (
	"fmt"
	"maps"
	"slices"
)

// joinerFindings names each node that is waiting to be added or promoted.
func (s *Status) joinerFindings() (all []Finding) {
	if s.seen == nil {
		return nil
	}
	for _, addr := range slices.Sorted(maps.Keys(s.seen.nodes)) {
		n := s.seen.nodes[addr]
		if n.report == nil || n.Foreign(s.seen.uuid) {
			continue
		}
		for _, j := range n.report.Joining {
			votes := slices.ContainsFunc(s.Members, func(m Member) bool { return m.Node == j.Node })
			if votes || concerns(all, j.Node) {
				continue
			}
			all = append(all, Finding{Node: j.Node,
				What: fmt.Sprintf("node %d at %s is waiting to join: %s", j.Node, j.Addr, j.Reason),
				Do: fmt.Sprintf("wait if it is catching up. Otherwise correct the network or its flags, or cancel it for "+
					"good with 'members remove %d'", j.Node)})
		}
	}
	return all
}
