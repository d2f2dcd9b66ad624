package report

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// publishedTable describes a table whose rows come from one experiment.
type publishedTable struct {
	name        string // the table's name in experiments.txt
	title, text string
	first       string // heading of the first column
	columns     []column
	ratio       column // the figure that is compared with the baseline, if any
	plots       func(rows []experiment.Summary) []picture
}

// picture is a plot with the name of its file.
type picture struct{ file, title, svg string }

// column is a figure of an experiment.Summary, and its heading.
type column struct{ key, head string }

// measuredIn reports whether any of the rows has the figure.
func (c column) measuredIn(rows []experiment.Summary) bool {
	return slices.ContainsFunc(rows, func(s experiment.Summary) bool {
		_, ok := s.Figures[c.key]
		return ok
	})
}

var (
	opsColumn      = column{experiment.FigureOps, "operations/s"}
	p50Column      = column{experiment.FigureP50, "p50"}
	p99Column      = column{experiment.FigureP99, "p99"}
	pausesColumn   = column{"pause_p99_ns", "pauses in p99"}
	messagesColumn = column{experiment.FigureMessages, "messages"}
	fsyncsColumn   = column{experiment.FigureFsyncs, "fsyncs"}

	loadColumns = []column{opsColumn, p50Column, p99Column, pausesColumn}
)

// These sentences state the default load of the run command, on which the experiments build.
const (
	storeWords    = "Three nodes store 100,000 keys with 16-byte values. "
	fullLoadWords = "Full load is 4 clients with 1,024 writes in flight each, sent in blocks. "
)

// mainTables are the tables of BENCHMARKS.md.
var mainTables = []publishedTable{
	{name: defaultTable, title: defaultTitle, first: "Load",
		text:    storeWords + fullLoadWords + "The state is in memory unless a row says otherwise.",
		columns: loadColumns, ratio: opsColumn},
	{name: "rates", title: "How long does a write take?", first: "Rate",
		text: storeWords + "Four clients write at the row's total rate, and latency counts from when a write was due. " +
			"Each run lasts 2 s and starts soon after the fill. At a low rate the replicas " +
			"[sort the new keys](docs/internals/cleanup.md#the-key-order-in-memory) during that time, which can raise p99.\n\n" +
			fullLoadWords + "Those clients wait for replies instead, which limits the queue.",
		columns: []column{p50Column, p99Column, pausesColumn}, ratio: p50Column},
	{name: "cpu-limit", title: "What does a CPU limit cost?", first: "Cores per node, and load",
		text: "Each of three nodes has its own [CPU limit](docs/operate/sizing.md#cpu), as in a container. Writes of 16 " +
			"bytes to 1,000 keys arrive at random, except at full load. A throttled leader keeps an " +
			"[interval between its batches](docs/internals/pacing.md#the-batch-interval), which one row turns off with " +
			"`--batch-interval 0s`. This machine pauses when its cores and disk are busy, so a row without a limit can " +
			"have the longer tail.",
		columns: loadColumns},
	{name: "nodes", title: "What does a larger cluster cost?", first: "Cluster",
		text: "Four clients keep 1,024 writes of 16-byte values in flight each, sent in blocks. The state machine only " +
			"counts the writes. Each node adds load to the machine.",
		columns: loadColumns, ratio: opsColumn,
		plots: clusterSizeBars},
	{name: "gains", title: "What do batching, pipelining and group commit gain?", first: "Engine",
		text: "Three nodes run the null state machine in the cloud condition: a round trip of 2 ms, and 1 ms added to " +
			"each sync. Each of 64 callers has its own client, and makes one write of 16 bytes at a time. Counts are per " +
			"write, summed over the nodes.\n\n" +
			"- Without batching, a slot holds one write (`--batch-bytes 1`). At most 32 slots are in flight, as by default.\n" +
			"- Without pipelining, one slot is in flight (`--window 1`).\n" +
			"- Without group commit, each log record has its own sync (a build with `-tags nogroupcommit`).\n\n" +
			"The [techniques](docs/learn/throughput.md) can stand in for each other, so their gains do not multiply. " +
			"With batching, these callers' writes all share one slot, which leaves nothing to pipeline or to sync " +
			"together. The last three rows remove them one after another.",
		columns: []column{opsColumn, p50Column, fsyncsColumn}, ratio: opsColumn},
	{name: "gains-open", title: "What do they gain at a low rate?", first: "Engine",
		text: "In the cloud condition, 500 writes per second arrive at random through 64 clients. Without pipelining, a " +
			"write that arrives while a slot is in flight must wait for it. The closed loop above hides that wait.",
		columns: []column{p50Column, p99Column, fsyncsColumn}, ratio: p50Column},
}

// gridFigures is the table below the grid of histograms.
var gridFigures = publishedTable{name: gridTable, first: "Cluster and fault",
	text: "- A killed leader closes its connections, so the election starts at once.\n" +
		"- After a partition, the other nodes wait for the election timeout, which adapts to the network and is at " +
		"least 100 ms.\n" +
		"- A slow leader keeps serving until it [transfers its leadership](docs/operate/monitoring.md#slow-leaders).\n" +
		"- Runs with a network fault use proxies, which add latency. Compare \"during\" with \"before\" there, and not " +
		"with \"no fault\".\n\n" +
		"The table covers whole runs. A failed write was certainly not executed, and an unknown one may have been.",
	columns: []column{p50Column, p99Column, {experiment.FigureOutage, "outage"}, {experiment.FigureElections, "elections"},
		{"failed", "failed"}, {"unknown", "unknown"}}}

// modesTable compares the modes of Paxos.
var modesTable = publishedTable{name: "modes", title: "How do the modes of Paxos compare?", first: "Mode",
	text: "Three nodes run the null state machine. The load is one write of a 16-byte value at a time.\n\n" +
		"Commands collide if two nodes propose them for the same slot. " +
		"Counts are per command, summed over the nodes, and messages include the reply.",
	columns: []column{messagesColumn, fsyncsColumn, {experiment.FigureCollisions, "collisions"},
		p50Column}, ratio: p50Column}

// allTables lists every table that an experiment can fill.
var allTables = append([]publishedTable{gridFigures, curveTable, modesTable}, mainTables...)

// rowsOf returns the experiment that holds a table's rows, and those rows. It returns nil if they are not recorded.
func (p *Published) rowsOf(name string) (*PublishedExperiment, []experiment.Summary) {
	for _, e := range p.Experiments {
		if e.Record == nil {
			continue
		}
		rows := slices.DeleteFunc(slices.Clone(e.Record.Summaries),
			func(s experiment.Summary) bool { return s.Settings[0].Name != name })
		if len(rows) > 0 {
			return e, rows
		}
	}
	return nil, nil
}

func labelOf(s *experiment.Summary) string { return s.Settings[0].Value }

const notRecorded = "This is not recorded yet. Run `make results`, then `make report`.\n\n"

// write writes the table with its text, plot and notes. where is the path from the page to the records.
func (t *publishedTable) write(b *strings.Builder, p *Published, where string, plots map[string]string) {
	e, rows := p.rowsOf(t.name)
	if e == nil {
		b.WriteString(notRecorded)
		return
	}
	baseline := &e.Record.Summaries[0]
	fmt.Fprintf(b, "%s\n\nRecord: %s, %d rounds%s.\n\n", t.text, render.Link(e.Name, where+"/"+e.File()), baseline.Rounds,
		p.setting(e.Record.Env))
	if t.first == "Cluster" { // sort by cluster size; the record starts with the baseline instead
		slices.SortStableFunc(rows, func(a, b experiment.Summary) int { return leadingNumber(&a) - leadingNumber(&b) })
	}
	if t.plots != nil {
		for _, drawn := range t.plots(rows) {
			plots[drawn.file] = drawn.svg
			b.WriteString(image(drawn.title, where, drawn.file) + "\n")
		}
	}
	columns := slices.DeleteFunc(slices.Clone(t.columns), func(c column) bool { return !c.measuredIn(rows) })
	out := render.Table{Head: []string{t.first}, Left: map[int]bool{len(columns) + 1: true}}
	for _, c := range columns {
		out.Head = append(out.Head, c.head)
	}
	if t.ratio.key != "" {
		out.Head = append(out.Head, t.ratio.head+" vs. "+labelOf(baseline))
	}
	var notes []string
	if w := warning(baseline); w != "" && baseline.Settings[0].Name != t.name {
		notes = append(notes, "The baseline: "+w) // the baseline has no row here, but every ratio depends on it
	}
	for i := range rows {
		s := &rows[i]
		cells := []string{labelOf(s)}
		for _, c := range columns {
			cells = append(cells, s.Cell(c.key))
		}
		ratio := s.RatioCell(t.ratio.key)
		if s.Name() == baseline.Name() {
			ratio = "baseline"
		}
		out.Add(append(cells, ratio)[:len(out.Head)]...)
		if w := warning(s); w != "" {
			notes = append(notes, labelOf(s)+": "+w)
		}
		if 2*s.Disturbed > s.Rounds {
			notes = append(notes, fmt.Sprintf("%s: %d of its %d rounds were disturbed, so the median is affected too",
				labelOf(s), s.Disturbed, s.Rounds))
		}
	}
	b.WriteString(out.Markdown() + "\n")
	for _, note := range notes {
		b.WriteString(render.EscapeMarkdown(note) + ".\n\n")
	}
}

// warning says what went wrong in a row's rounds, apart from disturbances. It returns "" if nothing did.
func warning(s *experiment.Summary) string {
	switch {
	case s.Outcome == result.Violated:
		return "SAFETY VIOLATED"
	case len(s.Reasons) > 0:
		return fmt.Sprintf("%d of its rounds failed or are invalid (%s)", len(s.Reasons), cause(s.Reasons[0]))
	}
	return ""
}

const errorInRecord = "a run failed; see the record"

// cause shortens an entry of Summary.Reasons. An error is left to the record. The reason for an
// invalid run names its cause first, so the details and the remedy are cut off.
func cause(reason string) string {
	round, reason, _ := strings.Cut(withoutPaths(reason), ": ")
	if strings.HasSuffix(round, "failed") {
		return errorInRecord
	}
	return reason[:strings.IndexAny(reason+";", ":;")]
}

// leadingNumber returns the number that the row's label starts with, or 0.
func leadingNumber(s *experiment.Summary) int {
	word, _, _ := strings.Cut(labelOf(s), " ")
	n, _ := strconv.Atoi(word)
	return n
}

// clusterSizeBars draws the throughput of each row with its interval.
func clusterSizeBars(all []experiment.Summary) []picture {
	c := &rows{title: "Throughput by cluster size", label: "writes per second: median and interval", unit: perSecond}
	for i := range all {
		if f := all[i].Figures[opsColumn.key]; f.Lo > 0 {
			c.rows = append(c.rows, row{label: labelOf(&all[i]), value: f.Median, lo: f.Lo, hi: f.Hi})
		}
	}
	if len(c.rows) == 0 {
		return nil
	}
	return []picture{{file: "nodes.svg", title: c.title, svg: c.file()}}
}
