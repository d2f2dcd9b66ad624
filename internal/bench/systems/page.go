package systems

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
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

// FaultWords describes a fault.
func FaultWords(fault string) string {
	if words, ok := map[string]string{
		"kill": "leader killed", "pause": "leader paused", "partition": "leader partitioned",
		stallDisk: "leader's disk stalled", powerLoss: "power loss on all nodes",
	}[fault]; ok {
		return words
	}
	return fault
}

// LatencyTable returns a row for each system at each load.
func (r *Record) LatencyTable() table.Table {
	t := table.Table{Head: []string{"outstanding", "system", "operations/s", "p50", "p99"}, Left: map[int]bool{1: true}}
	for _, n := range r.Plan.Outstanding {
		for _, system := range r.Plan.Systems {
			if rate, p50, p99 := r.Latency(system, n); rate.Runs > 0 {
				t.Add(result.Count(float64(n)), system, rate.Format(experiment.FigureOps), p50.Format(experiment.FigureP50),
					p99.Format(experiment.FigureP99))
			}
		}
	}
	return t
}

// outageTable returns a row for each system under each fault.
func (r *Record) outageTable() table.Table {
	t := table.Table{Head: []string{"fault", "system", "outage", "safety"}, Left: map[int]bool{1: true, 2: true, 3: true}}
	for _, fault := range r.Plan.Faults {
		for _, system := range r.Plan.Systems {
			var trials []Trial
			for _, o := range r.Outages {
				if o.System == system && o.Fault == fault {
					trials = append(trials, o.Trial)
				}
			}
			if len(trials) > 0 {
				t.Add(FaultWords(fault), system, r.FormatOutage(system, fault), verdicts(trials))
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

// Method describes how the figures were measured.
func (r *Record) Method() []table.Line {
	p, run := &r.Plan, &result.Result{Config: r.Config, Env: r.Env, Store: &result.Store{Full: true}}
	var lines []table.Line
	say := func(name, format string, args ...any) {
		lines = append(lines, table.Line{Name: name, Text: fmt.Sprintf(format, args...)})
	}
	if len(p.Outstanding) > 0 {
		say("latency", "closed loop of single calls from one client; a new cluster each round, with %s of warm-up and "+
			"then %s at each load", p.Warmup, p.Slice)
	}
	if len(p.Faults) > 0 {
		together := "one cluster at a time"
		if p.Parallel > 1 {
			together = fmt.Sprintf("%d clusters at a time, which disturb each other", p.Parallel)
		}
		say("outage", "open loop of %s calls/s from one client per node; a new cluster for each fault; %s",
			result.Count(p.Rate), together)
		say("measure", "an outage is the time without an acknowledged write; after a power loss, the time from power-on to the first one")
	}
	figures := "single samples, without intervals"
	if r.confidence() > 0 {
		figures = fmt.Sprintf("medians of up to %d interleaved rounds, with their intervals at %s confidence or more",
			p.Rounds, experiment.FormatConfidence(r.confidence()))
	}
	say("figures", "%s; * marks a figure with a disturbed or invalid round", figures)
	if facts := run.Facts(); r.Env.Cores > 0 {
		if slices.Contains(p.Faults, powerLoss) {
			facts[1][1] += fmt.Sprintf("; a power loss uses at least %s keys and an empty store", result.Count(powerLossKeys))
		}
		say("data", "%s", facts[1][1])
		say("machine", "%s", facts[len(facts)-1][1])
	}
	return lines
}

// confidence returns the lowest confidence of any interval, or 0 if no figure has more than one round.
func (r *Record) confidence() float64 {
	var levels []float64
	add := func(c Cell) {
		if len(c.Values) > 1 {
			levels = append(levels, c.Confidence)
		}
	}
	for _, system := range r.Plan.Systems {
		for _, n := range r.Plan.Outstanding {
			rate, _, _ := r.Latency(system, n)
			add(rate)
		}
		for _, fault := range r.Plan.Faults {
			add(r.Outage(system, fault))
		}
	}
	if levels == nil {
		return 0
	}
	return slices.Min(levels)
}

// Page implements experiment.Record.
func (r *Record) Page() *table.Page {
	p := &table.Page{Name: "paxbench systems", Title: strings.Join(r.Plan.Systems, ", "), Setup: r.Method()}
	if r.Config.Nodes > 0 {
		p.Title += fmt.Sprintf("; clusters of %d", r.Config.Nodes)
	}
	if hosts := r.Config.Extra["hosts"]; hosts != "" {
		p.Title += " on " + hosts
	}
	if p.Title += fmt.Sprintf("; seed %d", r.Seed); r.Partial {
		p.Title += "; interrupted"
	}
	p.Add("LATENCY OVER THROUGHPUT", "", r.LatencyTable())
	p.Add("OUTAGES", "", r.outageTable())
	for _, name := range r.Plan.Systems {
		if s := r.Systems[name]; s != nil {
			p.Parts = append(p.Parts, s.Part())
		}
	}
	(&result.Result{Hosts: r.Hosts}).AddSystem(p)
	if len(r.Plan.Systems) > 1 && slices.Contains(r.Plan.Systems, Own) {
		p.Parts = append(p.Parts, Unfair...)
	}
	r.say(p)
	return p
}

// Unfair lists the ways in which a comparison favors one side.
var Unfair = []table.Part{
	{Name: "UNFAIR", Words: "in paxbench's favor", Text: []string{
		"It does less: its store is a map in memory, and the run uses no revisions, leases, watches or access control. " +
			"etcd also maintains a multi-version B+tree on disk, NATS a stream, and ZooKeeper a tree with sessions and ACLs.",
		"Its client packs concurrent calls into one request and talks to the leader. The other clients send a request " +
			"for each call, possibly through a follower, and the latency part has only one client.",
		"The load generator spends more on each call to another system: a goroutine switch, a timer and a history entry.",
		"Its election timeout is short, and it starts an election as soon as the leader's connections close. The others " +
			"keep their default timeouts, which suit slower networks and can be lowered.",
		"Unless an option changes it, NATS syncs every write, for equal durability. That is not its own default.",
		"Nodes that share a few cores with the load hurt gRPC and the JVM most, and a JVM is not warm after a few seconds.",
	}},
	{Name: "UNFAIR", Words: "in the others' favor", Text: []string{
		"The load is single calls, so paxbench's faster block API is not used.",
		"Nodes that share a disk make fsync dominate at low load, which narrows the differences.",
		"Outages that are measured in parallel compete for the cores. That distorts the shortest outages most, " +
			"although it also slows the restart of a JVM.",
	}},
	{Name: "NOT MEASURED", Text: []string{
		"The data is small and the runs are short, so there is no compaction, no large snapshot and no long log to replay.",
	}},
}

// say adds the verdicts and the notes to p.
func (r *Record) say(p *table.Page) {
	problems := func(t *Trial, where string) {
		if t.Safety == result.Violated {
			p.Say("SAFETY", "VIOLATED: %s, %s, round %d: %s", t.System, where, t.Round, t.Violation)
		}
		if t.Error != "" {
			p.Say("FAILED", "%s, %s, round %d: %s", t.System, where, t.Round, t.Error)
		}
	}
	for _, c := range r.Curves {
		problems(&c.Trial, "latency")
	}
	for _, o := range r.Outages {
		problems(&o.Trial, o.Fault)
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

// sayFlaws adds a note for each figure that has invalid rounds, and one for all rounds that the machine disturbed.
func (r *Record) sayFlaws(p *table.Page) {
	var first []flaw
	count := map[flaw]int{}
	key := func(f flaw) flaw {
		if f.Code.ByMachine() {
			return flaw{}
		}
		return flaw{system: f.system, where: f.where}
	}
	for _, f := range r.flaws() {
		if count[key(f)]++; count[key(f)] == 1 {
			first = append(first, f)
		}
	}
	for _, f := range first {
		if key(f) == (flaw{}) {
			p.Say("NOTE", "samples that the machine disturbed: %d; the first: %s, %s: %s", count[key(f)], f.system,
				f.where, f.Text)
		} else {
			p.Say("NOTE", "%s, %s: invalid in %d of the rounds: %s", f.system, f.where, count[key(f)], f.Text)
		}
	}
}
