package result

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/render"
)

// Facts describes the run's load, data, engine settings, duration and machine. Each entry is a pair of a name and its
// text.
func (r *Result) Facts() [][]string {
	settings := []string{"engine", r.engine()}
	if r.Config.foreign() {
		settings = []string{"system", strings.Join(append([]string{r.Config.System}, r.Config.otherSettings()...), ", ")}
	}
	facts := [][]string{{"load", r.load()}, {"data", r.data()}, settings}
	if network := r.Config.Network(); network != "" {
		facts = append(facts, []string{"network", network})
	}
	return append(facts, []string{"measured", r.span()}, []string{"machine", r.machine()})
}

// Page returns the human-readable report of the run.
func (r *Result) Page() *render.Page {
	r = r.Shown()
	p := &render.Page{Name: strings.TrimSpace("paxbench " + r.Name), Title: r.Title(), VerdictFirst: true, Width: pageWidth}
	for _, f := range r.Facts() {
		p.Setup = append(p.Setup, render.Line{Name: f[0], Text: f[1]})
	}
	if lost := r.lostHosts(); lost != nil {
		p.Parts = append(p.Parts, render.Part{Name: "HOST LOST", Words: "this report is partial", Text: lost})
	}
	if r.Validity.Verdict == Invalid && !r.Voided {
		banner := render.Part{Name: "INVALID", Words: "do not use these numbers", Text: r.Validity.Reasons}
		if r.Validity.Disturbed() {
			banner.Words = "do not use these numbers where the disturbance affects them"
			banner.Text = append(slices.Clone(banner.Text), r.Validity.Affected())
		}
		p.Parts = append(p.Parts, banner)
	}
	p.Parts = append(p.Parts, r.Parts()...)
	r.AddSystem(p)
	r.headline(p)
	r.Say(p)
	if i := slices.IndexFunc(p.Lines, func(l render.Line) bool { return l.Name == "VALIDITY" }); r.Bottleneck.Text != "" {
		p.Lines = slices.Insert(p.Lines, i, render.Line{Name: "LIMIT", Text: r.Bottleneck.Text})
		if r.Tail.Text != "" && r.Tail.Limit != LimitMachinePauses { // PAUSES says that
			p.Lines = slices.Insert(p.Lines, i+1, render.Line{Name: "TAIL", Text: r.Tail.Text})
		}
	}
	stated := r.pauseNote()
	for _, n := range r.Validity.Notes {
		if !r.Voided && n != stated {
			p.Say("NOTE", "%s", n)
		}
	}
	return p
}

// Violates reports whether the run violated safety. If it did, its performance numbers must not be shown.
func (r *Result) Violates() bool {
	return r.Safety.Verdict == Violated || r.Safety.Linearizable == Violated
}

// Outcome returns the run's most severe verdict. In increasing order of severity, the verdicts are OK, Missed, Invalid
// and Violated.
func (r *Result) Outcome() string {
	switch {
	case r.Violates():
		return Violated
	case r.Validity.Verdict == Invalid:
		return Invalid
	case !r.Met():
		return Missed
	}
	return OK
}

// Met reports whether every objective that was checked is met.
func (r *Result) Met() bool { return !slices.ContainsFunc(r.SLOs, func(s SLO) bool { return !s.Met }) }

// Say adds the run's objective, safety and validity verdicts to a page.
func (r *Result) Say(p *render.Page) {
	for _, lost := range r.lostHosts() {
		p.Say("HOST", "LOST: %s", lost)
	}
	if r.Violates() {
		p.Say("SAFETY", "VIOLATED: %s", r.SafetyWords())
		for _, d := range r.Safety.Details {
			p.Say("", "%s", d)
		}
		p.Say("", "performance numbers are withheld, because they mean nothing if writes are lost or duplicated")
		return
	}
	for _, s := range r.SLOs {
		p.Say("SLO", "%s: %s, measured %s", map[bool]string{true: "met", false: "MISSED"}[s.Met], s.Text, s.Shown())
	}
	p.Say("SAFETY", "%s: %s", r.Safety.Verdict, r.SafetyWords())
	p.Say("VALIDITY", "%s", r.Validity.Verdict)
	for _, reason := range r.Validity.Reasons {
		p.Say("", "%s", reason)
	}
	if r.Validity.Disturbed() {
		p.Say("", "%s", r.Validity.Affected())
	}
}

// Parts returns the sections of the report that hold the run's numbers. It omits sections for which there is no data.
func (r *Result) Parts() []render.Part {
	var p render.Page
	if r = r.Shown(); r.Voided {
		faults := render.Table{Head: r.faultColumns()[:3]}
		for i := range r.Faults {
			faults.Add(r.faultRow(&r.Faults[i])[:3]...)
		}
		how := "injected"
		if !r.Injected() {
			how = Observed
		}
		p.Add("FAULTS", how+" during the run", faults)
		return p.Parts
	}
	p.Parts = append(p.Parts, render.Part{Name: "THROUGHPUT", Text: r.throughput()})
	if l := r.Link; l != nil {
		p.Parts = append(p.Parts, render.Part{Name: "BUSIEST LINK", Words: fmt.Sprintf("from node %d to node %d", l.From, l.To),
			Text: []string{l.String()}})
	}
	r.latencies(&p)
	r.classes(&p)
	r.histogram(&p)
	r.groups(&p)
	r.Breakdown.addTo(&p, "WRITE")
	r.ReadBreakdown.addTo(&p, "READ")
	r.activity(&p)
	if names, values := r.Cost.cells(); names != nil {
		p.Add("COST PER OPERATION", "all nodes together", render.Table{Head: names, Rows: [][]string{values}})
	}
	r.nodes(&p)
	if !r.Config.elsewhere() {
		r.limits(&p)
	}
	r.faults(&p)
	r.phases(&p)
	return p.Parts
}

func (r *Result) throughput() []string {
	t := &r.Throughput
	lines := []string{fmt.Sprintf("%s operations/s   %s", Count(t.OpsPerSec), t.Outcomes())}
	if t.Unsent > 0 {
		lines[0] += fmt.Sprintf(", %s due but never sent", Count(float64(t.Unsent)))
	}
	if t.Expired > 0 {
		lines[0] += fmt.Sprintf(", %s dropped before they were sent", Count(float64(t.Expired)))
	}
	if t.LongestGap > 0 { // 0 means not recorded, or too short to measure
		lines = append(lines, fmt.Sprintf("longest time without an acknowledgement: %s, starting at %s",
			Duration(t.LongestGap), Duration(t.GapAt)))
		if t.GapOf != "" {
			lines[len(lines)-1] += ", for the " + t.GapOf
		}
	}
	lines = append(lines, r.Store.lookups()...)
	for _, e := range r.Errors {
		lines = append(lines, fmt.Sprintf("%s x %s", Count(float64(e.Count)), e.Text))
	}
	return lines
}

// Outcomes describes how many operations were acknowledged, failed or had an unknown outcome.
func (t *Throughput) Outcomes() string {
	return fmt.Sprintf("%s acknowledged, %s failed, %s with unknown outcome", Count(float64(t.Ops)),
		Count(float64(t.Failed)), Count(float64(t.Unknown)))
}

func (r *Result) latencies(p *render.Page) {
	note := "closed loop: an operation is due when it is sent, so there is no lag"
	if r.Config.Rate > 0 {
		note = "response = service + lag, measured from when an operation was due"
	}
	t := render.Table{Head: latencyHead}
	for _, name := range Series {
		if l := r.Ranked(name); l.Count > 0 {
			t.Add(latencyRow(name, l)...)
		}
	}
	of := "of acknowledged operations; "
	if r.Unanswered("response") > 0 {
		of = "unanswered operations rank last; "
	}
	p.Add("LATENCY", of+note, t)
}

// faults adds the tables that show the effects of each fault. Lost writes cannot be attributed to one fault, because
// the audit runs only at the end. The "lost" column is therefore 0 if the audit passed and "-" otherwise.
func (r *Result) faults(p *render.Page) {
	did := render.Table{Head: r.faultColumns()}
	cost := render.Table{Head: []string{"", "95% of rate after repair", "failed", "unknown", "lost", "extra latency",
		"failed during it"}}
	lost := map[bool]string{true: "0", false: "-"}[r.Safety.Verdict == OK]
	for i := range r.Faults {
		f := &r.Faults[i]
		row := r.faultRow(f)
		did.Add(row...)
		if f.FaultCost == nil {
			continue
		}
		back, share := "-", "-"
		if f.EndedDuring > 0 {
			share = Percent(f.FailedShare())
		}
		if f.Healed != Never {
			back = f.recovery(f.RecoveredAfterHeal)
		}
		cost.Add(row[0], back, Count(float64(f.Failed)), Count(float64(f.Unknown)), lost, Duration(f.ExtraLatency), share)
	}
	p.Add("FAULTS", "outage: the longest wait for an acknowledgement that began during the fault", did)
	p.Add("COST OF THE FAULTS", "operations during each fault; extra latency: their total waiting time above the usual", cost)
	if notes := r.faultNotes(); notes != nil {
		p.Parts[len(p.Parts)-1].Text = notes
	}
}

func (r *Result) nodes(p *render.Page) {
	t := render.Table{Head: []string{"", "cpu", "commands", "fsyncs", "log written", "heap max", "GC cycles", "disk max",
		"elections won"}}
	span := r.nodeSpan()
	for _, n := range r.Nodes {
		cores := "-"
		if span > 0 {
			cores = significant(float64(n.CPU)/float64(span)) + " cores"
		}
		name := fmt.Sprintf("node %d", n.Node)
		if n.Auxiliary {
			name += " (auxiliary)"
		}
		disk := "-" // a running cluster's directories are not measured
		if r.Config.Cluster != "remote" {
			disk = Bytes(float64(n.DiskBytesMax))
		}
		t.Add(name, cores, Count(float64(n.Commands)), Count(float64(n.Fsyncs)), Bytes(float64(n.WALBytes)),
			Bytes(float64(n.HeapBytesMax)), Count(float64(n.GCCount)), disk,
			Count(float64(n.Elections)))
	}
	if r.Config.foreign() {
		t = withoutUnmeasured(t, 1)
	}
	p.Add("NODES", "while the load was measured", t)
}

func (r *Result) limits(p *render.Page) {
	t := render.Table{Head: []string{"", ""}, Left: map[int]bool{1: true}}
	l := &r.Limits
	if l.FsyncP50 > 0 {
		t.Add("fsync of this disk", "p50 "+Duration(l.FsyncP50)+", p99 "+Duration(l.FsyncP99))
	}
	if l.LoopbackRTTP50 > 0 {
		t.Add("loopback round trip", "p50 "+Duration(l.LoopbackRTTP50))
	}
	if l.PipeOpsPerSec > 0 {
		text := Count(l.PipeOpsPerSec) + " operations/s"
		if r.Config.Network() != "" {
			text += " on loopback, without this run's network"
		} else if share, _ := r.pipeShare(); share > 0 {
			text += fmt.Sprintf("; this run reaches %s%%", significant(100*share))
		}
		t.Add("bare replicated pipe", text)
	}
	p.Add("BASELINES OF THIS MACHINE", "measured alongside the run", t)
}
