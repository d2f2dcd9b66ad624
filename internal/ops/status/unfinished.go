package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// unfinishedFindings names each membership change that only some groups have made.
func (s *Status) unfinishedFindings() (all []Finding) {
	for _, u := range s.unfinishedChanges() {
		all = append(all, Finding{
			What: fmt.Sprintf("the change '%s' has not reached %d of %d groups", u.Change, u.Lacking, s.Groups.Count),
			Do:   s.unfinishedRemedy(u)})
	}
	if len(all) > 0 || len(s.Groups.Unfinished) == 0 {
		return all
	}
	// The nodes run v0.9.0, or none of them belongs to every group.
	return []Finding{{What: fmt.Sprintf("%s configured with different members than the rest: a membership "+
		"change has not reached all groups", admin.GroupList(s.Groups.Unfinished)),
		Do: "run the same 'paxbench members add', 'promote', 'remove' or 'move' again to continue it"}}
}

// unfinishedChanges returns the list of the node that knows the latest changes.
func (s *Status) unfinishedChanges() (changes []adminapi.Unfinished) {
	var latest wire.Slot
	for _, m := range s.inspectedNodes() {
		var known wire.Slot
		for _, g := range m.report.Groups {
			known += g.Members
		}
		if known > latest || known == latest && len(changes) == 0 {
			latest = known
			changes = m.report.Unfinished
		}
	}
	return changes
}

// unfinishedRemedy returns the command that continues a change, and what it needs.
func (s *Status) unfinishedRemedy(u adminapi.Unfinished) string {
	command := "paxbench members " + strings.Replace(u.Change, " replica", " --replica", 1)
	if u.Group != 0 {
		command += fmt.Sprintf(" --group %d", u.Group)
	}
	command += " " + s.targetFlags()
	ch, _ := adminapi.ParseChange(u.Change)
	id := max(ch.Add.Node, ch.Promote, ch.Move.Node)
	silent := slices.ContainsFunc(s.all(), func(m Member) bool { return m.Node == id && !m.Answers })
	switch {
	case ch.Remove != 0:
		return fmt.Sprintf("finish it before you stop node %d:\n%s", ch.Remove, command)
	case ch.Move.Node != 0 && silent:
		return fmt.Sprintf("start node %d, and run 'paxbench members move' with the address at which it listens", id)
	case ch.Move.Node != 0:
		return "finish it:\n" + command
	}
	do := "finish it"
	if silent {
		do = fmt.Sprintf("start node %d with the same command line, even if it has lost its directory. Then finish the change", id)
	}
	if ch.Add.Node != 0 {
		do += ", unless the node has --join-via and does that itself"
	}
	return fmt.Sprintf("%s:\n%s\nor give the node up:\npaxbench members remove %d %s", do, command, id, s.targetFlags())
}
