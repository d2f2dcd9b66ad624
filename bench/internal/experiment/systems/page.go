package systems

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Format returns the cell's text, in the unit of the figure with the given key.
func (c Cell) Format(key string) string {
	switch {
	case c.Violated > 0:
		return fmt.Sprintf("UNSAFE in %d of %d", c.Violated, c.Runs)
	case len(c.Values) == 0 && c.Failed > 0:
		return "FAILED"
	case len(c.Values) == 0:
		return "-"
	case c.Failed > 0:
		return fmt.Sprintf("%s, %d FAILED", c.Figure.Format(key), c.Failed)
	}
	return c.Figure.Format(key)
}

// FormatOutage returns the text for an outage. It never gives a time for a system that waited for the repair.
func (r *Record) FormatOutage(system, fault string) string {
	if !applies(system, fault) {
		return "timeout cannot be set"
	}
	c := r.Outage(system, fault)
	text, within := c.Format(experiment.FigureUnavailable), fmt.Sprintf("%g s", r.Plan.Down.Seconds())
	if len(c.Values) == 0 || c.Unrecovered == 0 {
		return text
	}
	none := "no failover within " + within
	if fault == powerLoss {
		none = "no recovery within " + within
	}
	mark := map[bool]string{true: "*"}[c.Disturbed > 0]
	switch {
	case c.Unrecovered == c.Runs:
		return none + mark
	case experiment.Unfinished(c.Median):
		return fmt.Sprintf("%s in %d of %d%s", none, c.Unrecovered, c.Runs, mark)
	}
	return fmt.Sprintf("%s; %s in %d of %d", strings.ReplaceAll(text, "not within the run", "over "+within), none,
		c.Unrecovered, c.Runs)
}

// FormatFailed returns the share of the operations that failed within Plan.Window of a fault. It pools the rounds
// that lasted that long. It returns "" if that is unknown, or if safety was violated.
func (r *Record) FormatFailed(system, fault string) string {
	var ended, failed uint64
	runs, still, counted := 0, 0, 0
	for _, o := range r.Outages {
		if o.System == system && o.Fault == fault && o.Error == "" {
			if ended, failed, runs = ended+o.Ended, failed+o.Failed, runs+1; o.StillFailing {
				still++
			}
			if o.Ended > 0 { // a run can end before the window does, if its fault struck late
				counted++
			}
		}
	}
	if ended == 0 || r.Plan.Window == 0 || r.Outage(system, fault).Violated > 0 {
		return ""
	}
	text := fmt.Sprintf("%s failed in the first %g s", result.Percent(float64(failed)/float64(ended)),
		r.Plan.Window.Seconds())
	if counted < runs {
		text += fmt.Sprintf(" (counted in %d of %d rounds)", counted, runs)
	}
	if still > 0 {
		text += fmt.Sprintf(", and some until the repair in %d of %d rounds", still, runs)
	}
	return text
}

// FaultWords describes a fault.
func (r *Record) FaultWords(fault string) string {
	return cmp.Or(map[string]string{
		"kill": "leader killed", "pause": "leader paused", "partition": "leader partitioned",
		stallDisk: "leader's disk stalled", powerLoss: "power loss, from power-on",
		equalPause: fmt.Sprintf("leader paused, election timeouts of %s", r.Plan.ElectionTimeout),
	}[fault], fault)
}

// LoadWords describes a load.
func (r *Record) LoadWords(l Load) string {
	words := result.Count(float64(l.Outstanding)) + " callers"
	switch {
	case l.Variant == Large:
		return r.LoadWords(Load{Outstanding: l.Outstanding}) + ", " + r.ValueWords(l)
	case l.Variant == Open:
		return "open loop at " + result.Count(r.Plan.OpenRate) + "/s"
	case l.Outstanding == 1:
		return "1 caller"
	case l.Variant == Packed || !r.Plan.OwnClients:
		return words + " sharing one client"
	case l.Variant == Reads:
		return words + ", " + result.Percent(readShare) + " reads"
	case l.Variant == Memory:
		return words + ", state in memory"
	case l.Outstanding > clientsMax:
		return fmt.Sprintf("%s sharing %d clients", words, clientsOf(l.Outstanding))
	}
	return words
}

// ValueWords returns the size of a load's values, as in "16 KiB".
func (r *Record) ValueWords(l Load) string {
	if l.Variant != Large {
		return r.Config.ValueSize + " B"
	}
	return sizeWords(r.Plan.LargeValues)
}

func sizeWords(bytes int) string {
	return strings.NewReplacer(".00 ", " ", ".0 ", " ").Replace(result.Bytes(float64(bytes)))
}

// Link returns the busiest link in the median round of a system's load, or nil unless the network was shaped.
func (r *Record) Link(system string, l Load) *result.Link {
	var links []*result.Link
	for _, c := range r.Curves {
		if c.System == system && c.Safety != result.Violated {
			links = append(links, c.at(l).Link)
		}
	}
	return result.MedianLink(links)
}

// loadTables returns two tables with a row for each system at each load. links is empty unless the network was shaped.
func (r *Record) loadTables() (latency, links render.Table) {
	latency = render.Table{Head: []string{"load", "system", "operations/s", "p50", "p99"}, Left: map[int]bool{1: true}}
	links = render.Table{Head: []string{"load", "system", ""}, Left: map[int]bool{1: true, 2: true}}
	for _, l := range r.Plan.Loads() {
		for _, system := range r.Plan.Systems {
			if rate, p50, p99 := r.Latency(system, l); rate.Runs > 0 {
				latency.Add(r.LoadWords(l), system, rate.Format(experiment.FigureOps), p50.Format(experiment.FigureP50),
					p99.Format(experiment.FigureP99))
			}
			if link := r.Link(system, l); link != nil {
				links.Add(r.LoadWords(l), system, link.String())
			}
		}
	}
	for _, l := range r.LongRuns {
		if l.Link != nil {
			links.Add("long run", l.System, l.Link.String())
		}
	}
	return latency, links
}

// LongColumns names the figures of a long run, and LongKeys gives their units.
var (
	LongColumns = []string{"writes/s", "writes in the worst second", "p99", "longest time without a write"}
	LongKeys    = []string{experiment.FigureOps, experiment.FigureOps, experiment.FigureP99, experiment.FigureGap}
)

// Long returns the figure LongColumns[i] of a system's long run.
func (r *Record) Long(system string, i int) (c Cell) {
	for _, l := range r.LongRuns {
		if v := []float64{l.OpsPerSec, l.WorstSecond, float64(l.p99()), float64(l.LongestGap)}[i]; l.System == system {
			c.add(&l.Trial, max(v, math.SmallestNonzeroFloat64), l.Invalid != "") // 0 is a figure here
		}
	}
	return c.summarized()
}

// outageTable returns a row for each system under each fault.
func (r *Record) outageTable() render.Table {
	t := render.Table{Head: []string{"fault", "system", "outage", "writes", "safety"},
		Left: map[int]bool{1: true, 2: true, 3: true, 4: true}}
	for _, fault := range r.Plan.AllFaults() {
		for _, system := range r.Plan.Systems {
			var trials []Trial
			for _, o := range r.Outages {
				if o.System == system && o.Fault == fault {
					trials = append(trials, o.Trial)
				}
			}
			if len(trials) > 0 || !applies(system, fault) {
				t.Add(r.FaultWords(fault), system, r.FormatOutage(system, fault),
					cmp.Or(r.FormatFailed(system, fault), "-"), cmp.Or(verdicts(trials), "-"))
			}
		}
	}
	return t
}

// verdicts counts the trials by their safety verdict, as in "4 ok, 1 unchecked".
func verdicts(trials []Trial) string {
	count := map[string]int{}
	for _, t := range trials {
		count[t.Safety]++
	}
	var parts []string
	for _, v := range [][2]string{{result.Violated, "VIOLATED"}, {result.OK, "ok"}, {result.Unchecked, "unchecked"}} {
		if count[v[0]] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count[v[0]], v[1]))
		}
	}
	return strings.Join(parts, ", ")
}

// warmupWords returns the length of the warm-up, and the JVM's if that is longer.
func (r *Record) warmupWords() string {
	p := &r.Plan
	if p.compares(jvm) && p.warmup(jvm) > p.Warmup {
		return fmt.Sprintf("%s (%s for the JVM)", p.Warmup, p.JVMWarmup)
	}
	return p.Warmup.String()
}

// diskWords describes the time of a sync. It returns "" if nothing is known about it.
func (r *Record) diskWords() string {
	var facts []string
	if r.Env.SyncNanos > 0 {
		facts = append(facts, "a sync took "+result.Duration(r.Env.SyncNanos))
	}
	if delay := r.Config.Extra["sync_time"]; delay != "" {
		facts = append(facts, "the nodes' syncs were slowed with --sync-time "+delay)
	}
	return strings.Join(facts, "; ")
}

// Method describes how the figures were measured.
func (r *Record) Method() []render.Line {
	p, run := &r.Plan, &result.Result{Config: r.Config, Env: r.Env, Store: &result.Store{Full: true}}
	var lines []render.Line
	say := func(name, format string, args ...any) {
		lines = append(lines, render.Line{Name: name, Text: fmt.Sprintf(format, args...)})
	}
	if cores := r.Config.Extra["cpu_limit"]; cores != "" {
		say("CPU limit", "each node of every system ran with --cpu-limit %s", cores)
	}
	warmup := r.warmupWords()
	if clients := "its own client and connection"; len(p.Outstanding) > 0 || p.Long > 0 {
		if !p.OwnClients {
			clients = "one client that all share"
		}
		say("load", "each caller makes one call at a time, through %s; a new cluster has %s of warm-up", clients, warmup)
	}
	if len(p.Outstanding) > 0 {
		text := fmt.Sprintf("%s at each load, or as long as 100 calls take, on a new cluster in each round", p.Slice)
		if p.LargeValues > 0 {
			text += fmt.Sprintf("; values of %s come last, after another %s of warm-up", r.ValueWords(Load{Variant: Large}), p.Warmup)
		}
		say("latency", "%s", text)
		if p.OpenRate > 0 {
			say("open loop", "writes arrive at random (Poisson) through %d clients, and are timed from when they were due", Callers)
		}
	}
	if p.Idle > 0 {
		say("long run", "each starts after %s of idle time, because removing the previous cluster can stall the disk", p.Idle)
	}
	if p.Overwrites > 0 {
		lines = append(lines, r.FilledMethod()...)
	}
	if len(p.AllFaults()) > 0 {
		together := "one cluster at a time"
		if p.Parallel > 1 {
			together = fmt.Sprintf("%d clusters at a time, which disturb each other", p.Parallel)
		}
		say("outage", "the longest time without an acknowledged write, at %s writes/s after %s of warm-up; %s; "+
			"election timeouts are as in the settings, unless a row states them", result.Count(p.Rate), outageWarmup, together)
		rule := fmt.Sprintf("a fault lasts until all writes have succeeded for %s, or %s at most", recoveredFor, p.Down)
		if !p.OwnClients {
			rule = "the release that recorded this ignored silences under 200 ms after the first write, and failed writes"
		}
		say("faults", "%s", rule)
		if p.OwnClients && slices.Contains(p.Faults, stallDisk) {
			say("stall", "the leader's file system is frozen, which some systems survive without an election; it stays "+
				"frozen for %s unless the writes stop for %s", p.Down, longSilence)
		}
		if p.Window > 0 {
			say("failed", "the share of the writes of all rounds that failed in the first %s after the fault, which lasts "+
				"at least that long; only paxbench's client resends a write, which lowers its share", p.Window)
		}
		if p.RequestTimeout > 0 {
			say("timeout", "in outage runs, every client gives up on a write after %s, unless its settings say otherwise",
				p.RequestTimeout)
		}
	}
	figures := "single samples, without intervals"
	if r.Confidence() > 0 {
		figures = fmt.Sprintf("medians of up to %d interleaved rounds, with their intervals at %s confidence or more",
			max(p.Rounds, p.OutageRounds), experiment.FormatConfidence(r.Confidence()))
	}
	if figures += "; * marks a figure with a disturbed or invalid round"; r.Config.Extra["hosts"] != "" && p.Window == 0 {
		figures += "; the release that recorded this did not mark busy hosts"
	}
	say("figures", "%s", figures)
	if facts := run.Facts(); r.Env.Cores > 0 {
		if slices.Contains(p.Faults, powerLoss) {
			facts[1][1] += fmt.Sprintf("; a power loss uses at least %s keys and an empty store", result.Count(powerLossKeys))
		}
		if p.has(Reads) || p.LargeValues > 0 || p.Overwrites > 0 {
			facts[1][1] = "unless stated, " + facts[1][1]
		}
		if slices.Contains(p.Systems, Own) {
			facts[1][1] += "; paxbench keeps its state " + map[bool]string{true: "on disk", false: "in memory"}[p.Store == "disk"]
		}
		say("data", "%s", facts[1][1])
		if network := r.Config.Network(); network != "" {
			say("network", "%s", network)
		}
		if disk := r.diskWords(); disk != "" {
			say("disk", "%s", disk)
		}
		say("machine", "%s", facts[len(facts)-1][1])
	}
	return lines
}

// Confidence returns the lowest confidence of any interval, or 0 if no figure has more than one round.
func (r *Record) Confidence() float64 {
	var levels []float64
	add := func(c Cell) {
		if len(c.Values) > 1 {
			levels = append(levels, c.Confidence)
		}
	}
	for _, system := range r.Plan.Systems {
		for _, l := range r.Plan.Loads() {
			rate, _, _ := r.Latency(system, l)
			add(rate)
		}
		add(r.filledCell(system, filledMedian))
		for _, fault := range r.Plan.AllFaults() {
			add(r.Outage(system, fault))
		}
	}
	if levels == nil {
		return 0
	}
	return slices.Min(levels)
}

// Page implements experiment.Record.
func (r *Record) Page() *render.Page {
	p := &render.Page{Name: "paxbench systems", Title: strings.Join(r.Plan.Systems, ", "), Setup: r.Method()}
	if r.Config.Nodes > 0 {
		p.Title += fmt.Sprintf("; clusters of %d", r.Config.Nodes)
	}
	if hosts := r.Config.Extra["hosts"]; hosts != "" {
		p.Title += " on " + hosts
	}
	if p.Title += fmt.Sprintf("; seed %d", r.Seed); r.Partial {
		p.Title += "; interrupted"
	}
	latency, links := r.loadTables()
	p.Add("LATENCY OVER THROUGHPUT", "", latency)
	p.Add("BUSIEST LINK", "in the median round", links)
	long := render.Table{Head: append([]string{"system"}, LongColumns...)}
	for _, l := range r.LongRuns {
		cells := []string{l.System}
		for i, key := range LongKeys {
			cells = append(cells, r.Long(l.System, i).Format(key))
		}
		long.Add(cells...)
	}
	p.Add("LONG RUN", fmt.Sprintf("%d callers for %s, once", Callers, r.Plan.Long), long)
	if len(r.Filled) > 0 {
		p.Add("FILLED STORE", r.FilledWords(), r.FilledTable(r.Plan.Systems))
	}
	p.Add("OUTAGES", "", r.outageTable())
	for _, name := range r.Plan.Systems {
		if s := r.Systems[name]; s != nil {
			p.Parts = append(p.Parts, s.Part())
		}
	}
	(&result.Result{Hosts: r.Hosts}).AddSystem(p)
	p.Parts = append(p.Parts, r.Unfair()...)
	r.say(p)
	return p
}

// say adds the verdicts and the notes to p.
func (r *Record) say(p *render.Page) {
	problems := func(t *Trial, where string) {
		if t.Safety == result.Violated {
			p.Say("SAFETY", "VIOLATED: %s, %s: %s", t.System, where, t.Violation)
		}
		if t.Error != "" {
			p.Say("FAILED", "%s, %s: %s", t.System, where, t.Error)
		}
	}
	inRound := func(t *Trial, part string) { problems(t, fmt.Sprintf("%s, round %d", part, t.Round)) }
	for _, c := range r.Curves {
		inRound(&c.Trial, "latency")
	}
	for _, o := range r.Outages {
		inRound(&o.Trial, o.Fault)
	}
	for _, l := range r.LongRuns {
		inRound(&l.Trial, "long run")
	}
	for _, f := range r.Filled {
		problems(&f.Trial, "filled store") // one cluster serves all rounds
	}
	for _, system := range r.Plan.Systems {
		if why := r.NotFilled[system]; why != "" {
			p.Say("NOTE", "%s was not run with the filled store: %s", system, why)
		}
	}
	var acked uint64
	all, ok, undecided := r.trials(), 0, 0
	for _, t := range all {
		if t.Safety == result.OK {
			ok, acked = ok+1, acked+t.Acked
		}
		if t.Linearizable == result.Unknown {
			undecided++
		}
	}
	if ok == len(all) {
		p.Say("SAFETY", "ok: in all %d runs, with %s acknowledged writes, each key's last value was read back: none lost",
			ok, result.Count(float64(acked)))
	} else {
		p.Say("SAFETY", "of %d runs: %s", len(all), verdicts(all))
	}
	if undecided > 0 {
		p.Say("NOTE", "in %d runs, whether the history is linearizable could not be decided", undecided)
	}
	r.sayFlaws(p)
}

// DisturbedNote starts the note about the samples that the machine disturbed.
const DisturbedNote = "samples that the machine disturbed"

// sayFlaws adds a note for each figure that has invalid rounds, and one for all rounds that the machine disturbed.
func (r *Record) sayFlaws(p *render.Page) {
	var first []flaw
	count := map[flaw]int{}
	invalid := map[flaw]int{} // for each figure, including the rounds that were only disturbed
	key := func(f flaw) flaw {
		if f.Usable() {
			return flaw{}
		}
		return flaw{system: f.system, where: f.where}
	}
	for _, f := range r.flaws() {
		invalid[flaw{system: f.system, where: f.where}]++
		count[key(f)]++
		if count[key(f)] == 1 {
			first = append(first, f)
		}
	}
	for _, f := range first {
		if key(f) == (flaw{}) {
			p.Say("NOTE", DisturbedNote+": %d. They count like the others, and the record says how badly each was "+
				"disturbed. The first: %s, %s: %s", count[key(f)], f.system, f.where, f.Why.Text)
			continue
		}
		why := f.Why.Text
		if disturbed := invalid[key(f)] - count[key(f)]; disturbed > 0 {
			why = fmt.Sprintf("%d disturbed by the machine, %d for another reason (the first: %s)", disturbed,
				count[key(f)], why)
		}
		p.Say("NOTE", "%s, %s: invalid in %d of the rounds: %s", f.system, f.where, invalid[key(f)], why)
	}
}
