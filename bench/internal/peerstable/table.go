package peerstable

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// column describes one column in the table of a cell.
type column struct {
	name string
	of   func(Sample) float64
	show func(float64) string
}

var columns = []column{
	{"commands/s", rate, result.Count}, {"p50", p50, nanos},
	{"p99", func(s Sample) float64 { return float64(s.Latency.P99) }, nanos},
	{"p99.9", p999, nanos}, {"CPU s/M", cpu, result.Count},
	{"allocs", func(s Sample) float64 { return s.Allocs }, result.Count},
	{"disk B", func(s Sample) float64 { return s.DiskBytes }, result.Count},
	{"flushes/k", func(s Sample) float64 { return s.Flushes }, result.Count},
}

func rate(s Sample) float64 { return s.PerSecond }
func p50(s Sample) float64  { return float64(s.Latency.P50) }
func p999(s Sample) float64 { return float64(s.Latency.P999) }
func cpu(s Sample) float64  { return s.CPUSeconds }

func nanos(v float64) string { return result.Duration(int64(v)) }

// Markdown returns the record as Markdown: a summary that compares each cell with the best other engine, followed by
// one table per cell.
func (r *Record) Markdown() string {
	var b strings.Builder
	fsync := map[bool]string{true: "fsync before every acknowledgement", false: "WITHOUT fsync"}[r.Config.Fsync]
	fmt.Fprintf(&b, "\n%d replicas, %s, loopback TCP, %s, null state machine, %s, GOGC %d; %d interleaved rounds, medians; cells of %s.\n",
		r.Config.Replicas, map[bool]string{true: "all in one process", false: "one process each"}[r.Config.Single],
		fsync, render.EscapeMarkdown(r.Config.API), r.Config.GOGC, r.Config.Rounds, r.Config.Length)
	fmt.Fprintf(&b, "Machine: %s, %s, %s on %s. Recorded on %s in %s.\n", machine(&r.Env), render.EscapeMarkdown(r.Env.Kernel),
		render.EscapeMarkdown(r.Env.Go), render.EscapeMarkdown(r.Env.Disk.Type), r.Started.Format(time.DateOnly),
		r.Elapsed.Round(time.Second))
	b.WriteString("\nThe ratio is paxbench's throughput divided by the other engine's, as the median of the per-round ratios. " +
		"CPU time (seconds per million commands) and allocations (per command) cover all processes. " +
		"Disk bytes (per command) and flushes (per thousand commands) cover the entire device, including other programs.\n")
	if r.Partial {
		b.WriteString(interrupted)
	}
	if best := r.best(); len(best.Rows) > 0 {
		fmt.Fprintf(&b, "\n**Ratio of %s to the best other engine in each column**, and to the bare replicated pipe\n\n%s",
			render.EscapeMarkdown(r.ours()), best.Markdown())
	}
	if groups := r.groups(); len(groups.Rows) > 0 {
		fmt.Fprintf(&b, "\n**The cost of many groups**\n\n%s", groups.Markdown())
	}
	for at, cell := range r.Cells {
		t := r.table(at)
		fmt.Fprintf(&b, "\n**%s**\n\n%s", render.EscapeMarkdown(cell.String()), t.Markdown())
	}
	b.WriteString("\n" + r.ReadsNote())
	for _, e := range r.Engines {
		given := ""
		if e.Procs > 0 {
			given = fmt.Sprintf(" GOMAXPROCS %d in each process.", e.Procs)
		}
		line := fmt.Sprintf("%s: %s %s. %s.%s", e.Name, e.Module, e.Version, e.Settings, given)
		fmt.Fprintf(&b, "- %s\n", render.EscapeMarkdown(line))
	}
	for _, v := range r.Invalid {
		fmt.Fprintf(&b, "- %s\n", render.EscapeMarkdown(v.String()))
	}
	return b.String()
}

const interrupted = "\n**Partial: the run was interrupted.**\n"

// machine describes the machine and the commit that a record was made with. The result is escaped for Markdown.
func machine(e *env.Info) string {
	commit := cmp.Or(e.Commit[:min(len(e.Commit), 12)], "unknown")
	if e.Modified {
		commit += " with local changes"
	}
	return render.EscapeMarkdown(fmt.Sprintf("%s, %d cores, commit %s", e.CPU, e.Cores, commit))
}

// table returns the table for the cell with index at.
func (r *Record) table(at int) render.Table {
	t := render.Table{Head: []string{"engine"}}
	shown := columns
	if !slices.ContainsFunc(r.Samples, func(s Sample) bool { return s.Latency != Times{} }) {
		shown = columns[:1] // a published record keeps only the throughput
	}
	for _, c := range shown {
		t.Head = append(t.Head, c.name)
	}
	t.Head = append(t.Head, "lowest - highest", "ratio")
	for _, e := range r.Engines {
		all := r.values(e.Name, at, rate)
		if len(all) == 0 {
			t.Add(append([]string{r.Label(e.Name, at)}, slices.Repeat([]string{"-"}, len(t.Head)-1)...)...)
			continue
		}
		row := []string{r.Label(e.Name, at)}
		for _, c := range shown {
			row = append(row, c.show(median(r.values(e.Name, at, c.of))))
		}
		t.Add(append(row, result.Count(slices.Min(all))+" - "+result.Count(slices.Max(all)),
			ratio(r.byRound(r.oursAt(at), e.Name, at, rate)))...)
	}
	return t
}

// best returns a table that compares our engine with the best other engine on each metric. It omits the throughput
// ratio for "open" cells, because there each engine is offered a different rate.
func (r *Record) best() render.Table {
	t := render.Table{Head: []string{"workload", "throughput", "fastest other engine", "p50", "p99.9", "CPU",
		"throughput vs. pipe", "p50 vs. pipe"}, Left: map[int]bool{2: true}}
	for at, c := range r.Cells {
		for _, r := range r.Comparisons(at) {
			v, peer := r.against(at, true, rate)
			if c.API == "open" {
				v = math.NaN()
			}
			p50s, _ := r.against(at, false, p50)
			p999s, _ := r.against(at, false, p999)
			cpus, _ := r.against(at, false, cpu)
			t.Add(c.String(), ratio(v), r.Label(peer, at), ratio(p50s), ratio(p999s), ratio(cpus),
				ratio(r.byRound(r.ours(), bare, at, rate)), ratio(r.byRound(r.ours(), bare, at, p50)))
		}
	}
	return t
}

// ratio formats v for a table. NaN means that there is nothing to compare, and yields the empty string.
func ratio(v float64) string {
	if math.IsNaN(v) {
		return ""
	}
	return fmt.Sprintf("%.2f", v)
}

// Title returns a short description of how the run was set up.
func (r *Record) Title() string {
	title := "a process for each replica"
	if r.Config.Single {
		title = "all replicas in one process"
	}
	if !r.Config.Fsync {
		title += ", without fsync"
	}
	if r.Config.Fresh {
		title += ", a new cluster for each cell"
	}
	if r.Config.Length > time.Second {
		title += fmt.Sprintf(", cells of %g s", r.Config.Length.Seconds())
	}
	return title
}

// ours returns the name of the first engine that belongs to this repository, or "" if there is none.
func (r *Record) ours() string {
	if i := slices.IndexFunc(r.Engines, func(e Engine) bool { return Ours(e.Name) }); i >= 0 {
		return r.Engines[i].Name
	}
	return ""
}

// oursAt is like ours, but prefers an engine that has run the given cell.
func (r *Record) oursAt(at int) string {
	for _, e := range r.Engines {
		if Ours(e.Name) && len(r.values(e.Name, at, rate)) > 0 {
			return e.Name
		}
	}
	return r.ours()
}

// groups returns a table of the CPU time per command in each cell with many groups, relative to the same cell with one
// group.
func (r *Record) groups() render.Table {
	t := render.Table{Head: []string{"engine", "groups", "commands/s", "CPU per command", "CPU vs. 1 group"}}
	for _, e := range r.Engines {
		for at, c := range r.Cells {
			one := c
			one.Groups = 1
			own, base := median(r.values(e.Name, at, cpu)), median(r.values(e.Name, slices.Index(r.Cells, one), cpu))
			if c.Groups > 0 && own > 0 && base > 0 {
				t.Add(e.Name, fmt.Sprint(c.Groups), result.Count(r.Rate(e.Name, at)), nanos(own*1e3), ratio(own/base))
			}
		}
	}
	return t
}

// Best returns our engine's throughput in a cell divided by the throughput of the fastest other engine, and that
// engine's name. ok is false if there is nothing to compare.
func (r *Record) Best(at int) (ratio float64, peer string, ok bool) {
	ratio, peer = r.against(at, true, rate)
	return ratio, peer, peer != "" && r.Cells[at].API != "open"
}

// weakReader is the engine whose reads do not confirm its leadership after the call. A test in bench/peers shows that.
const weakReader = "hashicorp-raft"

// Label returns the name under which tables show an engine in a cell. ReadsNote explains the label.
func (r *Record) Label(engine string, at int) string {
	if api := r.Cells[at].API; engine == weakReader && (api == "read" || api == "mix") {
		return engine + " (weaker reads)"
	}
	return engine
}

// ReadsNote returns a Markdown paragraph that explains what Label adds, or "" if the record has no such label.
func (r *Record) ReadsNote() string {
	if !slices.ContainsFunc(r.Samples, func(s Sample) bool { return r.Label(s.Engine, s.Cell) != s.Engine }) {
		return ""
	}
	return "Weaker reads: hashicorp/raft's `VerifyLeader` also counts replies to heartbeats sent before the call, so " +
		"it can return in less than a round trip.\n\n"
}

// Comparisons returns a record for each row that a summary shows for a cell: r itself and, if the fastest other engine
// has weaker reads, a copy without that engine. It leaves out a record that has no other engine to compare with.
func (r *Record) Comparisons(at int) []*Record {
	_, peer := r.against(at, true, rate)
	switch {
	case peer == "":
		return nil
	case r.Label(peer, at) == peer:
		return []*Record{r}
	}
	rest := *r
	rest.Engines = slices.DeleteFunc(slices.Clone(r.Engines), func(e Engine) bool { return e.Name == peer })
	return append([]*Record{r}, rest.Comparisons(at)...)
}

// Rate returns an engine's median throughput in a cell, or 0 if it was not measured.
func (r *Record) Rate(engine string, at int) float64 { return median(r.values(engine, at, rate)) }

// P50 returns an engine's median p50 latency in a cell, in nanoseconds, or 0 if it was not measured.
func (r *Record) P50(engine string, at int) int64 { return int64(median(r.values(engine, at, p50))) }

// values returns what(sample) for each of an engine's samples in a cell.
func (r *Record) values(engine string, at int, what func(Sample) float64) (all []float64) {
	for _, s := range r.Samples {
		if s.Engine == engine && s.Cell == at {
			all = append(all, what(s))
		}
	}
	return all
}

// median returns the median of values, or 0 if there are none.
func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	return stats.Median(slices.Sorted(slices.Values(values)))
}

// bare is the name of the bare pipe, which replicates without a protocol. It is a baseline, so it never counts as the
// best other engine.
const bare = "pipe"

// echo is the name of the baseline for cells with many connections.
const echo = "echo"

// against returns our engine's ratio to the best other engine on a metric, and that engine's name. The best engine has
// the highest value if most is true, and the lowest otherwise.
func (r *Record) against(at int, most bool, what func(Sample) float64) (ratio float64, peer string) {
	ratio = math.NaN()
	for _, e := range r.Engines {
		if Ours(e.Name) || e.Name == bare || e.Name == echo {
			continue
		}
		v := r.byRound(r.oursAt(at), e.Name, at, what)
		if !math.IsNaN(v) && (math.IsNaN(ratio) || most == (v < ratio)) {
			ratio, peer = v, e.Name
		}
	}
	return ratio, peer
}

// byRound divides a metric of engine by the same metric of other within each round, and returns the median ratio. It
// returns NaN if no round measured both engines.
func (r *Record) byRound(engine, other string, at int, what func(Sample) float64) float64 {
	ratios := rounds.Ratios(r.Samples, what, func(a, b Sample) bool {
		return a.Engine == engine && b.Engine == other && engine != other && a.Cell == at && b.Cell == at &&
			a.Round == b.Round
	})
	if len(ratios) == 0 {
		return math.NaN()
	}
	return median(ratios)
}
