package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/peerstable"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/internal/plaintext"
)

// These are the file names of the detail pages, which hold the tables that are too long for BENCHMARKS.md. They are
// written to the records' directory.
const (
	runsPage   = "runs.md"
	peersPage  = "peers.md"
	windowPage = "window.md"
)

// DetailPages lists the names of all detail pages, so that the caller can remove a page whose records are gone.
var DetailPages = []string{runsPage, peersPage, windowPage}

const headline = `# Benchmarks

Every figure on this page comes from the recorded runs in %s, and each section links to its full tables.
` + "`make report`" + ` generates these pages.

`

const noRecordsText = `Nothing is recorded yet. Measure on your own machine:

    go run ./cmd/paxbench run
    go run ./cmd/paxbench probe
    make bench

The first prints the throughput and latencies of a cluster of three durable processes, together with what the machine's disk and loopback can do.
The second prints only the disk and loopback figures. The third runs the Go benchmarks of the library's parts.
`

const largerMachineSection = `## What should I expect of a larger machine?

The engine was tuned and measured on two cores, shared by all nodes and the load generator. It has not been measured on more.
` + "`paxbench run`" + ` uses all available cores. One group can keep several cores of a node busy, because its event loop, its state machine,
the log and each connection run in separate goroutines. A state machine uses only one core, so if that is the bottleneck, add [groups](docs/operate/groups.md#several-groups). [What bounds the figures](docs/benchmark/bottlenecks.md#what-bounds-the-figures) explains which figures are limited by the disk instead.

`

// question is a section of BENCHMARKS.md: a reader's question, answered by one family of records.
type question struct {
	title, note string
	prefix      string // selects the family
	column      string // heading of the table's first column; empty for a section without a table
}

var questions = []question{
	{"How many writes per second can it handle?",
		"The load keeps 4,096 writes of 16 bytes in flight, and the state machine only counts them. " +
			"Three nodes is the usual cluster size. All nodes share one machine here, so each added node also adds load to that machine.", "nodes", "Nodes"},
	{"How long does a write take?",
		"These runs write to a key-value store at a fixed rate. Latency is measured from the time a write was due.",
		"rate", "Rate"},
	{"How fast are reads?", "These runs use a key-value store with `run --reads SHARE --read-mode MODE`. All modes except `stale` are linearizable.", "reads", "Reads"},
	{"What does a large state cost?", "These runs use `run --keys N` on a key-value store.", "keys",
		"Keys"},
	{"What does durability cost?",
		"With `always`, the default, an acknowledged write survives a power loss of all nodes. The other policies can lose acknowledged writes in that case.", "fsync", "Policy"},
	{"How much does the size of a value matter?", "Runs with large values keep fewer writes in flight.", "value",
		"Size"},
	{"What happens when something breaks?",
		"Each fault is injected once into a cluster under load, and repaired a few seconds later. " +
			"The first two times count from the fault. The longest time without an acknowledged write counts from the last write before it, " +
			"and a short one may be an ordinary pause of the machine.", "fault", ""},
	{"Which settings matter?", "The defaults are a window of 32 slots and batches of up to 1 MiB.", "window", ""},
	{"", "", "batch", ""},
}

// faultDescriptions describes each kind of fault in plain words.
var faultDescriptions = map[string]string{
	"asym": "the leader's messages no longer reach the other nodes", "clients": "clients no longer reach the leader",
	"disk-full":  "the leader's disk is full",
	"fail-fsync": "the leader's disk fails", "kill": "the leader's process is killed",
	"overload":  "clients send several times the usual rate",
	"partition": "the leader is cut off from the others", "pause": "the leader's process is paused",
	"power":   "all processes are killed at once",
	"rolling": "all nodes are restarted, one after the other", "slow-fsync": "the leader's disk is slow",
	"slow-link":   "all links are slow",
	"stall-fsync": "the leader's disk hangs",
}

func (q *question) section(b *strings.Builder, all []Run, where string, plots map[string]string) {
	i := slices.IndexFunc(families, func(f family) bool { return f.prefix == q.prefix })
	f := &families[i]
	runs := f.members(all)
	if len(runs) == 0 {
		return
	}
	if q.title != "" {
		fmt.Fprintf(b, "## %s\n\n", q.title)
	}
	if q.note != "" {
		fmt.Fprintf(b, "%s\n\n", q.note)
	}
	if q.prefix == "fault" {
		faultTable(b, runs, where, plots)
	} else {
		kind := "throughput"
		if q.prefix == "rate" {
			kind = "latency"
		}
		if file := q.prefix + "-" + kind + ".svg"; plots[file] != "" {
			b.WriteString(image(f.title+": "+kind, where, file) + "\n")
		}
	}
	if q.column != "" {
		q.table(b, f, runs)
	}
	fmt.Fprintf(b, "[Full table](%s/%s#%s)\n\n", plaintext.Path(where), runsPage,
		strings.ToLower(strings.ReplaceAll(f.title, " ", "-")))
}

// table writes the section's figures. If some runs began with an empty store, it also shows how many of each run's
// operations found their key.
func (q *question) table(b *strings.Builder, f *family, runs []Run) {
	runs = slices.DeleteFunc(slices.Clone(runs), func(r Run) bool { return r.Result.Voided || readsNothing(r.Result) })
	t := table.Table{Head: []string{q.column, "operations/s", "p50", "p99"}}
	empty := slices.ContainsFunc(runs, func(r Run) bool { return r.Result.StartedEmpty() })
	if empty {
		t.Head = append(t.Head, "key existed")
	}
	for _, run := range runs {
		cells := append([]string{f.name(run)}, columnsOf(run.Result, "ops/s", "p50", "p99")...)
		if empty {
			cells = append(cells, keysFound(run.Result))
		}
		t.Add(cells...)
	}
	b.WriteString(t.Markdown() + "\n")
	if empty {
		b.WriteString(emptyStoreNote)
	}
}

func faultTable(b *strings.Builder, runs []Run, where string, plots map[string]string) {
	if file := "fault-kill-time.svg"; plots[file] != "" {
		b.WriteString(image("The leader's process is killed: response time over time", where, file) + "\n")
	}
	t := table.Table{Head: []string{"Fault", "first new write after", "95% of throughput after",
		"longest time without a write"}}
	lost := uint64(0)
	for _, run := range runs {
		lost += run.Result.Safety.Lost
		for _, f := range run.Result.Faults {
			gap := result.Duration(f.LongestGap)
			if late := f.GapAt - f.At; late > int64(load.RateWindow) {
				gap += ", starting " + result.Duration(late) + " after the fault"
			}
			t.Add(cmp.Or(faultDescriptions[f.Kind], f.Kind+" "+f.Target), result.Duration(f.Unavailable),
				result.Duration(f.Recovered), gap)
		}
	}
	fmt.Fprintf(b, "%s\nAcknowledged writes lost in all these runs: %d.\n\n", t.Markdown(), lost)
}

// headline writes the section of BENCHMARKS.md that compares this engine with others.
func (p Peers) headline(b *strings.Builder, where string, plots map[string]string) {
	if len(p.Runs) == 0 {
		return
	}
	r := p.Runs[0]
	fmt.Fprintf(b, "## How does it compare with other engines?\n\n"+
		"`make peers` runs the same workloads on each engine, interleaved on one machine (%d cores, %s) with the same fsync policy. "+
		"[bench/peers](bench/peers/README.md) describes the method and where it favors either side.\n\n",
		r.Env.Cores, table.Escape(r.Env.CPU))
	for _, api := range []string{"call", "block"} {
		if file := peersPrefix + "-" + api + ".svg"; plots[file] != "" {
			b.WriteString(image("Throughput compared with other engines, "+api+"s", where, file))
		}
	}
	b.WriteString("\n" + r.rates().Markdown())
	for _, o := range p.Runs[1:] {
		switch c := o.Config; {
		case c.Single || !c.Fsync:
		case c.Fresh:
			fmt.Fprintf(b, "\nThe first %g s of load on a new cluster:\n\n%s", c.Length.Seconds(), o.rates().Markdown())
		default:
			fmt.Fprintf(b, "\nLoads that last %g s:\n\n%s", c.Length.Seconds(), o.rates().Markdown())
		}
	}
	if p.Failover != nil {
		t := table.Table{Head: []string{"Engine", "with its usual timeouts", "with equal timeouts"}}
		for _, e := range p.Failover.Engines {
			usual, trials := p.Failover.Median(e.Name, false)
			equal, more := p.Failover.Median(e.Name, true)
			if trials > 0 && more > 0 {
				t.Add(e.Name, result.Duration(usual), result.Duration(equal))
			}
		}
		b.WriteString("\nMedian failover time after the leader's process is killed:\n\n" + t.Markdown())
	}
	fmt.Fprintf(b, "\n[Full tables](%s/%s)\n\n", plaintext.Path(where), peersPage)
}

// rates returns a table that compares our throughput with the fastest other engine.
func (r PeersRun) rates() *table.Table {
	t := &table.Table{Head: []string{"Workload", "operations/s", "fastest other engine", "throughput vs. that engine"},
		Left: map[int]bool{2: true}}
	for at, c := range r.Cells {
		ratio, peer, ok := r.Best(at)
		if rate := r.Rate(ours, at); ok && rate > 0 && workload(c) != "" {
			t.Add(workload(c), result.Count(rate), peer, fmt.Sprintf("%.2f", ratio))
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
	work := fmt.Sprintf("single commands of %d bytes", c.Size)
	switch c.API {
	case "block":
		work = fmt.Sprintf("blocks of %d commands of %d bytes", c.Block, c.Size)
	case "read":
		work = "linearizable reads"
	case "mix":
		work = "nine reads for each write"
	}
	return fmt.Sprintf("%s, %s in flight", work, result.Count(float64(c.Outstanding)))
}

// curveHeadline writes the paragraph and plot of BENCHMARKS.md that compare the adaptive window with fixed windows.
func (p Peers) curveHeadline(b *strings.Builder, where string, plots map[string]string) {
	if len(p.Curves) == 0 {
		return
	}
	fmt.Fprintf(b, "The window setting is an upper limit. Below it, the leader adapts the number of slots in flight "+
		"to the round-trip time and the disk's speed. [This comparison](%s/%s) measures the adaptive window against fixed ones.\n\n",
		plaintext.Path(where), windowPage)
	if file := "curve-open-p50.svg"; plots[file] != "" {
		b.WriteString(image("Latency by load, with the adaptive window and with fixed windows", where, file) + "\n")
	}
}
