package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/units"
)

// leadsColumn is the index of the LEADS column, just before LAG. The column only appears for a multi-group cluster.
const leadsColumn = 6

// Text formats the status for humans: a summary line, a table of the members, and the findings.
func (s *Status) Text() string {
	var b strings.Builder
	answer, propose := 0, 0
	for _, m := range s.Members {
		if m.Answers {
			answer++
			if m.Status.Role == "proposer" {
				propose++
			}
		}
	}
	leads := fmt.Sprintf("node %d leads in epoch %v", s.Leader, s.Epoch)
	switch {
	case s.Groups != nil:
		leads = s.Groups.text()
	case s.Leader == 0:
		leads = "no leader"
	case propose == 1: // only basic mode has the "proposer" role
		leads = fmt.Sprintf("node %d proposes", s.Leader)
	case propose > 1:
		leads = fmt.Sprintf("%d nodes propose", propose)
	}
	state := map[string]string{StateOK: "nothing needs attention",
		StateAttention: "it works, but something needs attention", StateNoWrites: "IT ACCEPTS NO WRITES"}[s.State]
	switch {
	case s.State != StateOK:
	case !s.MayStopOne:
		state += ", but no failure is tolerated: the cluster needs every member"
	case len(s.Unchecked) > 0:
		state += ", but not everything could be checked"
	default:
		state += ", and any one node may be stopped"
	}
	if len(s.Repairs) > 0 {
		state += "; review the REPAIRS below"
	}
	answers := fmt.Sprintf("%d of %d members answer", answer, len(s.Members))
	if s.onlyJoiners() {
		answers = "no member answers"
	}
	fmt.Fprintf(&b, "cluster %d: %s; %s; %s\n\n", s.Cluster, leads, answers, state)
	t := render.Table{
		Head: []string{"NODE", "ADDRESS", "ROLE", "BUILD", "UP", "APPLIED", "LAG", "SNAPSHOT", "LOG", "DISK FREE"},
		Left: map[int]bool{1: true, 2: true, 3: true},
	}
	if s.Groups != nil {
		t.Head = slices.Insert(t.Head, leadsColumn, "LEADS")
	}
	for _, m := range s.all() {
		cells := m.cells()
		if s.Groups != nil && len(cells) > leadsColumn {
			cells = slices.Insert(cells, leadsColumn, units.Count(float64(m.Leads)))
		}
		t.Add(cells...)
	}
	b.WriteString(t.Text() + s.storeTable() + s.memoryText() + s.levelsText())
	writeFindings(&b, "ATTENTION", s.Attention)
	writeFindings(&b, "REPAIRS", s.Repairs)
	if len(s.Unchecked) > 0 {
		b.WriteString("\nNOT CHECKED\n  " + strings.Join(s.Unchecked, "\n  ") + "\n")
	}
	for _, n := range s.Notes {
		fmt.Fprintf(&b, "\nnote: %s\n", n)
	}
	return b.String()
}

func writeFindings(b *strings.Builder, title string, findings []Finding) {
	if len(findings) > 0 {
		fmt.Fprintf(b, "\n%s\n", title)
	}
	for _, f := range findings {
		fmt.Fprintf(b, "  %s\n    %s\n", strings.ReplaceAll(f.What, "\n", "\n  "), strings.ReplaceAll(f.Do, "\n", "\n      "))
	}
}

// levelsText describes the levels and state machine versions, with one line for the nodes that have the same.
func (s *Status) levelsText() (text string) {
	var lines []string
	nodes := map[string][]string{}
	for _, m := range s.all() {
		if !m.Answers {
			continue
		}
		st := m.Status
		line := fmt.Sprintf("level %d (supports %d)", st.Level, st.LevelSupported)
		if v := st.StateMachineVersionSupported; v > 0 && !st.Auxiliary {
			line += fmt.Sprintf(", state machine version %d (supports %d)", st.StateMachineVersion, v)
		} else if v > 0 {
			line += fmt.Sprintf(", supports state machine version %d", v)
		}
		if st.HoldUpgrade {
			line += ", holds the upgrade back"
		}
		if nodes[line] = append(nodes[line], fmt.Sprint(m.Node)); len(nodes[line]) == 1 {
			lines = append(lines, line)
		}
	}
	for i, line := range lines {
		if i == 0 {
			text = "\n"
		}
		text += fmt.Sprintf("  node %s: %s\n", strings.Join(nodes[line], ", "), line)
	}
	return text
}

// cells returns the member's table row. A value that the node does not report is shown as a dash.
func (m *Member) cells() []string {
	id := fmt.Sprint(m.Node)
	if !m.Answers {
		return []string{id, m.Addr, "no answer"}
	}
	s := m.Status
	count := func(n uint64) string { return units.Count(float64(n)) }
	bytes := func(n int64) string { return sizeText(uint64(n)) }
	snapshot := "none"
	if s.Snapshot > 0 && s.SnapshotBytes == 0 { // the last commit of a store on disk
		snapshot = count(uint64(s.Snapshot))
	} else if s.Snapshot > 0 {
		snapshot = count(uint64(s.Snapshot)) + ", " + bytes(s.SnapshotBytes)
	}
	free := "-"
	if s.DiskSize > 0 {
		free = fmt.Sprintf("%s of %s", units.Bytes(float64(s.DiskFree)), bytes(s.DiskSize))
	}
	return []string{id, m.Addr, s.Role, cmp.Or(s.Version, "-"), uptime(s.UptimeNanos), count(uint64(s.Applied)),
		count(uint64(m.Lag)) + m.lagTime(), snapshot, bytes(s.LogDiskBytes), free}
}

// lagTime returns the text that follows the number of slots by which m lags.
func (m *Member) lagTime() string {
	if m.LagSeconds == 0 {
		return ""
	}
	return fmt.Sprintf(" (%s)", uptime(int64(m.LagSeconds*1e9)))
}

// uptime formats a duration in a single unit, such as 5m or 3d.
func uptime(nanos int64) string {
	switch d := time.Duration(nanos); {
	case d == 0:
		return "-"
	case d < time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	default:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	}
}
