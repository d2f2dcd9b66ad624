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
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/own"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/units"
)

// Names of the scenarios.
const (
	SplitBrain = "split-brain"
	Holes      = "holes"
	Duel       = "duel"
)

// Scenarios lists the names of all scenarios.
var Scenarios = []string{SplitBrain, Holes, Duel}

// ScenarioWords describes what each scenario demonstrates.
var ScenarioWords = map[string]string{
	SplitBrain: "the leader is partitioned into a minority while clients reach both sides: two nodes may believe that they lead, but only the majority makes progress, and all nodes agree after the repair",
	Holes:      "a proposer crashes and leaves a slot without a value below a slot that has one: the other nodes fill that hole with a no-op, and propose accepted values again",
	Duel:       "several nodes propose at once: without back-off they preempt each other, random back-off helps, and a distinguished proposer ends the duel; in Multi-Paxos only candidates can duel",
}

// Scenario demonstrates a classic Paxos situation on real processes: split brain, holes, or duelling proposers
// (livelock), both with a leader (multi) and without one (basic). It performs runs whose load and faults provoke the
// situation. The verdict states whether the situation occurred and safety held.
type Scenario struct {
	Name   string
	Modes  []string            // protocol modes
	Rounds int                 // number of node losses, or of partitions for SplitBrain
	Chosen func(*bench.Config) // applies the user's explicit settings over the scenario's defaults
}

// The timing of each round.
const (
	lead    = 1500 * time.Millisecond // time before the first round
	gapTime = 2500 * time.Millisecond
	grace   = 700 * time.Millisecond // time after a partition for messages in flight to be counted
	margin  = 400 * time.Millisecond // time ignored before the repair, because counter readings lag
)

// DefaultRounds returns the default number of rounds for the named scenario.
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
	case p.Rounds < 1 || p.Rounds > rounds.ScenarioMax:
		return c, fmt.Errorf("--rounds %d: there can be 1 to %d", p.Rounds, rounds.ScenarioMax)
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
	label                   string              // suffix appended to the mode in reports
	round                   string              // the faults of one round, timed from the start of the round
	set                     func(*bench.Config) // applies the variant's default settings
}

// variants lists the runs of all scenarios.
//
// SplitBrain in mode multi also pauses the leader while the majority elects another. The old one then leads for the rest
// of its election timeout, which must be longer than the time between two readings of the nodes.
//
// Holes has two runs in mode multi. In "under load", the followers hold votes for the slots in flight, so the new leader
// proposes their values again. In "after losses", the network drops the leader's messages for some slots and delivers
// those for later slots, and the leader dies before it resends. In that run each command fills a batch. A leader may
// keep only one partial batch in flight, and would propose nothing after the lost one. No vote waits for an fsync.
//
// In mode basic, the proposer loses the promises for its last slots and dies, so those slots have no value. The next
// proposer uses later slots. Only one node proposes at a time, because another might put its own values in those slots.
// Both runs that lose messages need an open loop, since a closed loop would stall.
//
// The Duel runs in mode basic are ordered worst first. Two nodes propose one command at a time, because with more and
// no back-off nothing would be chosen. In mode multi only candidates can duel, so the leader is killed repeatedly.
var variants = []variant{
	{SplitBrain, "multi", "", "", "partition:minority@0s+4500ms", func(c *bench.Config) {
		c.Load.Inflight = 16
		c.Engine.ElectionTimeout = time.Second
	}},
	{SplitBrain, "basic", "", "", "partition:minority@0s+3s", func(c *bench.Config) { c.Load.Inflight = 16 }},
	{Holes, "multi", "", ", under load", "kill:leader@50ms+600ms", func(c *bench.Config) {
		c.Engine.BatchBytes, c.Load.Inflight = 4<<10, 256
	}},
	{Holes, "multi", "", ", after losses", "asym:leader:how=swallow,dir=out@0s+20ms kill:leader@100ms+600ms",
		func(c *bench.Config) {
			openLoop(c)
			c.Engine.Fsync = "never"
			c.Engine.Window = 256
			c.Engine.BatchBytes = 1
		}},
	{Holes, "basic", "", "", "asym:leader:how=swallow,dir=in@0s+50ms kill:leader@50ms+600ms", func(c *bench.Config) {
		openLoop(c)
		c.Engine.Backoff = "distinguished"
	}},
	{Duel, "multi", "", "", "kill:leader@0s+600ms", func(c *bench.Config) { c.Load.Inflight = 16 }},
	{Duel, "basic", "none", ", none", "", duel},
	{Duel, "basic", "random", ", random", "", duel},
	{Duel, "basic", "distinguished", ", distinguished", "", duel},
}

// openLoop sends single commands at a low rate, so that each gets a slot of its own.
func openLoop(c *bench.Config) {
	c.Load.Rate = 500
	c.Load.Inflight = 256
	c.Load.API = load.APICall
}

func duel(c *bench.Config) { c.Load.Clients, c.Load.Inflight, c.Load.Duration = 2, 1, 4*time.Second }

// config returns the settings for a variant.
func (p *Scenario) config(c bench.Config, v *variant) bench.Config {
	c.Load.Warmup, c.Load.Keys, c.Load.Clients = 500*time.Millisecond, 1000, 2*c.Nodes
	v.set(&c)
	p.Chosen(&c)
	c.Engine.Mode, c.Engine.Backoff = v.mode, cmp.Or(v.backoff, c.Engine.Backoff)
	hidden.In(&c.Load).Duel = v.backoff == "none" || v.backoff == "random"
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
			if v.scenario == SplitBrain && v.mode == "multi" {
				f = withPausedLeader(f, c.Engine.ElectionTimeout)
			}
			f.At += begin
			c.Faults, c.Load.Duration = append(c.Faults, f), f.At+f.For+gapTime
		}
	}
	return c
}

// withPausedLeader returns the partition f, which then also pauses the leader until the majority has elected another.
// An election starts within two timeouts, and the old leader steps down within one more after it continues.
func withPausedLeader(f cluster.Fault, electionTimeout time.Duration) cluster.Fault {
	timeout := max(electionTimeout, time.Second) // 0 selects an adaptive timeout, which is shorter
	pause := 2*timeout + timeout/2
	f.For = pause + 2*timeout
	return fault.SuspendingLeader(f, pause)
}

// Run implements Plan.
func (p *Scenario) Run(ctx context.Context, l *Lab) (Record, error) {
	out := &ScenarioRecord{Head: Head{schemaVersion, KindScenario}, Scenario: p.Name, Rounds: p.Rounds, Rows: []ScenarioRow{}}
	runs := slices.DeleteFunc(slices.Clone(variants), func(v variant) bool { return v.scenario != p.Name || !slices.Contains(p.Modes, v.mode) })
	measure := func(t rounds.Turn[variant]) error {
		c, label := p.config(l.Config, &t.Case), t.Case.mode+t.Case.label
		l.Log("%s: %s", p.Name, label)
		r, err := l.run(ctx, c)
		if endless := p.endless(&c, r, err); endless != "" {
			out.Rows = append(out.Rows, ScenarioRow{Label: label, Mode: c.Engine.Mode, Backoff: c.Engine.Backoff,
				Safety: result.Unchecked, Endless: endless, MinoritySlots: -1, MajoritySlots: -1})
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s, %s: %w", p.Name, label, err)
		}
		out.Seed, out.Rows = r.Seed, append(out.Rows, scenarioRow(label, c.Engine.Mode, c.Engine.Backoff, r))
		if r.Partial {
			return bench.ErrInterrupted
		}
		return nil
	}
	err := rounds.Plan[variant]{Cases: runs, Rounds: 1, Measure: measure, Stop: l.Config.Stop}.Run(ctx)
	if out.Partial = errors.Is(err, bench.ErrInterrupted) && len(out.Rows) > 0; err != nil && !out.Partial {
		return nil, err
	}
	out.conclude()
	return out, nil
}

// endless returns the evidence that a duel livelocked, or "" if there is none. A timeout alone is no evidence, because
// a hung node or disk causes one too.
func (p *Scenario) endless(c *bench.Config, r *result.Result, err error) string {
	if p.Name != Duel || c.Engine.Backoff != "none" {
		return ""
	}
	var livelock *own.Livelock
	if errors.As(err, &livelock) {
		return "before the load, " + livelock.Evidence()
	}
	if err != nil || r.Partial || r.Violates() {
		return ""
	}
	if livelock = own.LivelockOf(r); livelock != nil {
		return "after the load, " + livelock.Evidence()
	}
	return ""
}

// KindScenario is the kind of a ScenarioRecord.
const KindScenario = "scenario"

// Verdicts of a scenario. The verdict can also be result.Violated.
const (
	Shown    = "shown"     // the situation occurred and the cluster handled it
	NotShown = "not shown" // the situation did not occur as expected; see Reasons
)

// ScenarioRecord is the result of a Scenario. Durations are in nanoseconds.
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

// ScenarioRow holds the counts of one run, over all nodes.
type ScenarioRow struct {
	Label   string  `json:"label"`
	Mode    string  `json:"mode"`
	Backoff string  `json:"backoff,omitempty"` // set in mode basic only
	Safety  string  `json:"safety"`
	Acked   uint64  `json:"acked"` // acknowledged writes, all of which were audited
	Lost    uint64  `json:"lost"`
	OpsPerS float64 `json:"ops_per_s"`
	P50     int64   `json:"p50_ns"`
	P99     int64   `json:"p99_ns"`
	Slots   uint64  `json:"slots"` // number of slots chosen; also 0 if they could not be counted

	// Ballots counts the ballots started: at least one per slot in mode basic, and at least one per leader in mode
	// multi. In mode basic, it misses the ballots that a killed node started after its last reading. BallotsPerSlot is
	// meaningless if Slots is 0.
	Ballots        uint64  `json:"ballots"`
	BallotsPerSlot float64 `json:"ballots_per_slot"`
	Duels          uint64  `json:"duels"`     // ballots preempted by a higher ballot
	Displaced      uint64  `json:"displaced"` // values that lost their slot and moved to another
	Leaders        uint64  `json:"leaders"`   // elections won
	Refused        uint64  `json:"refused"`   // messages refused because of a higher promise

	// Reproposed counts the open slots that were finished with a previously accepted value. Mode basic does not count them.
	Reproposed uint64 `json:"reproposed"`
	// Holes counts the slots that had no value, lay below a slot that had one, and were filled with a no-op. In mode basic
	// they are counted in the logs after the run, so those that no log holds any more are missing.
	Holes uint64 `json:"holes"`
	// Fill is the mean time to fill holes. In mode basic it runs from a slot's last activity. In mode multi it runs
	// from winning an election until all open slots are finished.
	Fill int64 `json:"fill_ns"`

	// MinoritySlots and MajoritySlots count the slots that each side applied during a partition. They are -1 if there
	// was no partition.
	MinoritySlots int64 `json:"minority_slots"`
	MajoritySlots int64 `json:"majority_slots"`
	TwoLeaders    int   `json:"two_leaders"` // samples in which two nodes both claimed leadership

	Endless string `json:"endless,omitempty"` // the evidence if the duel livelocked, so that there is no result

	// Unavailable is the outage after each kill or partition. It is result.Never if the outage lasted until the
	// next fault or the end of the run.
	Unavailable []int64 `json:"unavailable_ns,omitempty"`

	Run *result.Result `json:"run"` // nil if Endless is set
}

// scenarioRow builds the row for a run.
func scenarioRow(label, mode, backoff string, r *result.Result) ScenarioRow {
	w := ScenarioRow{
		Label: label, Mode: mode, Safety: r.Safety.Verdict, Acked: r.Safety.Acked, Lost: r.Safety.Lost, OpsPerS: r.Throughput.OpsPerSec,
		P50: r.Latency.Response.P50, P99: r.Latency.Response.P99, Refused: r.Stale, MinoritySlots: -1, MajoritySlots: -1, Run: r,
	}
	if r.Violates() {
		w.Safety = result.Violated
	}
	for _, n := range r.Nodes {
		if !miscountsSlots(n) {
			w.Slots = max(w.Slots, n.Slots)
		}
	}
	if chosen := r.Figures["chosen_slots"]; len(chosen) > 0 {
		w.Slots = uint64(chosen[0])
	}
	if mode == "basic" {
		w.Backoff = backoff
	}
	if i := r.Instances; i != nil {
		w.Ballots = i.Ballots
		w.Duels = i.Duels
		w.Displaced = i.Displaced
		// i.Holes is no evidence of a hole, because it also counts the slots that were finished with their accepted value.
		if holes := r.Figures["log_holes"]; len(holes) > 0 {
			w.Holes = uint64(holes[0])
		}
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
			w.Unavailable = append(w.Unavailable, r.OutageLength(f))
		case "kill":
			w.Unavailable = append(w.Unavailable, r.OutageLength(f))
		}
	}
	return w
}

// cut counts the slots that each side applied during the partition f.
func (w *ScenarioRow) cut(r *result.Result, f *result.Fault) {
	w.MinoritySlots, w.MajoritySlots = max(w.MinoritySlots, 0), max(w.MajoritySlots, 0)
	if f.Healed == result.Never {
		return
	}
	leading := map[int]int{}
	for _, n := range r.Nodes {
		for k, s := range n.Samples {
			if s.Leads && s.At >= f.At && s.At < f.Healed-int64(margin) {
				leading[k]++
			}
		}
		slots, _ := appliedDuring(&n, f)
		if slices.Contains(f.Nodes, n.Node) {
			w.MinoritySlots += slots
		} else {
			w.MajoritySlots = max(w.MajoritySlots, slots)
		}
	}
	for _, n := range leading {
		if n > 1 {
			w.TwoLeaders++
		}
	}
}

// appliedDuring returns how many slots n applied during the partition f. known is false without two readings of n.
func appliedDuring(n *result.Node, f *result.Fault) (slots int64, known bool) {
	var readings []int64
	for _, s := range n.Samples {
		during := s.At >= f.At+int64(grace) && s.At < f.Healed-int64(margin)
		if during && s.HeapBytes != 0 {
			readings = append(readings, int64(s.Slots))
		}
	}
	if len(readings) < 2 {
		return 0, false
	}
	return readings[len(readings)-1] - readings[0], true
}

// sawMinority reports whether a node without a majority was read during a partition. If none was, MinoritySlots is no
// evidence.
func (w *ScenarioRow) sawMinority() bool {
	if w.Run == nil {
		return false
	}
	for _, f := range w.Run.Faults {
		for _, n := range w.Run.Nodes {
			if _, known := appliedDuring(&n, &f); known && slices.Contains(f.Nodes, n.Node) {
				return true
			}
		}
	}
	return false
}

// miscountsSlots reports whether n has applied slots twice after a restart, or skipped slots that a snapshot covered.
func miscountsSlots(n result.Node) bool { return n.Restarts > 0 || n.SnapInstalls > 0 }

// slots returns the number of slots chosen, or "-" if they could not be counted.
func (w *ScenarioRow) slots() string {
	if w.Slots == 0 && w.Run != nil && slices.ContainsFunc(w.Run.Nodes, miscountsSlots) {
		return "-"
	}
	return result.Count(float64(w.Slots))
}

// missesBallots reports whether a node was killed while it started ballots. In mode multi, a leader starts none.
func (w *ScenarioRow) missesBallots() bool {
	killed := func(f result.Fault) bool { return f.Kind == "kill" }
	return w.Mode == "basic" && w.Run != nil && slices.ContainsFunc(w.Run.Faults, killed)
}

// maxInflight returns the most writes that the run's clients had in flight together, or 0 if there is no run.
func (w *ScenarioRow) maxInflight() int {
	if w.Run == nil {
		return 0
	}
	return w.Run.Config.Clients * w.Run.Config.Inflight
}

// inflight formats maxInflight.
func (w *ScenarioRow) inflight() string {
	if w.Run == nil {
		return "-"
	}
	return result.Count(float64(w.maxInflight()))
}

// Open returns the number of slots that were left open and later finished.
func (w *ScenarioRow) Open() uint64 { return w.Reproposed + w.Holes }

// conclude sets the verdict, according to whether the runs demonstrated the scenario.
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
	holes := map[string]uint64{}
	for i := range r.Rows {
		w := &r.Rows[i]
		rows[w.Backoff] = w
		missing(w.Safety == result.OK || w.Endless != "", "%s: safety is %s", w.Label, w.Safety)
		missing(w.Run == nil || w.Run.Safety.Apart == "", "%s: the replicas do not agree at the end", w.Label)
		switch r.Scenario {
		case SplitBrain:
			missing(w.MinoritySlots == 0, "%s: the side without a majority applied %d slots while it was cut off", w.Label, w.MinoritySlots)
			missing(w.sawMinority(), "%s: the side without a majority did not answer while it was cut off", w.Label)
			missing(w.MajoritySlots > 0, "%s: the majority got nothing chosen while the network was cut", w.Label)
			missing(w.Mode != "multi" || w.TwoLeaders > 0, "%s: no two nodes were seen to lead at once; that can fall "+
				"between two readings, so try more --rounds, and keep --election-timeout at 1s or more", w.Label)
		case Holes:
			holes[w.Mode] += w.Holes
		case Duel:
			if w.Mode == "multi" {
				missing(w.Leaders > 0 && w.Ballots >= w.Leaders, "%s: no leader was lost", w.Label)
				// Beside mode basic, this run is only a contrast. Alone, it must show the duel itself.
				missing(len(r.Rows) > 1 || w.Ballots > w.Leaders, "%s: every candidate won at its first ballot, so there "+
					"was no duel; try more --rounds, or --mode basic", w.Label)
			}
			missing(w.Backoff != "random" || w.Duels > 0, "%s: no ballot was preempted; a duel needs clients at two "+
				"nodes", w.Label)
		}
	}
	for _, mode := range slices.Sorted(maps.Keys(holes)) {
		missing(holes[mode] > 0, "%s: no hole was filled with a no-op; more --rounds make one more likely", mode)
	}
	if none, random, one := rows["none"], rows["random"], rows["distinguished"]; r.Scenario == Duel && none != nil && random != nil && one != nil {
		missing(none.BallotsPerSlot > random.BallotsPerSlot && none.Duels > 0 || none.Endless != "", "a slot takes %.2f ballots without back-off and %.2f with random back-off", none.BallotsPerSlot, random.BallotsPerSlot)
		missing(one.BallotsPerSlot < random.BallotsPerSlot && one.BallotsPerSlot < distinguishedBallots,
			"a distinguished proposer takes %.2f ballots per slot, and random back-off %.2f",
			one.BallotsPerSlot, random.BallotsPerSlot)
		missing(none.OpsPerS < one.OpsPerS, "without back-off %.0f operations/s, with a distinguished proposer %.0f", none.OpsPerS, one.OpsPerS)
	}
	if slices.ContainsFunc(r.Rows, func(w ScenarioRow) bool { return w.Safety == result.Violated }) {
		r.Verdict = result.Violated
	}
}

// distinguishedBallots is the most ballots per slot expected with a distinguished proposer. A slot normally takes one,
// and a change of proposer adds a few.
const distinguishedBallots = 1.2

// Outcome implements Record.
func (r *ScenarioRecord) Outcome() (verdict string, partial bool) { return r.Verdict, r.Partial }

// Page implements Record.
func (r *ScenarioRecord) Page() *render.Page {
	p := &render.Page{Name: "paxbench scenario " + r.Scenario, Title: ScenarioWords[r.Scenario]}
	var t render.Table
	number := func(v uint64) string { return result.Count(float64(v)) }
	for _, w := range r.Rows {
		ballots := number(w.Ballots)
		perSlot := fmt.Sprintf("%.4g", w.BallotsPerSlot)
		if w.missesBallots() {
			ballots = "at least " + ballots
		}
		if w.missesBallots() || w.Slots == 0 {
			perSlot = "-"
		}
		l := result.Latency{P50: w.P50, P99: w.P99}
		if w.Run != nil && w.Run.Unanswered("response") > 0 {
			l = w.Run.Ranked("response")
		}
		cells := []string{w.Label, result.Count(w.OpsPerS), result.Duration(l.P50), result.Duration(l.P99), w.slots(), ballots, perSlot}
		switch r.Scenario {
		case SplitBrain:
			t.Head = []string{"", "ops/s", "p50", "p99", "slots", "ballots", "per slot", "minority's slots", "majority's slots", "two leaders seen", "refused", "outage"}
			twoLeaders := fmt.Sprint(w.TwoLeaders)
			if w.Mode == "basic" {
				twoLeaders = "-" // it has no leader
			}
			cells = append(cells, fmt.Sprint(w.MinoritySlots), fmt.Sprint(w.MajoritySlots), twoLeaders, number(w.Refused), units.List(w.Unavailable, ", ", result.Duration))
		case Holes:
			t.Head = []string{"", "ops/s", "p50", "p99", "slots", "ballots", "per slot", "re-proposed", "holes", "time to fill", "outage"}
			reproposed := number(w.Reproposed)
			if w.Mode == "basic" {
				reproposed = "-"
			}
			cells = append(cells, reproposed, number(w.Holes), result.Duration(w.Fill), units.List(w.Unavailable, ", ", result.Duration))
		case Duel:
			t.Head = []string{"", "ops/s", "p50", "p99", "slots", "ballots", "per slot", "duels", "displaced", "leaders", "in flight"}
			if w.Mode == "multi" { // it counts neither duels nor displaced batches
				cells = append(cells, "-", "-", number(w.Leaders), w.inflight())
			} else {
				cells = append(cells, number(w.Duels), number(w.Displaced), "-", w.inflight())
			}
		}
		cells = append(cells, fmt.Sprintf("%d acked, %d lost", w.Acked, w.Lost))
		if w.Endless != "" { // nothing was counted
			copy(cells[1:], slices.Repeat([]string{"-"}, len(cells)))
		}
		t.Add(append(cells, w.Safety)...)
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
		if r.Scenario == Duel && w.Mode == "multi" && len(r.Rows) > 1 {
			cause := "this run's leader is killed"
			fewer := func(other ScenarioRow) bool { return other.Run != nil && other.maxInflight() < w.maxInflight() }
			if slices.ContainsFunc(r.Rows, fewer) {
				cause = "this run has more writes in flight and its leader is killed"
			}
			p.Say("NOTE", "%s: %s, so its speed is not comparable", w.Label, cause)
		}
		if w.missesBallots() {
			p.Say("NOTE", "%s: a killed node's last ballots are not counted", w.Label)
		}
		if r.Scenario == SplitBrain && len(w.Run.Faults) > 0 {
			for _, note := range w.Run.Faults[0].Notes {
				p.Say("NOTE", "%s: %s", w.Label, note)
			}
		}
		if w.Run.Config.Fsync == "never" {
			p.Say("NOTE", "%s: this run had no fsync, so durable writes would take longer", w.Label)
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
