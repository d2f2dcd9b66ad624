package report

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// TestBenchmarks checks that each run appears once, in the right section and order, and that every plot is valid XML
// and is embedded in a page.
func TestBenchmarks(t *testing.T) {
	with := func(name string, change func(*result.Result)) Run {
		r := closed()
		change(r)
		return Run{name, r}
	}
	runs := []Run{
		with("fsync-never", func(r *result.Result) { r.Config.Fsync = "never" }),
		with("fsync-always", func(*result.Result) {}),
		with("nodes-10", func(r *result.Result) { r.Config.Nodes = 10 }),
		with("nodes-3", func(*result.Result) {}),
		{"fault-kill", faulty()}, {"nodes-9", violated()},
		with("mine", func(r *result.Result) { r.Env.CPU = "Another | CPU" }),
	}
	made := Benchmarks(runs, Peers{}, nil, "results")
	golden(t, "benchmarks.md", []byte(made.Document))
	again := Benchmarks(runs, Peers{}, nil, "results")
	if again.Document != made.Document || !maps.Equal(made.Plots, again.Plots) ||
		!maps.Equal(made.Details, again.Details) {
		t.Error("the same records make different documents")
	}
	document, plots := made.Document, made.Plots
	for _, name := range slices.Sorted(maps.Keys(plots)) {
		if !strings.Contains(document, fmt.Sprintf("(results/%s/%s)", PlotsDir, name)) {
			t.Errorf("the document does not show %s", name)
		}
		d := xml.NewDecoder(strings.NewReader(plots[name]))
		for {
			if _, err := d.Token(); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
	}
	if strings.Index(document, "| nodes-3 |") > strings.Index(document, "| nodes-10 |") {
		t.Error("the rows are not sorted by the setting that varies")
	}
	for _, run := range runs {
		if strings.Count(document, "(results/"+run.Name+".json)") != 1 {
			t.Errorf("%s is not linked exactly once", run.Name)
		}
	}
	if !strings.Contains(document, "| nodes-9 | - | - |") || strings.Contains(plots["nodes-throughput.svg"], "nodes-9") {
		t.Error("a run that violated safety has figures")
	}
}

// TestFillSingleRuns checks that each block gets its own runs, and that the text around the blocks stays.
func TestFillSingleRuns(t *testing.T) {
	runs := []Run{{DefaultRun, closed()}, {"family-one-basic-3-0", closed()}, {"family-one-fast-3-0", violated()}}
	for name, want := range map[string][2]string{
		"figures": {"| default | ", "family"}, "family": {"| family-one-fast-3-0 | - | - |", "default"},
	} {
		begin, end := marks(name)
		text, err := Fill("before\n"+begin+"OLDER\n"+end+"after\n", runs, Peers{})
		block, ok := strings.CutPrefix(text, "before\n"+begin)
		if err != nil || !ok || !strings.HasSuffix(block, end+"after\n") || !strings.Contains(block, want[0]) ||
			strings.Contains(block, want[1]) || strings.Contains(block, "OLDER") {
			t.Errorf("%s: %v\n%s", name, err, text)
		}
	}
	if _, err := Fill("no marks", runs, Peers{}); err == nil {
		t.Error("Fill accepted a document without markers")
	}
}

// TestPeers checks that only the newest record of each kind is shown, and that ReadRuns does not mistake these records
// for paxbench runs.
func TestPeers(t *testing.T) {
	const engines = `"engines":[{"name":"paxbench"},{"name":"pipe"}]`
	record := func(day string, rate int) *fstest.MapFile {
		return &fstest.MapFile{Data: fmt.Appendf(nil,
			`{"schema_version":1,"kind":"peers","started":"2026-01-%sT00:00:00Z",%s,"cells":[{"api":"call","size":16,"outstanding":1,"block":1}],`+
				`"samples":[{"engine":"paxbench","commands_per_s":%d},{"engine":"pipe","commands_per_s":1000}]}`, day,
			engines, rate)}
	}
	synced := record("03", 400)
	synced.Data = bytes.Replace(synced.Data, []byte(`"cells"`), []byte(`"config":{"fsync":true},"cells"`), 1)
	single := record("01", 500)
	single.Data = bytes.Replace(single.Data, []byte(`"cells"`), []byte(`"config":{"one_process":true},"cells"`), 1)
	dir := fstest.MapFS{
		"peers.json": record("05", 250), "peers-old.json": record("04", 777), "peers-one-process.json": single,
		"peers-synced.json": synced,
		"curve.json": {Data: []byte(`{"schema_version":1,"kind":"curve","started":"2026-01-02T00:00:00Z","config":{"default_fixed":32},"windows":[0,1,32],"cells":[{"api":"call","size":16,"outstanding":1,"block":1}],` +
			`"samples":[{"window":0,"commands_per_s":900,"latency_ns":{"p50":5000,"p99":7000}},{"window":1,"commands_per_s":1000,"latency_ns":{"p50":5000,"p99":7000}},{"window":32,"commands_per_s":600,"latency_ns":{"p50":5000,"p99":7000}}]}`)},
		"curve-slow.json": {Data: []byte(`{"schema_version":1,"kind":"curve","started":"2026-01-02T00:00:00Z","config":{"default_fixed":32,"delay_ns":2000000},"windows":[0,32],"cells":[{"api":"rate","size":16,"block":1,"commands_per_s":3000}],` +
			`"samples":[{"window":0,"commands_per_s":3000,"latency_ns":{"p50":5000,"p99":7000}},{"window":32,"commands_per_s":3000,"latency_ns":{"p50":6000,"p99":7000}}]}`)},
		"peers-failover.json": {Data: []byte(`{"schema_version":1,"kind":"peers-failover","started":"2026-01-09T00:00:00Z",` + engines + `,"trials":[{"engine":"paxbench","unavailable_ns":123000000}]}`)},
	}
	runs, err := ReadRuns(dir)
	if err != nil || len(runs) != 0 {
		t.Fatalf("%d runs, %v", len(runs), err)
	}
	peers, err := ReadPeers(dir)
	if err != nil {
		t.Fatal(err)
	}
	made := Benchmarks(runs, peers, nil, "results")
	document := made.Details["peers.md"] + made.Details["window.md"]
	for _, want := range []string{"(./peers.json)", "(./peers-one-process.json)", "| 0.50 |", "| 1,000 - 1,000 | 0.25 |",
		"(./peers-failover.json)", "| paxbench | 1 | 123 ms |", "(./curve.json)", "(./curve-slow.json)",
		"| call 16B x 1 | 900 | 1,000 | 600 | 1 | 0.90 (0.90 to 0.90) | 1.50 (1.50 to 1.50) |"} {
		if !strings.Contains(document, want) {
			t.Errorf("no %q in\n%s", want, document)
		}
	}
	// The main comparison (one process per replica, with fsync) comes first, and BENCHMARKS.md shows it.
	if !strings.HasPrefix(document, "## [peers-synced.json]") || !strings.Contains(made.Document, "peers-synced.json") {
		t.Errorf("the order of the records in\n%s", document)
	}
	if strings.Contains(document, "777") {
		t.Error("an old record is shown")
	}
	dir["peers-bad.json"] = &fstest.MapFile{Data: []byte(`{"schema_version":9}`)}
	if _, err := ReadPeers(dir); err == nil || !strings.Contains(err.Error(), "peers-bad.json") {
		t.Errorf("a record that cannot be read: %v", err)
	}
}

// TestGroupsSection checks that a record of 'paxbench groups' appears in the document and is not mistaken for a run.
func TestGroupsSection(t *testing.T) {
	r := &experiment.GroupsRecord{
		Head: experiment.Head{SchemaVersion: 1, Kind: experiment.KindGroups}, Others: 0.5,
		Rows: []experiment.GroupsRow{{Groups: 16, Rest: bench.Rest{Memory: 64 << 20, Cores: 0.25}, Ops: 123456,
			Pairs: 6, Ratio: experiment.Ratio{Center: 0.8, Lo: 0.7, Hi: 0.9}}},
	}
	text, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	dir := fstest.MapFS{groupsFile: {Data: text}}
	if runs, err := ReadRuns(dir); err != nil || len(runs) > 0 {
		t.Errorf("%d runs, %v", len(runs), err)
	}
	read, err := ReadGroups(dir)
	if err != nil {
		t.Fatal(err)
	}
	made := Benchmarks(nil, Peers{}, read, "results")
	for _, want := range []string{"| 16 | 64.0 MiB | 0.80 (0.70 to 0.90) |", "other processes used 50%",
		"(results/groups.json)"} {
		if !strings.Contains(made.Document, want) {
			t.Errorf("no %q in\n%s", want, made.Document)
		}
	}
	if read, err := ReadGroups(fstest.MapFS{}); read != nil || err != nil {
		t.Errorf("%v, %v without a record", read, err)
	}
}
