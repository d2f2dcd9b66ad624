package operate

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/admin"
)

// aloneWarnings returns a warning for each node that still runs with --start alone although its cluster has grown.
func aloneWarnings(found *admin.Found) (warnings []string) {
	nodes := found.All()
	for _, n := range nodes {
		if len(nodes) > 1 && n.Err == nil && n.Status.StartsAlone {
			warnings = append(warnings, fmt.Sprintf("node %d runs with --start alone. Change that to --start auto, or "+
				"the node will bootstrap a second cluster if it loses its data", n.Node))
		}
	}
	return warnings
}

// mayHaveBeenAlone reports whether the cluster may have had a single node before this addition, which means that it now
// has at most two.
func (m *MembersAnswer) mayHaveBeenAlone() bool {
	return slices.ContainsFunc(m.Configurations, func(c engine.Membership) bool {
		return len(c.Members)+len(c.ReadReplicas) <= 2
	})
}
