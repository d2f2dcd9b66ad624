package members

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// Text prints each configuration with one line per member.
func (m *Answer) Text(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	switch {
	case m.Unchanged:
		fmt.Fprintf(t, "%s: nothing was changed, because it is already in effect\n", m.Change)
	case m.Change != "" && m.Group != 0:
		fmt.Fprintf(t, "%s: done in group %d only\n", m.Change, m.Group)
	case m.Change != "" && m.Groups > 1:
		fmt.Fprintf(t, "%s: done in all %d groups\n", m.Change, m.Groups)
	case m.Change != "":
		fmt.Fprintf(t, "%s: done\n", m.Change)
	case m.Groups > 1:
		fmt.Fprintf(t, "%d groups; this is group 1\n", m.Groups)
	}
	if len(m.Unfinished) > 0 {
		fmt.Fprintf(t, "%s configured with different members: repeat the interrupted change\n", admin.GroupList(m.Unfinished))
	}
	if m.Node != m.Leader {
		fmt.Fprintf(t, "no leader was found; this is node %d's view\n", m.Node)
	}
	for i, c := range m.Configurations {
		state := "in effect"
		if i > 0 {
			state = "chosen, not in effect yet"
		}
		if len(c.Members) == 0 {
			fmt.Fprintln(t, "the node is joining and does not know the members yet")
			continue
		}
		from := "since bootstrap"
		if c.Slot != 0 {
			from = fmt.Sprintf("for slots from %d on, chosen in slot %d", c.From, c.Slot)
		}
		fmt.Fprintf(t, "%d members, %s, %s\n", len(c.Members), state, from)
		for _, id := range slices.Sorted(maps.Keys(c.Members)) {
			line := fmt.Sprintf("  node %d\t%s\t%s", id, c.Members[id], m.role(id))
			fmt.Fprintln(t, strings.TrimRight(line, "\t"))
		}
		for _, id := range slices.Sorted(maps.Keys(c.ReadReplicas)) {
			fmt.Fprintf(t, "  node %d\t%s\t%s\n", id, c.ReadReplicas[id],
				strings.TrimRight("read replica, "+m.role(id), ", "))
		}
	}
	return t.Flush()
}

// role returns the annotation that follows a member's address in the listing, such as "leader".
func (m *Answer) role(id wire.NodeID) string {
	words := []string{}
	if id == m.Leader {
		words = append(words, "leader")
	}
	for _, s := range m.Nodes {
		if s.Node == id && !s.Answers {
			words = append(words, "does not answer: "+s.Error)
		}
	}
	return strings.Join(words, ", ")
}
