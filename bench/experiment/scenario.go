package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/engine/client"
)

// The scenarios.
const (
	SplitBrain = "split-brain"
	Holes      = "holes"
	Duel       = "duel"
)

// Scenarios are the names of all.
var Scenarios = []string{SplitBrain, Holes, Duel}

// ScenarioWords say what each shows.
var ScenarioWords = map[string]string{
	SplitBrain: "the leader is partitioned into a minority while clients reach both sides: only the majority makes progress, and all nodes agree after the repair",
	Holes:      "proposers crash with slots still open, and some of their messages are lost: the other nodes finish those slots with an accepted value or a no-op",
	Duel:       "several nodes propose at once: without back-off they preempt each other, random back-off helps, and a distinguished proposer ends the duel; in Multi-Paxos only candidates can duel",
}

// Scenario shows what Paxos is known for on real processes: split brain, holes, and duelling proposers (livelock), with a
// leader (multi) and without one (basic). Each has a run or a few, with the load and the faults that bring it about, and a
// verdict: whether it was seen, and safety held.
type Scenario struct {
	Name   string
	Modes  []string            // protocol modes
	Rounds int                 // of losses; SplitBrain: of cuts
	Chosen func(*bench.Config) // sets what the user has chosen; the rest is the scenario's
}

// Bounds of a plan, and times of a round.
const (
	roundsMax = 50
	lead      = 1500 * time.Millisecond // before the first round
	gapTime   = 2500 * time.Millisecond
	grace     = 700 * time.Millisecond // from a cut until what was under way has arrived and was counted
	margin    = 400 * time.Millisecond // before the heal: a node's counters are read some time after they were asked for
)

// DefaultRounds is how many rounds a scenario makes.
func DefaultRounds(name string) int {
	if name == SplitBrain {
		return 1
	}
	return 4
}

// First implements Plan.
func (p *Scenario) First(c bench.Config) (bench.Config, error) {
	switch {
	case !slices.Contains(Scenarios, p.Name):
		return c, fmt.Errorf("there is no scenario %q; there are %s", p.Name, strings.Join(Scenarios, ", "))
	case p.Rounds < 1 || p.Rounds > roundsMax:
		return c, fmt.Errorf("--rounds %d: there can be 1 to %d", p.Rounds, roundsMax)
	case c.Nodes < 3:
		return c, fmt.Errorf("--nodes %d: at least 3 are needed, so that a majority remains when one is down", c.Nodes)
	}
	for _, m := range p.Modes {
		if m != "multi" && m != "basic" {
			return c, fmt.Errorf("--mode %s: scenarios support only multi and basic", m)
		}
	}
	return c, nil
}

// variant is one run of a scenario.
type variant struct {
	scenario, mode, backoff string
	label                   string              // behind the mode
	round                   string              // the faults of a round, whose times begin with it
	set                     func(*bench.Config) // what the scenario likes
}

// Holes has two runs in mode multi. Under load, the others hold votes for the slots in flight. After losses, they never heard of some
// slots, because the network loses what the leader sends for a moment before it dies, and delivers what it sends after that. That needs
// an open loop, because a closed one would fall silent after the loss, and single commands: small batches, many slots. In mode basic one
// node proposes, or one that lives would finish the slot, and no promise reaches it before it dies.
//
// Of a duel in mode basic the worst comes first. Two nodes propose, one command at a time: with more, and without back-off, nothing at all
// would be chosen. In mode multi only candidates can duel, so the leader is lost again and again.
var variants = []variant{
	{SplitBrain, "multi", "", "", "partition:minority@0s+3s", func(c *bench.Config) { c.Load.Inflight = 16 }},
	{SplitBrain, "basic", "", "", "partition:minority@0s+3s", func(c *bench.Config) { c.Load.Inflight = 16 }},
	{Holes, "multi", "", ", under load", "kill:leader@50ms+600ms", func(c *bench.Config) {
		c.Engine.BatchBytes, c.Load.Inflight = 4<<10, 256
	}},
	{Holes, "multi", "", ", after losses", "asym:leader:how=swallow,dir=out@0s+2ms kill:leader@50ms+600ms", func(c *bench.Config) {
		c.Engine.Window, c.Load.Clients, c.Load.Inflight, c.Load.Rate, c.Load.API = 256, 8, 256, 8000, load.APICall
	}},
	{Holes, "basic", "", "", "asym:leader:how=hold,dir=in@0s+50ms kill:leader@50ms+600ms", func(c *bench.Config) {
		c.Load.Inflight, c.Load.OneNode = 64, true
	}},
	{Duel, "multi", "", "", "kill:leader@0s+600ms", func(c *bench.Config) { c.Load.Inflight = 16 }},
	{Duel, "basic", "none", ", none", "", duel},
	{Duel, "basic", "random", ", random", "", duel},
	{Duel, "basic", "distinguished", ", distinguished", "", duel},
}

func duel(c *bench.Config) { c.Load.Clients, c.Load.Inflight, c.Load.Duration = 2, 1, 4*time.Second }

// config gives the settings of a variant.
func (p *Scenario) config(c bench.Config, v *variant) bench.Config {
	c.Load.Warmup, c.Load.Keys, c.Load.Clients = 500*time.Millisecond, 1000, 2*c.Nodes
	v.set(&c)
	p.Chosen(&c)
	c.Engine.Mode, c.Engine.Backoff = v.mode, cmp.Or(v.backoff, c.Engine.Backoff)
	if v.round == "" {
		return c
	}
	c.Load.Duration = lead
	for range p.Rounds {
		begin := c.Load.Duration
		for text := range strings.FieldsSeq(v.round) {
			f, err := cluster.ParseFault(text)
			if err != nil {
				panic("BUG: scenario: " + err.Error())
			}
			f.At += begin
			c.Faults, c.Load.Duration = append(c.Faults, f), f.At+f.For+gapTime
		}
	}
	return c
}

// Run implements Plan.
func (p *Scenario) Run(ctx context.Context, l *Lab) (Record, error) {
	out := &ScenarioRecord{Head: Head{schemaVersion, KindScenario}, Scenario: p.Name, Rounds: p.Rounds, Rows: []ScenarioRow{}}
	runs := slices.DeleteFunc(slices.Clone(variants), func(v variant) bool { return v.scenario != p.Name || !slices.Contains(p.Modes, v.mode) })
	for _, v := range runs {
		c := p.config(l.Config, &v)
		v.label = v.mode + v.label
		l.Log("%s: %s", p.Name, v.label)
		r, err := l.run(ctx, c)
		if endless := p.endless(&c, r, err); endless != "" {
			out.Rows = append(out.Rows, ScenarioRow{
				Label: v.label, Mode: c.Engine.Mode, Backoff: c.Engine.Backoff, Safety: result.Unchecked, Endless: endless, MinoritySlots: -1, MajoritySlots: -1,
			})
			continue
		}
		if errors.Is(err, bench.ErrInterrupted) && len(out.Rows) > 0 {
			out.Partial = true
			break
		}
		if err != nil {
			return nil, fmt.Errorf("%s, %s: %w", p.Name, v.label, err)
		}
		out.Seed = r.Seed
		out.Rows = append(out.Rows, scenarioRow(v.label, c.Engine.Mode, c.Engine.Backoff, r))
		if r.Partial {
			out.Partial = true
			break
		}
	}
	out.conclude()
	return out, nil
}

// endless says how a duel that never ends has shown; "": it ended. Without back-off it may begin before the sessions are open, or after.
func (p *Scenario) endless(c *bench.Config, r *result.Result, err error) string {
	switch {
	case p.Name != Duel || c.Engine.Backoff != "none":
		return ""
	case errors.Is(err, client.ErrTimeout):
		return err.Error()
	case err == nil && !r.Partial && !r.Violates():
		return r.Safety.Apart
	}
	return ""
}

// KindScenario is the kind of a ScenarioRecord.
const KindScenario = "scenario"

// Verdicts on a scenario, besides result.Violated.
const (
	Shown    = "shown"     // it happened, and was dealt with
	NotShown = "not shown" // it did not happen, or not as it should: Reasons say what is missing
)

// ScenarioRecord is the outcome. Durations are nanoseconds.
type ScenarioRecord struct {
	Head
	Scenario string        `json:"scenario"`
	Partial  bool          `json:"partial"`
	Seed     uint64        `json:"seed"`
	Rounds   int           `json:"rounds"`
	Verdict  string        `json:"verdict"`
	Reasons  []string      `json:"reasons,omitempty"`
	Rows     []ScenarioRow `json:"rows"`
}

// ScenarioRow is what one run counted, over all nodes.
type ScenarioRow struct {
	Label   string  `json:"label"`
	Mode    string  `json:"mode"`
	Backoff string  `json:"backoff,omitempty"` // basic
	Safety  string  `json:"safety"`
	Acked   uint64  `json:"acked"` // acknowledged writes, all of them looked for
	Lost    uint64  `json:"lost"`
	OpsPerS float64 `json:"ops_per_s"`
	P50     int64   `json:"p50_ns"`
	P99     int64   `json:"p99_ns"`
	Slots   uint64  `json:"slots"` // chosen

	Ballots        uint64  `json:"ballots"` // begun: basic one or more a slot; multi one or more a leader
	BallotsPerSlot float64 `json:"ballots_per_slot"`
	Duels          uint64  `json:"duels"`     // ballots given up for a higher one
	Displaced      uint64  `json:"displaced"` // values that lost their slot and went to another
	Leaders        uint64  `json:"leaders"`   // leaderships won
	Refused        uint64  `json:"refused"`   // messages refused because of a higher promise

	Reproposed uint64 `json:"reproposed"` // open slots finished with the vote that was found
	Holes      uint64 `json:"holes"`      // basic: slots that others had left open; multi: filled with no-ops
	Fill       int64  `json:"fill_ns"`    // mean time to fill: basic from the last sign of life in a slot; multi from winning, all slots of a takeover

	// Slots applied while the network was cut, by those cut off and by the others; -1: nothing was cut.
	MinoritySlots int64 `json:"minority_slots"`
	MajoritySlots int64 `json:"majority_slots"`
	TwoLeaders    int   `json:"two_leaders"` // samples in which two nodes took themselves for the leader

	Endless string `json:"endless,omitempty"` // there is no result: the duel did not end

	Unavailable []int64 `json:"unavailable_ns,omitempty"` // after each loss or cut; result.Never: until the next or the end

	Run *result.Result `json:"run"` // nil: see Endless
}

// scenarioRow is the row of a run.
func scenarioRow(label, mode, backoff string, r *result.Result) ScenarioRow {
	w := ScenarioRow{
		Label: label, Mode: mode, Safety: r.Safety.Verdict, Acked: r.Safety.Acked, Lost: r.Safety.Lost, OpsPerS: r.Throughput.OpsPerSec,
		P50: r.Latency.Response.P50, P99: r.Latency.Response.P99, Refused: r.Stale, MinoritySlots: -1, MajoritySlots: -1, Run: r,
	}
	if r.Violates() {
		w.Safety = result.Violated
	}
	again := uint64(0)
	// A node that was away has applied fewer slots, and one that was restarted has applied some twice.
	for _, n := range r.Nodes {
		if n.Restarts == 0 {
			w.Slots = max(w.Slots, n.Slots)
		}
		again = max(again, n.Slots)
	}
	if w.Slots == 0 {
		w.Slots = again
	}
	if mode == "basic" {
		w.Backoff = backoff
	}
	if i := r.Instances; i != nil {
		w.Ballots, w.Duels, w.Displaced, w.Holes = i.Ballots, i.Duels, i.Displaced, i.Holes
		w.Fill = int64(i.HoleNanos / max(i.Holes, 1))
	}
	if t := r.Takeovers; t != nil {
		w.Ballots, w.Leaders, w.Reproposed, w.Holes = t.Prepared, t.Won, t.Reproposed, t.Holes
		w.Fill = int64(t.FillNanos / max(t.Won, 1))
	}
	w.BallotsPerSlot = float64(w.Ballots) / float64(max(w.Slots, 1))
	for i := range r.Faults {
		f := &r.Faults[i]
		switch f.Kind {
		case "partition":
			w.cut(r, f)
			w.Unavailable = append(w.Unavailable, f.Unavailable)
		case "kill":
			w.Unavailable = append(w.Unavailable, f.Unavailable)
		}
	}
	return w
}

// cut counts what each side applied while the network was cut.
func (w *ScenarioRow) cut(r *result.Result, f *result.Fault) {
	w.MinoritySlots, w.MajoritySlots = max(w.MinoritySlots, 0), max(w.MajoritySlots, 0)
	if f.Healed == result.Never {
		return
	}
	from, to := f.At+int64(grace), f.Healed-int64(margin)
	leading := map[int64]int{}
	for _, n := range r.Nodes {
		first, last := int64(-1), int64(-1)
		for k, s := range n.Samples {
			if s.Leads && s.At >= f.At && s.At < to {
				leading[int64(k)]++
			}
			if s.At < from || s.At >= to || s.HeapBytes == 0 {
				continue
			}
			if first < 0 {
				first = int64(s.Slots)
			}
			last = int64(s.Slots)
		}
		if first < 0 {
			continue
		}
		if slices.Contains(f.Nodes, n.Node) {
			w.MinoritySlots += last - first
		} else {
			w.MajoritySlots = max(w.MajoritySlots, last-first)
		}
	}
	for _, n := range leading {
		if n > 1 {
			w.TwoLeaders++
		}
	}
}

// Open counts the slots that were left open and were finished.
func (w *ScenarioRow) Open() uint64 { return w.Reproposed + w.Holes }

// conclude gives the verdict: whether the scenario has shown what it is about.
func (r *ScenarioRecord) conclude() {
	r.Verdict = Shown
	missing := func(ok bool, format string, args ...any) {
		if !ok {
			r.Verdict = NotShown
			r.Reasons = append(r.Reasons, fmt.Sprintf(format, args...))
		}
	}
	missing(!r.Partial && len(r.Rows) > 0, "it was interrupted")
	rows := map[string]*ScenarioRow{}
	open := map[string]uint64{}
	for i := range r.Rows {
		w := &r.Rows[i]
		rows[w.Backoff] = w
		missing(w.Safety == result.OK || w.Endless != "", "%s: safety is %s", w.Label, w.Safety)
		missing(w.Run == nil || w.Run.Safety.Apart == "", "%s: the replicas do not agree at the end", w.Label)
		switch r.Scenario {
		case SplitBrain:
			missing(w.MinoritySlots == 0, "%s: the side without a majority applied %d slots while it was cut off", w.Label, w.MinoritySlots)
			missing(w.MajoritySlots > 0, "%s: the majority got nothing chosen while the network was cut", w.Label)
		case Holes:
			open[w.Mode] += w.Open()
		case Duel:
			if w.Mode == "multi" {
				missing(w.Leaders > 0 && w.Ballots >= w.Leaders, "%s: no leader was lost", w.Label)
			}
		}
	}
	for _, mode := range slices.Sorted(maps.Keys(open)) {
		missing(open[mode] > 0, "%s: no slot was left open", mode)
	}
	if none, random, one := rows["none"], rows["random"], rows["distinguished"]; r.Scenario == Duel && none != nil && random != nil && one != nil {
		missing(none.BallotsPerSlot > random.BallotsPerSlot && none.Duels > 0 || none.Endless != "", "a slot takes %.2f ballots without back-off and %.2f with random back-off", none.BallotsPerSlot, random.BallotsPerSlot)
		missing(one.BallotsPerSlot < random.BallotsPerSlot && one.BallotsPerSlot < distinguishedBallots, "a distinguished proposer takes %.2f ballots per slot", one.BallotsPerSlot)
		missing(none.OpsPerS < one.OpsPerS, "without back-off %.0f operations/s, with a distinguished proposer %.0f", none.OpsPerS, one.OpsPerS)
	}
	for _, w := range r.Rows {
		if w.Safety == result.Violated {
			r.Verdict = result.Violated
		}
	}
}

// distinguishedBallots bounds the ballots for a slot when one node proposes: one, and a few more when that node changes.
const distinguishedBallots = 1.2

// Outcome implements Record.
func (r *ScenarioRecord) Outcome() (verdict string, partial bool) { return r.Verdict, r.Partial }

// Page implements Record.
func (r *ScenarioRecord) Page() *table.Page {
	p := &table.Page{Name: "paxbench scenario " + r.Scenario, Title: ScenarioWords[r.Scenario]}
	var t table.Table
	number := func(v uint64) string { return result.Count(float64(v)) }
	for _, w := range r.Rows {
		cells := []string{w.Label, result.Count(w.OpsPerS), result.Duration(w.P50), result.Duration(w.P99), number(w.Slots), number(w.Ballots), fmt.Sprintf("%.4g", w.BallotsPerSlot)}
		switch r.Scenario {
		case SplitBrain:
			t.Head = []string{"", "ops/s", "p50", "p99", "slots", "ballots", "per slot", "minority's slots", "majority's slots", "two leaders seen", "refused", "unavailable"}
			cells = append(cells, fmt.Sprint(w.MinoritySlots), fmt.Sprint(w.MajoritySlots), fmt.Sprint(w.TwoLeaders), number(w.Refused), durations(w.Unavailable))
		case Holes:
			t.Head = []string{"", "ops/s", "p50", "p99", "slots", "ballots", "per slot", "re-proposed", "holes", "time to fill", "unavailable"}
			cells = append(cells, number(w.Reproposed), number(w.Holes), result.Duration(w.Fill), durations(w.Unavailable))
		case Duel:
			t.Head = []string{"", "ops/s", "p50", "p99", "slots", "ballots", "per slot", "duels", "displaced", "leaders"}
			cells = append(cells, number(w.Duels), number(w.Displaced), number(w.Leaders))
		}
		t.Add(append(cells, fmt.Sprintf("%d acked, %d lost", w.Acked, w.Lost), w.Safety)...)
	}
	t.Head = append(t.Head, "audit", "safety")
	p.Add("", "", t)
	p.Say("VERDICT", "%s", r.Verdict)
	for _, reason := range r.Reasons {
		p.Say("MISSING", "%s", reason)
	}
	for _, w := range r.Rows {
		if w.Endless != "" {
			p.Say("ENDLESS", "%s: the duel did not end: %s", w.Label, w.Endless)
		}
		if w.Run == nil {
			continue
		}
		for _, reason := range w.Run.Validity.Reasons {
			p.Say("NOTE", "%s: the measurement is invalid: %s", w.Label, reason)
		}
		for _, d := range w.Run.Safety.Details {
			p.Say("SAFETY", "%s: %s", w.Label, d)
		}
	}
	return p
}

func durations(all []int64) string {
	words := make([]string, len(all))
	for i, d := range all {
		words[i] = result.Duration(d)
	}
	return strings.Join(words, ", ")
}
