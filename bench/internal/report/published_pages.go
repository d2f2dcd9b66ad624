package report

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/units"
)

// PlotsDir is the subdirectory of the records' directory that holds the plots for BENCHMARKS.md.
const PlotsDir = "plots"

// image returns the Markdown that embeds a plot. where is the path from the document to the records' directory.
func image(words, where, file string) string {
	return "!" + render.Link(words, where+"/"+PlotsDir+"/"+file) + "\n"
}

// Pages holds the files that Published.Pages generates.
type Pages struct {
	Document string            // the contents of BENCHMARKS.md
	Plots    map[string]string // SVG plots, by file name within PlotsDir
}

// Pages generates BENCHMARKS.md and its plots. where is the path from the document to the records' directory.
func (p *Published) Pages(where string) Pages {
	made := Pages{Plots: map[string]string{}}
	var b strings.Builder
	b.WriteString("# Benchmarks\n\n")
	if p.machine() != "" {
		b.WriteString("The figures are [medians with their intervals](#how-to-read-the-figures).\n\n")
	}
	empty := b.Len()
	p.writeGrid(&b, where, made.Plots)
	p.writeTables(&b, where, made.Plots, curveTable)
	p.writeSystems(&b, where)
	p.writeFilled(&b, where)
	p.writePeers(&b, where)
	p.writeTables(&b, where, made.Plots, mainTables...)
	p.writeChores(&b, where)
	p.writeWire(&b, where)
	p.writeWindow(&b, where, made.Plots)
	p.writeGroups(&b, where)
	p.writeTables(&b, where, made.Plots, modesTable)
	if b.Len() == empty {
		b.WriteString("Nothing is recorded yet. `paxbench run` measures a cluster on your own machine.\n\n")
	}
	fmt.Fprintf(&b, "## How to read the figures\n\n%s`make results` records these figures in %s, and `make report` "+
		"generates this page.", p.method(allTables...), render.Link(where+"/", where+"/README.md"))
	made.Document = strings.TrimRight(b.String(), "\n") + "\n"
	return made
}

// Fill regenerates the blocks between the marker lines in document. It returns an error if the document has no markers.
func (p *Published) Fill(document string) (string, error) {
	return fill(document, func(name string) (string, error) {
		switch name {
		case "run":
			return reportBlock(find(p.runs, exampleRun))
		case "figures":
			return p.headline(), nil
		case "headlines":
			return p.headlinesBlock(), nil
		case "gains":
			return p.gainsBlock(), nil
		case "grid":
			return p.gridBlock(), nil
		case "method":
			return p.methodBlock(), nil
		}
		var b strings.Builder
		b.WriteString("\n" + p.method(modesTable))
		modesTable.write(&b, p, "../../../results", nil)
		return b.String(), nil
	})
}

// writeTables writes a section for each of the tables that is recorded.
func (p *Published) writeTables(b *strings.Builder, where string, plots map[string]string, tables ...publishedTable) {
	for _, t := range tables {
		if e, _ := p.rowsOf(t.name); e != nil {
			b.WriteString("## " + t.title + "\n\n")
			t.write(b, p, where, plots)
		}
	}
}

// method explains how to read the tables, and says where they were measured.
func (p *Published) method(tables ...publishedTable) string {
	var seen []*PublishedExperiment
	var acked uint64
	level, safe := 1.0, true
	for _, t := range tables {
		e, _ := p.rowsOf(t.name)
		if e == nil || slices.Contains(seen, e) {
			continue
		}
		seen, acked = append(seen, e), acked+e.Record.Acked
		for _, s := range e.Record.Summaries {
			safe = safe && s.Outcome != result.Violated
			if f, ok := s.Figures[experiment.FigureOps]; ok {
				level = min(level, f.Confidence)
			}
		}
	}
	if seen == nil {
		return ""
	}
	for _, r := range p.systems {
		level = min(level, cmp.Or(r.Confidence(), 1))
	}
	text := fmt.Sprintf("- A figure is the median of short, interleaved rounds, with its interval at %s confidence or "+
		"more: for five rounds, the lowest to the highest.\n"+
		"- `*` marks a disturbed or invalid round.\n"+
		"- A ratio compares runs of the same round. The rounds' ratios are combined by the Hodges-Lehmann estimator, or "+
		"for libraries by their median.\n"+
		"- \"Within noise\" means that a ratio's interval includes 1.\n"+
		"- \"Pauses in p99\" estimates how much of p99 is due to [pauses of the whole machine]"+
		"(docs/benchmark/bottlenecks.md#pauses-of-the-machine). Nothing is subtracted, and the tails in tables without "+
		"that column include such pauses too.\n"+
		"- All nodes and the load shared one machine: %s. A record that differs says so. "+
		"[More cores may help](docs/benchmark/bottlenecks.md#what-bounds-the-figures).",
		experiment.FormatConfidence(level), p.machine())
	if safe {
		text += fmt.Sprintf("\n- This engine's own experiments audited %s acknowledged writes, and none was lost or "+
			"duplicated.", result.Count(float64(acked)))
	}
	return text + "\n\n"
}

// pairsConfidence returns the lowest confidence that an interval from n pairs can have.
func pairsConfidence(n int) float64 { return min(0.95, stats.PairedConfidence(n)) }

// machineOf describes a machine and a commit, escaped for Markdown.
func machineOf(e env.Info) string {
	facts := (&result.Result{Env: e}).Facts()
	return render.EscapeMarkdown(facts[len(facts)-1][1])
}

// machine describes the machine that the page names for all records. It returns "" if there is none.
func (p *Published) machine() string {
	for _, e := range p.Experiments {
		if e.Record != nil {
			return machineOf(e.Record.Env)
		}
	}
	return ""
}

// otherFacts returns the parts of machineOf(e) that the description known lacks, such as a later commit.
func otherFacts(e env.Info, known string) string {
	common := strings.Split(known, ", ")
	own := slices.DeleteFunc(strings.Split(machineOf(e), ", "), func(fact string) bool { return slices.Contains(common, fact) })
	return strings.Join(own, ", ")
}

// setting returns the clauses that follow a record's name: how its machine differs from the page's, and its
// disk's sync time. If the record lacks that time, the example run supplies it, provided that it is of the same set.
func (p *Published) setting(e env.Info) (text string) {
	if own := otherFacts(e, p.machine()); own != "" {
		text = ", measured with " + own
	}
	if e.SyncNanos > 0 {
		return text + "; the disk's own sync took " + result.Duration(e.SyncNanos)
	}
	if r := find(p.runs, exampleRun); r != nil && r.Limits.FsyncP50 > 0 && machineOf(r.Env) == machineOf(e) {
		return text + "; the disk's own sync took " + result.Duration(r.Limits.FsyncP50) + " in a separate run"
	}
	return text
}

// headline returns the README's picture and table of figures.
func (p *Published) headline() string {
	t := render.Table{Head: []string{"", ours}}
	var machines []string
	var note, filled string
	if len(p.systems) > 0 && p.systems[0].condition == thisMachine {
		r := p.systems[0]
		t, note = p.systemsBrief()
		filled = p.addFilledRow(&t)
		machines = []string{machineOf(r.Env)}
		if r.Env.SyncNanos > 0 {
			note = " The disk's own sync took " + result.Duration(r.Env.SyncNanos) + "." + note
		}
		for _, other := range p.systems[1:] {
			if own := otherFacts(other.Env, machineOf(r.Env)); own != "" {
				note += fmt.Sprintf("\n- The condition %q was measured with %s.", other.condition, own)
			}
		}
	}
	if e, rows := p.rowsOf("store"); e != nil && len(t.Rows) == 0 { // another load must not stand beside the comparison
		cells := []string{"4,096 writes in flight, sent in blocks: writes/s", rows[0].Cell(opsColumn.key)}
		if w := warning(&rows[0]); w != "" {
			cells[1] += "; " + w
		}
		t.Add(cells...)
		machines = append(machines, machineOf(e.Record.Env))
	}
	if len(t.Rows) == 0 {
		return "\n" + notRecorded
	}
	text := intervalText.ReplaceAllString(t.Markdown(), "")
	if strings.Contains(text, "*") {
		note += "\n- `*` marks a figure with a disturbed or invalid round."
	}
	return fmt.Sprintf("\n%s%s\n- Unless a row says otherwise, these are medians of several rounds, measured on %s.%s\n\n",
		p.curveHeadline(), text, anyOf(machines), note+filled)
}

// intervalText matches the interval after a figure. Every interval starts with a digit.
var intervalText = regexp.MustCompile(` \(\d[^()]* to [^()]*\)`)

// anyOf lists the distinct descriptions in machines.
func anyOf(machines []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(machines))), "; or ")
}

// recordedBy returns the sentence that names a record, its command and its setting.
func (p *Published) recordedBy(command, where, file string, e env.Info) string {
	return fmt.Sprintf("`%s` recorded %s%s.", command, render.Link(file, where+"/"+file), p.setting(e))
}

// writeWindow writes the section that compares the adaptive window with the smallest and the largest fixed window.
func (p *Published) writeWindow(b *strings.Builder, where string, plots map[string]string) {
	i := slices.IndexFunc(p.peers.Curves, CurveFile.Open)
	if i < 0 {
		return
	}
	c := p.peers.Curves[i]
	drawn := &chart{title: "p50 latency by window: median and interval", xLabel: "commands per second"}
	level := 1.0
	for color, w := range []int{0, 1, c.Config.Fixed} {
		l := line{name: "adaptive (baseline)", color: color}
		if w > 0 {
			l.name, l.dash = fmt.Sprintf("fixed at %d", w), true
		}
		for at, cell := range c.Cells {
			var values []float64
			for _, s := range c.Samples {
				if s.Cell == at && s.Window == w {
					values = append(values, float64(s.Latency.P50))
				}
			}
			if len(values) > 0 {
				f := experiment.NewFigure(values)
				l.points = append(l.points, point{cell.PerSecond, f.Median})
				l.errors = append(l.errors, interval{f.Lo, f.Hi})
				level = min(level, f.Confidence)
			}
		}
		drawn.addLine(l)
	}
	most, _, _ := extent(drawn.lines, true)
	if drawn.overRate(true, max(c.Cells[0].PerSecond, 1), most) == nil {
		return
	}
	plots["window.svg"] = drawn.file()
	fmt.Fprintf(b, "## Does the window need tuning?\n\nThe window setting is an upper limit. Below it, the leader adapts "+
		"the number of slots in flight to the round-trip time and the disk's speed. Here the load runs in the leader's "+
		"process, and the intervals have %s confidence. %s\n\n%s\n", experiment.FormatConfidence(level),
		p.recordedBy("make curve", where, c.File, c.Env), image(drawn.title, where, "window.svg"))
}

func (p *Published) writeGroups(b *strings.Builder, where string) {
	if p.groups == nil {
		return
	}
	t := render.Table{Head: []string{"Groups", "idle memory per node", "throughput vs. baseline",
		"CPU per write vs. baseline"}, Left: map[int]bool{2: true, 3: true}}
	pairs := math.MaxInt
	for _, row := range p.groups.Rows {
		if row.Error != "" || row.Safety == result.Violated {
			t.Add(append(row.Cells()[:2], "-", "-")...)
			continue
		}
		ratio := func(r experiment.Ratio) string {
			f := experiment.Figure{Median: r.Center, Lo: r.Lo, Hi: r.Hi, Confidence: pairsConfidence(row.Pairs)}
			return f.FormatRatio()
		}
		pairs = min(pairs, row.Pairs)
		t.Add(result.Count(float64(row.Groups)), result.Bytes(float64(row.Rest.Memory)), ratio(row.Ratio),
			ratio(row.CPURatio))
	}
	fmt.Fprintf(b, "## What do many groups on the same nodes cost?\n\n`serve --groups` shards the keys over several "+
		"logs. Full load alternated between each cluster and the baseline, a second cluster with 1 group. The intervals "+
		"have %s confidence, and it takes five rounds to judge a difference. Memory is a single reading. %s\n\n%s\n",
		experiment.FormatConfidence(pairsConfidence(pairs)),
		p.recordedBy("make groups", where, groupsFile, p.groups.Env), t.Markdown())
	for _, w := range p.groups.Warnings() {
		fmt.Fprintf(b, "Note: %s.\n\n", render.EscapeMarkdown(withoutPaths(w)))
	}
}

// speedup returns our throughput in a cell divided by the fastest other engine's, and that engine's name.
func (r PeersRun) speedup(at int) (f experiment.Figure, peer string, ok bool) {
	if _, peer, ok = r.Best(at); !ok {
		return f, "", false
	}
	ratios := rounds.Ratios(r.Samples, func(s peerstable.Sample) float64 { return s.PerSecond },
		func(a, b peerstable.Sample) bool {
			return a.Engine == ours && b.Engine == peer && a.Cell == at && b.Cell == at && a.Round == b.Round
		})
	if len(ratios) == 0 {
		return f, "", false
	}
	// NewFigure takes the median of the ratios, as the tables of bench/peers do. NewRatio would give another center.
	return experiment.NewFigure(ratios), peer, true
}

// losses returns a record of two engines for each engine that is faster than ours in a cell, beyond noise. The engine
// with the best median may vary so much that its own row shows no loss.
func (r PeersRun) losses(at int) (all []*peerstable.Record) {
	for _, e := range r.Engines {
		pair := *r.Record
		pair.Engines = []peerstable.Engine{{Name: ours}, e}
		if f, _, ok := (PeersRun{Record: &pair}).speedup(at); ok && f.Hi < 1 {
			all = append(all, &pair)
		}
	}
	return all
}

const peersCaveats = `[bench/peers](bench/peers/README.md) says where the method favors either side. In short:

- The state machine does almost nothing.
- We wrote the transport for etcd's raft.
- Only paxbench packs single commands into one log entry.
- Each engine has its own ` + "`GOMAXPROCS`.\n\n"

func (p *Published) writePeers(b *strings.Builder, where string) {
	if len(p.peers.Runs) == 0 {
		return
	}
	r := p.peers.Runs[0]
	t := render.Table{Head: []string{"Workload", "baseline", "paxbench's throughput vs. baseline"},
		Left: map[int]bool{1: true, 2: true}}
	for at, c := range r.Cells {
		shown := map[string]bool{}
		for _, record := range append(r.Comparisons(at), r.losses(at)...) {
			if f, peer, ok := (PeersRun{Record: record}).speedup(at); ok && workload(c) != "" && !shown[peer] {
				shown[peer] = true
				t.Add(workload(c), r.Label(peer, at), f.FormatRatio())
			}
		}
	}
	engines := units.List(r.Engines, ", ", func(e peerstable.Engine) string { return render.EscapeMarkdown(e.Name) })
	fmt.Fprintf(b, "## How does it compare with other engines?\n\nThe libraries %s ran each row's load in the leader's "+
		"process, with the same fsync policy. `Do` and `Read` are blocking calls, and `Read` is a checked query.\n\n"+
		"The baseline is the best other engine. If its reads are weaker, a second row has the next best. "+
		"Any other engine that is clearly faster than paxbench has a row too.\n\n", engines)
	fmt.Fprintf(b, "%s There were %d rounds (%s confidence), and a sample lasts %s. Disturbed rounds are not marked.\n\n%s\n",
		p.recordedBy("make results", where, r.File, r.Env), r.Config.Rounds,
		experiment.FormatConfidence(pairsConfidence(r.Config.Rounds)), r.Config.Length, t.Markdown())
	b.WriteString(r.ReadsNote() + peersCaveats)
	if f := p.peers.Failover; f != nil {
		fmt.Fprintf(b, "The next table gives the time until the first write after the leader's process is killed, as a "+
			"multiple of this engine's time in the same round. There were %d rounds (%s confidence). %s\n\n%s\n",
			f.Config.Trials, experiment.FormatConfidence(pairsConfidence(f.Config.Trials)),
			p.recordedBy("make peers-failover", where, p.peers.FailoverFile, f.Env), failoverRatios(f).Markdown())
	}
}

// failoverRatios returns the table of each other engine's failover time, divided by ours in the same round.
func failoverRatios(f *peerstable.Failover) *render.Table {
	t := &render.Table{Head: []string{"Engine", "with its usual timeouts", "with equal timeouts"}}
	for _, e := range f.Engines {
		cells := []string{e.Name}
		for _, fast := range []bool{false, true} {
			ratios := rounds.Ratios(f.Trials, func(t peerstable.Trial) float64 { return float64(t.Unavailable) },
				func(a, b peerstable.Trial) bool {
					return a.Engine == e.Name && b.Engine == ours && a.Fast == fast && b.Fast == fast &&
						a.Round == b.Round && a.Unavailable > 0
				})
			if len(ratios) > 0 {
				cells = append(cells, experiment.NewRatio(ratios).FormatRatio())
			}
		}
		if len(cells) == len(t.Head) && !peerstable.Ours(e.Name) {
			t.Add(cells...)
		}
	}
	return t
}

// workload describes a cell. It returns "" unless the cell has commands of 16 or 1024 bytes, and 1, 256 or 16384
// operations in flight, because BENCHMARKS.md shows only those.
func workload(c peerstable.Cell) string {
	if c.Size != 16 && c.Size != 1024 || c.Outstanding != 1 && c.Outstanding != 256 && c.Outstanding != 16384 {
		return ""
	}
	work, calls := fmt.Sprintf("single commands of %d bytes", c.Size), "Do"
	switch c.API {
	case "block":
		work = fmt.Sprintf("blocks of %d commands of %d bytes", c.Block, c.Size)
	case "read":
		work, calls = "linearizable reads", "Read"
	case "mix":
		work, calls = "nine reads for each write", "Read and Do"
	}
	if !c.Callers {
		calls = "asynchronous"
	}
	return fmt.Sprintf("%s (%s), %s in flight", work, calls, result.Count(float64(c.Outstanding)))
}
