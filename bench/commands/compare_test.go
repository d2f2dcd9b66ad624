package commands

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops"
)

// plannedComparison returns what show says about the plan of a comparison, or else the command's messages.
func plannedComparison(show func(*experiment.Comparison) string, args ...string) (text string) {
	type planned struct{}
	var errs strings.Builder
	a := &app{App: &cli.App{Out: io.Discard, Err: &errs}}
	a.planned = func(_ *runConfig, plan experiment.Plan) {
		text = show(plan.(*experiment.Comparison))
		panic(planned{})
	}
	defer func() {
		if r := recover(); r != nil && r != (planned{}) {
			panic(r)
		}
	}()
	root := a.NewRoot(cli.Group{Commands: append(a.commands(), ops.Commands(a.App)...)})
	a.Execute(root, append([]string{"compare"}, args...))
	return errs.String()
}

// TestGateFlag checks that each kind of entry reaches the plan, and that an ambiguous threshold is refused.
func TestGateFlag(t *testing.T) {
	t.Chdir(t.TempDir())
	show := func(p *experiment.Comparison) string {
		return fmt.Sprint(p.Gates == nil, p.Gates, p.Thresholds, p.Slices)
	}
	for gate, want := range map[string]string{
		"p50,ops_per_s":               "false [p50 throughput] map[] 12",
		"cpu, p99_ns = 250%":          "false [cpu] map[p99:2.5] 12",
		"wal_bytes=any,occupancy=10%": "true [] map[occupancy:0.1 wal_bytes:+Inf] 12",
		"elections=0%":                "true [] map[elections:0] 0",
		"recovered=10%":               "side A has none",
		"p99=5":                       "as in p99=10% or p99=any",
		"p99=NaN%":                    "not a threshold",
		"p99=-1%":                     "not a threshold",
		"throughput=100%":             "cannot fall",
		"cpu=1%,cpu_ns=any":           "two thresholds",
		"wal_byte=any":                `did you mean "wal_bytes"`,
	} {
		if got := plannedComparison(show, "--b=--window=2", "--gate", gate); !strings.Contains(got, want) {
			t.Errorf("--gate %s: got %q, want %q", gate, got, want)
		}
	}
}

// TestServeFiles checks that a node's file gives a side its settings, but never the real node's directory.
func TestServeFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	show := func(p *experiment.Comparison) string {
		c := &p.Sides[1].Settings
		return fmt.Sprintln(c.Nodes, c.Engine.Window, c.Encrypt, c.DataDir, p.Notes)
	}
	const ignored = "[b.yaml: ignored, because they apply only to serve: "
	for file, want := range map[string]string{
		"node: 1\npeers: 1=a:1\nwindow: 8\ndata-dir: live": "1 8 false paxbench-data " + ignored + "data-dir, node]",
		"peers: ['1=a:1', '2=b:1']\ntls: certs/n":          "2 32 true paxbench-data []",
		"peers: 4=d:1\njoin: true":                         "3 32 false paxbench-data " + ignored + "join, peers]",
		"window: 8\ndata-dir: runs":                        "3 8 false runs []",
		"node: 1\nwindwo: 8":                               `line 2: unknown setting "windwo"`,
		"peers: nonsense":                                  "b.yaml: peers: ",
	} {
		if err := os.WriteFile("b.yaml", []byte(file), 0o644); err != nil {
			t.Fatal(err)
		}
		if got := plannedComparison(show, "--b=--config=b.yaml"); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}

// TestVerboseComparison checks that -v adds the tables to text and Markdown, and leaves the record alone.
func TestVerboseComparison(t *testing.T) {
	r := &compare.Report{Metrics: []compare.Metric{{Name: "fsyncs", Tolerance: 0.1, Verdict: compare.Same}}}
	for _, format := range []string{"text", "markdown", "json"} {
		for _, verbose := range []bool{false, true} {
			var out strings.Builder
			err := writePage(&out, withDetails(r, format, verbose), format, true)
			if want := verbose || format == "json"; err != nil || strings.Contains(out.String(), "fsyncs") != want {
				t.Errorf("%s, verbose %v: %v\n%s", format, verbose, err, &out)
			}
		}
	}
}
