package report

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/internal/bounded"
	"github.com/paxbench/paxbench/internal/plaintext"
)

// PlotsDir is the subdirectory of the records' directory that holds the plots for BENCHMARKS.md.
const PlotsDir = "plots"

// family is a series of records that differ in one setting. The file name decides which family a record belongs to:
// nodes-3.json is in the family "nodes".
type family struct {
	prefix string
	title  string
	note   string
	label  func(c *result.Config) string  // returns a record's row label
	order  func(c *result.Config) float64 // returns a record's sort key
}

var families = []family{
	{"nodes", "Cluster size", "Closed loop with durable writes. All nodes share one machine's cores and disk, so each added node also adds load to that machine.",
		func(c *result.Config) string {
			return strconv.Itoa(c.Nodes) + map[bool]string{true: " node", false: " nodes"}[c.Nodes == 1]
		},
		func(c *result.Config) float64 { return float64(c.Nodes) }},
	{"fsync", "Fsync policy", "Only \"always\" preserves acknowledged writes when a majority of the nodes lose power.",
		func(c *result.Config) string { return "fsync " + c.Fsync },
		func(c *result.Config) float64 {
			switch c.Fsync {
			case "always":
				return 0
			case "never":
				return 2
			}
			return 1
		}},
	{"value", "Value size", "Runs with large values keep fewer writes in flight. The records give the exact numbers.",
		func(c *result.Config) string { return c.ValueSize + " bytes" },
		func(c *result.Config) float64 { v, _ := strconv.ParseFloat(c.ValueSize, 64); return v }},
	{"window", "Window", "The window is the maximum number of slots that the leader has in flight. With a window of 1, it waits for each batch before sending the next.",
		func(c *result.Config) string {
			return strconv.Itoa(c.Window) + map[bool]string{true: " slot", false: " slots"}[c.Window == 1]
		},
		func(c *result.Config) float64 { return float64(c.Window) }},
	{"batch", "Batch size", "The batch size is the maximum number of bytes in one slot.",
		func(c *result.Config) string { return load.FormatBytes(int64(c.BatchBytes)) },
		func(c *result.Config) float64 { return float64(c.BatchBytes) }},
	{"rate", "Latency at a rate", "Open loop. Latency is measured from the time an operation was due.",
		func(c *result.Config) string { return result.Count(c.Rate) + "/s" },
		func(c *result.Config) float64 { return c.Rate }},
	{"reads", "Reads", "Closed loop. The operations that are not reads are writes.",
		func(c *result.Config) string { return fmt.Sprintf("%.6g%% %s", 100*c.Reads, c.ReadMode) },
		func(c *result.Config) float64 { return c.Reads }},
	{"keys", "Size of the state", "Closed loop of writes to keys that are picked at random.",
		func(c *result.Config) string { return result.Count(float64(c.Keys)) + " keys" },
		func(c *result.Config) float64 { return float64(c.Keys) }},
	{"fault", "Failures", "Open loop with an injected fault. Each row comes from a single run, so it is one sample, not a distribution.",
		func(c *result.Config) string { return strings.Join(c.Faults, " ") },
		func(c *result.Config) float64 { return 0 }},
	{"", "Other runs", "", nil, nil},
}

// records calls read for each JSON file in dir whose name starts with prefix, in name order.
func records(dir fs.FS, prefix string, read func(name string, text []byte) error) error {
	names, err := fs.Glob(dir, prefix+"*.json")
	for _, name := range names {
		text, err := bounded.ReadFS(dir, name)
		if err == nil {
			err = read(name, text)
		}
		if err != nil {
			return fmt.Errorf("report: %w", err)
		}
	}
	return err
}

// ReadRuns reads the records of single runs in dir, in name order. It skips the other kinds of records.
func ReadRuns(dir fs.FS) (runs []Run, err error) {
	err = records(dir, "", func(name string, text []byte) error {
		if strings.HasPrefix(name, peersPrefix) || strings.HasPrefix(name, curvePrefix) || name == groupsFile ||
			systemsFile.MatchString(name) {
			return nil
		}
		all, err := result.DecodeAll(bytes.NewReader(text))
		if err == nil && len(all) > 1 {
			err = fmt.Errorf("there are %d records in it; give each a file of its own", len(all))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		runs = append(runs, Run{strings.TrimSuffix(name, ".json"), all[0]})
		return nil
	})
	return runs, err
}

// columnsOf returns a run's table cells for the named columns. If the run violated safety, every cell is "-".
func columnsOf(r *result.Result, columns ...string) []string {
	l, c := &r.Latency.Response, &r.Cost
	all := map[string]string{
		"ops/s": result.Count(r.Throughput.OpsPerSec), "cpu/op": result.Duration(int64(c.CPU + 0.5)),
		"fsyncs/op": threeDigits(c.Fsyncs), "messages/op": threeDigits(c.Messages),
		"p50": result.Duration(l.P50), "p90": result.Duration(l.P90), "p99": result.Duration(l.P99),
		"p99.9": result.Duration(l.P999), "max": result.Duration(l.Max),
	}
	if !c.HasCounts() {
		all["fsyncs/op"], all["messages/op"] = "-", "-"
	}
	if c.CPU == 0 {
		all["cpu/op"] = "-"
	}
	cells := make([]string, len(columns))
	for i, name := range columns {
		if cells[i] = all[name]; r.Voided {
			cells[i] = "-"
		}
	}
	return cells
}

// image returns the Markdown that embeds a plot. where is the path from the document to the records' directory.
func image(words, where, file string) string {
	return "!" + plaintext.Link(words, where+"/"+PlotsDir+"/"+file) + "\n"
}

// Pages holds the files that Benchmarks generates.
type Pages struct {
	Document string            // the contents of BENCHMARKS.md
	Details  map[string]string // pages with the full tables, by file name; see DetailPages
	Plots    map[string]string // SVG plots, by file name within PlotsDir
}

// Benchmarks generates BENCHMARKS.md, its detail pages and its plots. groups may be nil. where is the path from the
// document to the records' directory.
//
// It serves old directories, which hold records of single runs and no experiments.txt. For others, use Published.Pages.
func Benchmarks(runs []Run, peers Peers, groups *experiment.GroupsRecord, where string) Pages {
	p := Pages{Details: map[string]string{}, Plots: map[string]string{}}
	shown := make([]Run, 0, len(runs))
	for _, run := range runs {
		if !strings.HasPrefix(run.Name, familyPrefix) { // these runs are shown in docs/internals/protocol.md instead
			shown = append(shown, Run{run.Name, run.Result.Shown()})
		}
	}
	if len(shown) > 0 {
		var all strings.Builder
		all.WriteString("# All runs\n\nThis page has the full tables for the recorded runs. " +
			"A run that violated safety shows no figures, and an invalid run is marked.\n\n")
		for i := range families {
			if members := families[i].members(shown); len(members) > 0 {
				families[i].section(&all, members, ".", p.Plots)
			}
		}
		p.Details[runsPage] = strings.TrimRight(all.String(), "\n") + "\n"
	}
	if len(peers.Runs) > 0 || peers.Failover != nil {
		var b strings.Builder
		peers.peersSection(&b, ".", p.Plots)
		p.Details[peersPage] = b.String()
	}
	if len(peers.Curves) > 0 {
		var b strings.Builder
		peers.curveSection(&b, ".", p.Plots)
		p.Details[windowPage] = b.String()
	}

	var b strings.Builder
	fmt.Fprintf(&b, headline, plaintext.Link(where+"/", where+"/README.md"))
	if len(shown) == 0 {
		b.WriteString(noRecordsText + "\n")
	}
	for i := range questions {
		questions[i].section(&b, shown, where, p.Plots)
	}
	peers.curveHeadline(&b, where, p.Plots)
	groupsSection(&b, groups, where)
	peers.headline(&b, where, p.Plots)
	if len(shown) > 0 {
		b.WriteString(largerMachineSection)
		machines(&b, shown)
	}
	p.Document = strings.TrimRight(b.String(), "\n") + "\n"
	return p
}

// machines writes the section that lists the machines used, because figures from different machines are not comparable.
func machines(b *strings.Builder, runs []Run) {
	var names []string
	count := map[string]int{}
	var slowest, fastest int64
	for _, run := range runs {
		facts := run.Result.Facts()
		name := facts[len(facts)-1][1]
		if count[name] == 0 {
			names = append(names, name)
		}
		count[name]++
		if p50 := run.Result.Limits.FsyncP50; p50 > 0 {
			slowest, fastest = max(slowest, p50), cmp.Or(min(fastest, p50), fastest, p50)
		}
	}
	b.WriteString("## Where was this measured?\n\nAll nodes and the load generator ran on one machine and communicated over loopback. " +
		"The comparison with other engines names its own machine above.\n\n")
	for _, name := range names {
		fmt.Fprintf(b, "- %d of the runs: %s\n", count[name], table.Escape(name))
	}
	if len(names) > 1 {
		b.WriteString("\nThe runs come from different machines or builds, so their figures are not comparable.\n")
	}
	if slowest > 0 {
		fmt.Fprintf(b, "\nThe median fsync time, measured alongside each run, ranged from %s to %s. "+
			"A slow fsync means that other work shared the disk, which makes that run's figures worse.\n",
			result.Duration(fastest), result.Duration(slowest))
	}
	b.WriteString("\n")
}

// members returns the runs that belong to the family, sorted by f.order.
func (f *family) members(runs []Run) (members []Run) {
	for _, run := range runs {
		prefix, _, _ := strings.Cut(run.Name, "-")
		known := slices.ContainsFunc(families, func(o family) bool { return o.prefix == prefix && prefix != "" })
		if f.prefix == prefix || f.prefix == "" && !known {
			members = append(members, run)
		}
	}
	slices.SortStableFunc(members, func(a, b Run) int {
		if f.order == nil {
			return 0
		}
		return cmp.Compare(f.order(&a.Result.Config), f.order(&b.Result.Config))
	})
	return members
}

func (f *family) section(b *strings.Builder, runs []Run, where string, plots map[string]string) {
	fmt.Fprintf(b, "## %s\n\n", f.title)
	if f.note != "" {
		fmt.Fprintf(b, "%s\n\n", f.note)
	}
	first := runs[0].Result.Facts()
	fmt.Fprintf(b, "Settings of the first run: %s; %s; %s; %s.\n\n", table.Escape(runs[0].Result.Title()),
		table.Escape(first[0][1]), table.Escape(first[1][1]), table.Escape(first[2][1]))
	rate := &rows{title: f.title + ": throughput", label: "operations per second", unit: perSecond}
	response := &rows{title: f.title + ": response time", unit: nanos, log: true, spans: true}
	for _, run := range runs {
		r := run.Result
		if r.Voided || readsNothing(r) {
			continue
		}
		invalid := r.Validity.Verdict == result.Invalid
		rate.rows = append(rate.rows, row{label: f.name(run), faint: invalid, value: r.Throughput.OpsPerSec,
			text: result.Count(r.Throughput.OpsPerSec)})
		response.rows = append(response.rows,
			row{label: f.name(run), color: 2, faint: invalid, span: r.Latency.Response})
	}
	name := cmp.Or(f.prefix, "other")
	if len(rate.rows) > 0 {
		add := func(file, title, svg string) {
			plots[file] = svg
			b.WriteString(image(title, where, file))
		}
		if f.prefix != "rate" && f.prefix != "fault" {
			add(name+"-throughput.svg", rate.title, rate.file())
		}
		add(name+"-latency.svg", response.title, response.file())
		for _, run := range runs {
			if over := latencies([]Run{run}); over != nil && len(run.Result.Faults) > 0 {
				over.title = run.Name + ": response time over time"
				add(run.Name+"-time.svg", over.title, over.file())
			}
		}
		b.WriteString("\n")
	}
	f.table(b, runs, where)
	f.faults(b, runs)
}

func (f *family) name(run Run) string {
	if f.label == nil {
		return run.Name
	}
	if readsNothing(run.Result) {
		return f.label(&run.Result.Config) + ", empty store: every read missed"
	}
	return f.label(&run.Result.Config)
}

func (f *family) table(b *strings.Builder, runs []Run, where string) {
	columns := []string{"ops/s", "p50", "p99", "p99.9", "max", "cpu/op", "fsyncs/op", "messages/op"}
	t := table.Table{Left: map[int]bool{9: true, 10: true, 11: true}}
	t.Head = slices.Concat([]string{"run", "operations/s"}, columns[1:], []string{"safety", "measurement", "record"})
	for _, run := range runs {
		r := run.Result
		measurement := r.Validity.Verdict
		if measurement == result.Invalid {
			measurement = "INVALID: " + strings.Join(r.Validity.Reasons, "; ")
		}
		t.Add(slices.Concat([]string{f.name(run)}, columnsOf(r, columns...),
			[]string{r.Safety.Short(), measurement})...)
	}
	// A table escapes all of its cells, so the links are appended to the rendered rows, below the two header lines.
	lines := strings.Split(t.Markdown(), "\n")
	for i, run := range runs {
		lines[2+i] += " " + plaintext.Link(run.Name, where+"/"+run.Name+".json") + " |"
	}
	b.WriteString(strings.Join(lines, "\n") + "\n")
}

// faults writes a table of the faults injected during the runs and their effects.
func (f *family) faults(b *strings.Builder, runs []Run) {
	t := table.Table{Left: map[int]bool{1: true}}
	for _, run := range runs {
		for _, part := range run.Result.Parts() {
			if part.Name != "FAULTS" || run.Result.Voided {
				continue
			}
			t.Head = append([]string{"run", "fault"}, part.Table.Head[1:]...)
			for _, cells := range part.Table.Rows {
				t.Add(append([]string{run.Name}, cells...)...)
			}
		}
	}
	if len(t.Rows) > 0 {
		b.WriteString("Unavailable is the time from the fault until the first acknowledgement of an operation that was due after it.\n\n" + t.Markdown() + "\n")
	}
}
