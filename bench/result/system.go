package result

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/internal/render"
)

// This file describes the system under test and the hosts that it ran on.

// foreign reports whether the run measured a system other than this project's engine.
func (c *Config) foreign() bool { return c.System != "" }

// elsewhere reports whether the nodes ran on hosts other than this machine.
func (c *Config) elsewhere() bool { return c.Extra["hosts"] != "" }

// Part returns the section of a report that gives the system's version, promises and settings.
func (s *System) Part() render.Part {
	writes := map[bool]string{true: "promises", false: "does NOT promise"}[s.Durable] +
		" that acknowledged writes survive a power loss; "
	if s.DurabilityUnknown {
		writes = ""
	}
	reads := map[bool]string{true: "promises", false: "does NOT promise"}[s.Linearizable]
	return render.Part{Name: "SYSTEM", Words: strings.TrimSpace(s.Name + " " + s.Version), Text: append([]string{
		writes + reads + " linearizable reads"}, s.Settings...)}
}

// AddSystem adds the sections that describe the run's system and hosts to a page.
func (r *Result) AddSystem(p *render.Page) {
	if r.System != nil {
		p.Parts = append(p.Parts, r.System.Part())
	}
	t := render.Table{Head: []string{"", "runs", "fsync p50", "fsync p99", "round trip", "CPU of the run", "CPU in all",
		"machine"}}
	cores := func(v float64) string { return significant(v) + " cores" }
	for _, h := range r.Hosts {
		var roles []string
		for _, n := range h.Nodes {
			roles = append(roles, "node "+strconv.Itoa(n))
		}
		if h.Load {
			roles = append(roles, "load")
		}
		name, machine := h.Name, "-"
		if h.Failed != "" {
			name += " (LOST)"
		}
		if h.Info.Cores > 0 {
			machine = hardware(&h.Info, true)
		}
		t.Add(name, strings.Join(roles, ", "), measured(h.FsyncP50, Duration), measured(h.FsyncP99, Duration),
			measured(h.RTTP50, Duration), measured(h.RunCores, cores), measured(h.BusyCores, cores), machine)
	}
	t = withoutUnmeasured(t, 2)
	t.Left = map[int]bool{1: true, len(t.Head) - 1: true}
	p.Add("HOSTS", "probed before the load; the round trip goes to the next host", t)
}

// measured formats v, or returns "-" for 0, which records use for a value that was not measured.
func measured[T int64 | float64](v T, format func(T) string) string {
	if v == 0 {
		return "-"
	}
	return format(v)
}

// lostHosts returns a sentence for each host that was lost during the run.
func (r *Result) lostHosts() (lines []string) {
	for _, h := range r.Hosts {
		if h.Failed != "" {
			lines = append(lines, fmt.Sprintf("%s: %s", h.Name, h.Failed))
		}
	}
	return lines
}

// withoutUnmeasured removes the columns of t that hold no figure other than 0, except for the first keep columns.
func withoutUnmeasured(t render.Table, keep int) render.Table {
	for col := len(t.Head) - 1; col >= keep; col-- {
		if slices.ContainsFunc(t.Rows, func(row []string) bool { return strings.ContainsAny(row[col], "123456789") }) {
			continue
		}
		t.Head = slices.Delete(t.Head, col, col+1)
		for i := range t.Rows {
			t.Rows[i] = slices.Delete(t.Rows[i], col, col+1)
		}
	}
	if len(t.Head) == 1 {
		t.Rows = nil
	}
	return t
}
