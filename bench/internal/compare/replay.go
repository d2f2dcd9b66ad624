package compare

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Replay compares a recorded run with a repetition of it. A single run per side gives no confidence interval, so a
// replay has ratios but no verdict.
type Replay struct {
	Again         *result.Result `json:"again"`
	Differences   []string       `json:"differences"`
	NotReproduced []string       `json:"not_reproduced"`
	Recorded      *result.Result `json:"recorded"`
}

// Replayed compares a record with its repetition. notReproduced are the recorded settings that this build does not
// have.
func Replayed(recorded, again *result.Result, notReproduced []string) *Replay {
	r := &Replay{Again: again, NotReproduced: notReproduced, Recorded: recorded}
	for _, d := range result.Differences(recorded, again) {
		r.Differences = append(r.Differences, fmt.Sprintf("%s: recorded %s, again %s", strings.TrimPrefix(d[0], "env."),
			d[1], d[2]))
	}
	return r
}

// Page returns the human-readable report.
func (r *Replay) Page() *render.Page {
	p := &render.Page{Name: "paxbench replay", Title: r.Again.Title()}
	p.Add("BOTH RUNS", "fsyncs, messages, bytes and allocations are per command", outcomes(r.Recorded, r.Again))
	r.Again.AddSystem(p)
	p.Say("NOTE", "reproduced: the settings, each client's commands and their due times, the fault schedule and its random targets (seed %d)", r.Again.Seed)
	p.Say("", "not reproduced: which node leads, how commands are split into blocks, how many a closed loop issues, and the measurements")
	for _, d := range r.Differences {
		p.Say("DIFFERS", "%s", d)
	}
	for _, l := range r.NotReproduced {
		p.Say("DIFFERS", "%s: this program has no such setting", l)
	}
	r.Again.Say(p)
	return p
}

// replayLabels spells out the labels that are too short for a row among the counts.
var replayLabels = map[string]string{throughput: "operations/s", "p50": "response p50", "p99": "response p99",
	"cpu": "CPU per operation"}

// outcomes returns a table with the two runs side by side. It omits the measurements if either run violated safety.
func outcomes(was, again *result.Result) render.Table {
	t := render.Table{Head: []string{"", "recorded", "again", "ratio"}}
	row := func(name string, v func(*result.Result) float64, text func(float64) string) {
		if !was.Violates() && !again.Violates() {
			t.Add(name, text(v(was)), text(v(again)), decimals(ratio(v(was), v(again)), 2))
		}
	}
	count, nanos := result.Count, func(v float64) string { return result.Duration(int64(v)) }
	// Other systems report no counts, and perhaps no CPU time.
	measured := func(v func(*result.Result) float64) bool {
		return was.Config.System == "" || v(was) > 0 && v(again) > 0
	}
	for _, m := range figures() {
		value := func(r *result.Result) float64 {
			v, _ := m.Of(r)
			return v
		}
		if !m.NeedsFault && (m.Name == throughput || measured(value)) { // each fault has its own rows
			row(cmp.Or(replayLabels[m.Name], m.Label), value, m.Unit.Format)
		}
	}
	row("response max", func(r *result.Result) float64 { return float64(r.Ranked("response").Max) }, nanos)
	for _, m := range counts {
		if measured(m.value) {
			row(m.name, m.value, func(v float64) string { return fmt.Sprintf("%.4g", v) })
		}
	}
	row("acknowledged", func(r *result.Result) float64 { return float64(r.Throughput.Ops) }, count)
	row("failed", func(r *result.Result) float64 { return float64(r.Throughput.Failed) }, count)
	row("outcome unknown", func(r *result.Result) float64 { return float64(r.Throughput.Unknown) }, count)
	for i := range min(len(was.Faults), len(again.Faults)) {
		name := fmt.Sprintf("%s %s: ", was.Faults[i].Kind, was.Faults[i].Target)
		row(name+"outage", func(r *result.Result) float64 { return float64(r.OutageLength(&r.Faults[i])) }, nanos)
		t.Add("  nodes hit", fmt.Sprint(was.Faults[i].Nodes), fmt.Sprint(again.Faults[i].Nodes), "")
	}
	t.Add("safety", was.Safety.Verdict, again.Safety.Verdict, "")
	t.Add("linearizable", was.Safety.Linearizable, again.Safety.Linearizable, "")
	t.Add("validity", was.Validity.Verdict, again.Validity.Verdict, "")
	return t
}

// ratio returns b/a. It returns nil if a is zero or either value is result.Never or noAnswer.
func ratio(a, b float64) *float64 {
	if min(a, b) < 0 || max(a, b) >= noAnswer {
		return nil
	}
	return number(b / a)
}
