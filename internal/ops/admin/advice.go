package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// This file holds what several commands tell the operator about a cluster.

// NodeList returns text such as "node 2" or "nodes 1, 3".
func NodeList(ids []wire.NodeID) string {
	text := strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
	if len(ids) == 1 {
		return "node " + text
	}
	return "nodes " + text
}

// GroupList returns the start of a sentence about the given groups, such as "groups 2, 5 are". It lists at most five
// IDs.
func GroupList(ids []wire.GroupID) string {
	const most = 5
	text := units.List(ids[:min(len(ids), most)], ", ", func(id wire.GroupID) string { return fmt.Sprint(id) })
	if len(ids) == 1 {
		return "group " + text + " is"
	}
	if more := len(ids) - most; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return "groups " + text + " are"
}

// Unfinished returns the groups whose membership differs from the most common one.
func Unfinished(all []engine.GroupsMembers) (groups []wire.GroupID) {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b engine.GroupsMembers) int { return len(b.Groups) - len(a.Groups) })
	for _, m := range all[min(1, len(all)):] {
		groups = append(groups, m.Groups...)
	}
	slices.Sort(groups)
	return groups
}

// AloneWarnings returns a warning for each node that still runs with --start alone although its cluster has grown.
func AloneWarnings(nodes []Replica) (warnings []string) {
	for _, n := range nodes {
		if len(nodes) > 1 && n.Err == nil && n.Status.StartsAlone {
			warnings = append(warnings, fmt.Sprintf("node %d runs with --start alone. Add --join-via with the "+
				"addresses of all voters, or the node will bootstrap a second cluster if it loses its data", n.Node))
		}
	}
	return warnings
}
