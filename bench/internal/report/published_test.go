package report

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

const (
	repository = "../../.."
	resultsDir = repository + "/results"
)

// recordedAlone lists the records that may be of another commit than the others.
var recordedAlone = []string{"grid", "gains", "gains-open", "curve", "cpu-limit", "systems-cloud.json"}

// published returns the project's published set. It skips the test in a module download, which has no results/.
func published(t *testing.T) *Published {
	t.Helper()
	if _, err := os.Stat(resultsDir); err != nil {
		t.Skip("this copy has no results directory")
	}
	p, err := ReadPublished(os.DirFS(resultsDir))
	if err != nil || p == nil {
		t.Fatalf("results/ is not a published set: %v", err)
	}
	return p
}

// TestBenchmarksAreGenerated checks that the published pages and plots match the records in results/, which catches
// hand-typed and outdated numbers. Run `make report` to fix a failure.
func TestBenchmarksAreGenerated(t *testing.T) {
	p := published(t)
	made := p.Pages("results")
	written := map[string]string{"BENCHMARKS.md": made.Document}
	for name, text := range made.Plots {
		written["results/"+PlotsDir+"/"+name] = text
	}
	for _, name := range []string{"README.md", "docs/benchmark/report.md", "docs/benchmark/comparing-systems.md"} {
		page, err := os.ReadFile(filepath.Join(repository, name))
		if err == nil {
			written[name], err = p.Fill(string(page))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range written {
		if have, err := os.ReadFile(filepath.Join(repository, name)); err != nil || string(have) != want {
			t.Errorf("%s does not match the records in results/ (%v); run make report", name, err)
		}
	}
	begin, end := marks("family")
	if block, err := p.Fill(begin + end); err != nil || !strings.Contains(block, "| basic |") {
		t.Errorf("the block of the modes is not filled (%v):\n%s", err, block)
	}
	if files, err := os.ReadDir(filepath.Join(resultsDir, PlotsDir)); err != nil || len(files) != len(made.Plots) {
		t.Errorf("there are %d plots, and the records make %d (%v); run make report", len(files), len(made.Plots), err)
	}
}

// TestPublishedIsComplete checks that no row is missing, and that every row is safe and has enough rounds for an
// interval.
func TestPublishedIsComplete(t *testing.T) {
	p := published(t)
	for _, e := range p.Experiments {
		if e.Record == nil || !slices.Equal(e.Record.Flags, e.Flags) {
			t.Errorf("%s is not recorded with the flags of %s; run make results-own ONLY=%[1]s", e.Name, planFile)
			continue
		}
		for _, s := range e.Record.Summaries {
			if s.Rounds < 5 || s.Outcome == result.Violated || s.Outcome == experiment.Failed {
				t.Errorf("%s, %s: %s after %d rounds; such a row is not published", e.Name, s.Name(), s.Outcome, s.Rounds)
			}
		}
	}
	if !slices.ContainsFunc(p.systems, func(r publishedSystems) bool { return r.file == "systems-cloud.json" }) {
		t.Error("the cloud condition is not recorded; run make results-cloud")
	}
	if r := find(p.runs, exampleRun); r == nil || r.Partial || r.Safety.Verdict != result.OK {
		t.Error("the example run is missing, partial or not safe")
	}
}

// TestHeadlinesAreOfTheDefaultRun checks that the figures which the README gives for its first command come from runs
// that differ from it only in their length. Any other flag would make them the figures of another load.
func TestHeadlinesAreOfTheDefaultRun(t *testing.T) {
	e, _ := published(t).rowsOf(defaultTable)
	if e == nil || labelOf(&e.Record.Summaries[0]) != defaultRow {
		t.Fatalf("the record of the table %q does not begin with the row %q", defaultTable, defaultRow)
	}
	if flags := e.Record.Flags[0]; !regexp.MustCompile(`^--warmup \S+ --duration \S+$`).MatchString(flags) {
		t.Errorf("the row %q was recorded with %q, want only --warmup and --duration", defaultRow, flags)
	}
}

// TestPlanFillsTheTables checks that each table gets its rows from one experiment, and that each row has a
// table. A misspelled name would silently drop a row.
func TestPlanFillsTheTables(t *testing.T) {
	from := map[string][]string{}
	for _, e := range published(t).Experiments {
		for _, row := range e.Rows {
			from[row.Name] = slices.Compact(append(from[row.Name], e.Name))
		}
	}
	for _, table := range allTables {
		if len(from[table.name]) != 1 {
			t.Errorf("the table %s has rows from the experiments %q", table.name, from[table.name])
		}
		delete(from, table.name)
	}
	if len(from) > 0 {
		t.Errorf("these rows have no table: %q", from)
	}
}

// TestResultsStaySmall checks that results/ stays below 1 MB, and that it is outside the module that go get downloads.
func TestResultsStaySmall(t *testing.T) {
	published(t)
	var size int64
	err := filepath.WalkDir(resultsDir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			size += info.Size()
		}
		return err
	})
	if err != nil || size >= 1e6 {
		t.Errorf("results/ has %d bytes, and the limit is 1 MB (%v)", size, err)
	}
	if _, err := os.Stat(filepath.Join(resultsDir, "go.mod")); err != nil {
		t.Errorf("results/ is part of the library's module: %v", err)
	}
}

// TestPublish generates the page from a sweep with known figures. A disturbed row must be marked and not dropped, and
// a row that violated safety must show no figure.
func TestPublish(t *testing.T) {
	dir := fstest.MapFS{planFile: {Data: []byte("[x] --sm null\nnodes | 3 nodes |\nnodes | 1 node | --nodes 1\n" +
		"nodes | 3 nodes again |\nnodes | 9 nodes | --nodes 9\n")}}
	p, err := ReadPublished(dir)
	if err != nil {
		t.Fatal(err)
	}
	e, sweep := p.Experiments[0], &experiment.Sweep{Dir: t.TempDir()}
	for i, row := range e.Rows {
		for round := 1; round <= 5; round++ {
			sweep.Points = append(sweep.Points, experiment.Point{Settings: []experiment.Setting{row}, Repeat: round,
				Config: bench.Config{Nodes: i, Procs: round}})
		}
	}
	lab := experiment.NewLab(bench.Config{}, t.Logf)
	one := closed()
	one.Histograms.Stretches = nil
	lab.Bench = func(_ context.Context, c bench.Config) (*result.Result, error) {
		r := *one
		r.Throughput.OpsPerSec = []float64{100, 200, 100, 777}[c.Nodes] * float64(c.Procs)
		r.Env.SyncNanos = int64(c.Procs) * 100_000
		if c.Nodes == 1 && c.Procs == 2 {
			r.Validity.Add(reason.MachineBusy.New("the machine was busy"))
		} else if c.Nodes == 3 && c.Procs == 2 {
			r.Safety.Verdict = result.Violated
		}
		return &r, nil
	}
	measured, err := sweep.Run(t.Context(), lab)
	if err != nil {
		t.Fatal(err)
	}
	record, err := Compact(measured.(*experiment.SweepRecord), os.DirFS(sweep.Dir), e.Flags)
	if err != nil {
		t.Fatal(err)
	}
	if h, err := record.Histograms[0].Decode(); err != nil || h.TotalCount() != 5*one.Latency.Response.Count ||
		record.Histograms[3] != "" {
		t.Errorf("the histograms must hold all rounds, unless safety was violated (%v)", err)
	}
	text, err := json.Marshal(record)
	if err != nil {
		t.Fatal(err)
	}
	dir[e.File()] = &fstest.MapFile{Data: text}
	if p, err = ReadPublished(dir); err != nil {
		t.Fatal(err)
	}
	page := p.Pages("results").Document
	for _, want := range []string{"5 rounds; the disk's own sync took 300 µs", "93% confidence", "vs. 3 nodes",
		"| 3 nodes | 300 (100 to 500) |",
		`| 1 node | 600 (200 to 1,000)\* |`, `| 2.00 (2.00 to 2.00)\* |`, "| 1.00 (1.00 to 1.00), within noise |",
		"| 9 nodes | - | - | - | - |", "9 nodes: SAFETY VIOLATED", "plots/nodes.svg"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if t.Failed() || strings.Contains(page, "none was lost") {
		t.Errorf("got\n%s", page)
	}
}

// TestPublishFailures checks that a round that failed or is invalid is named wherever its row appears, without the
// error's text or the machine's paths.
func TestPublishFailures(t *testing.T) {
	p, err := ReadPublished(fstest.MapFS{planFile: {Data: []byte("[x]\nstore | full load |\nrates | 1,000/s |\n")}})
	if err != nil {
		t.Fatal(err)
	}
	e, sweep := p.Experiments[0], &experiment.Sweep{Dir: t.TempDir()}
	for i := range 4 {
		sweep.Points = append(sweep.Points, experiment.Point{Settings: e.Rows[i/2 : i/2+1], Repeat: i%2 + 1,
			Config: bench.Config{Nodes: i}})
	}
	lab, one := experiment.NewLab(bench.Config{}, t.Logf), closed()
	one.Histograms.Stretches, one.Env.Disk.Path = nil, "/home/ann/data"
	lab.Bench = func(_ context.Context, c bench.Config) (*result.Result, error) {
		r := *one
		if c.Nodes == 1 {
			r.Validity.Add(reason.RateNotSustained.New("the rate was not sustained: details"))
		} else if c.Nodes == 3 {
			return nil, errors.New("node 2: open /home/ann/data/log: disk full\nlog of ann")
		}
		return &r, nil
	}
	measured, err := sweep.Run(t.Context(), lab)
	if err == nil {
		e.Record, err = Compact(measured.(*experiment.SweepRecord), os.DirFS(sweep.Dir), []string{"--data-dir=/ann", ""})
	}
	if err != nil {
		t.Fatal(err)
	}
	if text, err := json.Marshal(e.Record); err != nil || strings.Contains(string(text), "/ann") {
		t.Errorf("the record has a path (%v):\n%s", err, text)
	}
	p.groups = &experiment.GroupsRecord{Rows: []experiment.GroupsRow{{Groups: 1, Pairs: 3,
		Ratio: experiment.Ratio{Center: 1, Lo: 0.9, Hi: 1.1}}}}
	p.groups.Env.Commit = "0123456789ab"
	made := p.Pages("results")
	for _, c := range [][2]string{
		{made.Document, "1,000/s: 1 of its rounds failed or are invalid (" + errorInRecord + ")"},
		{made.Document, "1.00 (0.90 to 1.10), too few rounds"},
		{p.headline(), "1 of its rounds failed or are invalid (the rate was not sustained)"},
		{made.Document, "commit 0123456789ab"},
	} {
		if !strings.Contains(c[0], c[1]) {
			t.Errorf("%q is missing in\n%s", c[1], c[0])
		}
	}
}

// TestPublishedErrorsHaveNoPaths checks that the comparisons of systems name no directory of the recording machine.
func TestPublishedErrorsHaveNoPaths(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(resultsDir, "systems*.json"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no records: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, failure := range regexp.MustCompile(`"error":"([^"\\]|\\.)*`).FindAll(text, -1) {
			if absolutePath.Match(failure) {
				t.Errorf("%s has a path in %s", file, failure)
			}
		}
	}
}

// TestPublishedIsOneSet checks that all published figures come from one commit. Otherwise a table could describe an
// engine that no longer exists. For a record that was made alone, the page must name the commit.
func TestPublishedIsOneSet(t *testing.T) {
	p := published(t)
	commits := map[string]bool{}
	page := p.Pages("results").Document
	add := func(name, commit string) {
		if !slices.Contains(recordedAlone, name) {
			commits[commit] = true
		} else if len(commit) < 12 || !strings.Contains(page, commit[:12]) {
			t.Errorf("the page does not name the commit %q of %s", commit, name)
		}
	}
	for _, e := range p.Experiments {
		if e.Record != nil {
			add(e.Name, e.Record.Env.Commit)
		}
	}
	for _, r := range p.systems {
		add(r.file, r.Env.Commit)
	}
	for _, r := range p.peers.Runs {
		commits[r.Env.Commit] = true
	}
	if len(commits) != 1 || commits[""] {
		t.Errorf("the figures come from the commits %v; run make results", commits)
	}
}

// TestFailedWritesAreQualified checks that the table of failed writes names the retries from which this engine's share
// gains. A reader of the table would otherwise take the lower share for the shorter outage.
func TestFailedWritesAreQualified(t *testing.T) {
	_, section, _ := strings.Cut(published(t).Pages("results").Document, "### More figures")
	above, _, found := strings.Cut(section, "writes that failed")
	if !found || !strings.Contains(above, "client resends") {
		t.Errorf("the retries are not named above the failed writes:\n%s", above)
	}
}

// TestPeersShowEveryLoss checks that a steady loss to one engine does not hide behind the noise of a faster one.
func TestPeersShowEveryLoss(t *testing.T) {
	r := &peerstable.Record{
		Config: peerstable.Config{Rounds: 5},
		Cells:  []peerstable.Cell{{API: "call", Size: 16, Outstanding: 1, Callers: true}},
	}
	for name, rates := range map[string][]float64{
		ours: {100, 100, 100, 100, 100}, "noisy": {200, 200, 200, 200, 50},
		"steady": {125, 125, 125, 125, 125}, "slow": {50, 50, 50, 50, 50}, "unsteady": {150, 150, 150, 150, 50},
	} {
		r.Engines = append(r.Engines, peerstable.Engine{Name: name})
		for round, rate := range rates {
			r.Samples = append(r.Samples, peerstable.Sample{Engine: name, Round: round, PerSecond: rate})
		}
	}
	var b strings.Builder
	(&Published{peers: Peers{Runs: []PeersRun{{Record: r}}}}).writePeers(&b, "results")
	wantInOrder(t, b.String(), "| noisy | 0.50 (0.50 to 2.00), within noise |", "| steady | 0.80")
	for _, name := range []string{"slow", "unsteady"} {
		if strings.Contains(b.String(), "| "+name+" |") {
			t.Errorf("%s is not clearly faster, but has a row:\n%s", name, &b)
		}
	}
}

// TestPeersRows checks that each row names the calls that it measured, and that a loss to the engine with weaker reads
// is shown with its label, followed by the fastest of the other engines.
func TestPeersRows(t *testing.T) {
	r := &peerstable.Record{
		Config:  peerstable.Config{Rounds: 1},
		Engines: []peerstable.Engine{{Name: ours}, {Name: "hashicorp-raft"}, {Name: "etcd-raft"}},
		Cells: []peerstable.Cell{{API: "call", Size: 16, Outstanding: 1, Callers: true},
			{API: "read", Size: 16, Outstanding: 256, Callers: true}, {API: "call", Size: 16, Outstanding: 16384}},
	}
	for at := range r.Cells {
		for i, rate := range []float64{100, 200, 50} {
			r.Samples = append(r.Samples, peerstable.Sample{Engine: r.Engines[i].Name, Cell: at, PerSecond: rate})
		}
	}
	var b strings.Builder
	(&Published{peers: Peers{Runs: []PeersRun{{Record: r}}}}).writePeers(&b, "results")
	for _, want := range []string{
		"(Do), 1 in flight | hashicorp-raft | 0.50", "(asynchronous), 16,384 in flight | hashicorp-raft | 0.50",
		"(Read), 256 in flight | hashicorp-raft (weaker reads) | 0.50", "(Read), 256 in flight | etcd-raft | 2.00",
		"Weaker reads: ",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, &b)
		}
	}
}

// TestCurveCommandMatchesThePlan checks that the published command has every setting of the recorded runs.
func TestCurveCommandMatchesThePlan(t *testing.T) {
	all := published(t).Experiments
	curve := all[slices.IndexFunc(all, func(e *PublishedExperiment) bool { return e.Name == curveTable.name })]
	for _, flags := range curve.Flags {
		for pair := range slices.Chunk(strings.Fields(flags), 2) {
			setting := regexp.MustCompile(pair[0][2:] + `[ =](\w+,)*` + pair[1] + `\b`)
			if !setting.MatchString(curveCommand) {
				t.Errorf("the command lacks %s", pair)
			}
		}
	}
}

// TestWireIsPublished checks that the page shows an allocation in any path, and that a missing count is not taken for 0.
func TestWireIsPublished(t *testing.T) {
	read := func(text string) (*Published, error) {
		return ReadPublished(fstest.MapFS{planFile: {}, wireFile: {Data: []byte("commit: feedface\n" + text)}})
	}
	p, err := read("BenchmarkWire/A 100 5 ns/op 2 allocs/op\nBenchmarkWire/B 100 5 ns/op 0 allocs/op\n")
	if err != nil {
		t.Fatal(err)
	}
	wantInOrder(t, p.Pages("results").Document, "2 benchmarks", "**2 allocations**", "feedface")
	for _, text := range []string{"", "BenchmarkWire/A 100 5 ns/op\n", "BenchmarkWire/A 100 5\n"} {
		if _, err := read(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
