package result

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"golang.org/x/perf/benchfmt"
	"golang.org/x/perf/benchproc"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// fixture reads a run from testdata. Those files define the contract of `--format json`.
func fixture(name string) *Result {
	text, err := os.ReadFile(filepath.Join("testdata", name+".json"))
	if err != nil {
		panic(err)
	}
	r, err := Decode(bytes.NewReader(text))
	if err != nil {
		panic(err)
	}
	return r
}

// closed returns a saturated closed-loop run that is valid and safe.
func closed() *Result { return fixture("closed") }

// faulty returns an invalid open-loop run with faults and a missed objective.
func faulty() *Result { return fixture("faulty") }

// violated returns a run that lost a write.
func violated() *Result {
	r := faulty()
	r.Config.Nodes = 1
	r.Safety = Safety{
		Verdict: Violated, Acked: 39_210, Lost: 1, Duplicated: 2, Linearizable: Unchecked, Replicas: 3, Diverged: true,
		Details: []string{"replica 1: key 7: 3 writes were acknowledged, 2 are there",
			"replicas that applied the same log hold different states"},
	}
	return r
}

func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs; got:\n%s", name, got)
	}
}

// TestGolden catches unintended changes to any output format. After an intended change, run go test ./bench/result
// -update and review the golden files.
func TestGolden(t *testing.T) {
	for name, r := range map[string]*Result{"closed": closed(), "faulty": faulty(), "violated": violated()} {
		for format, write := range map[string]func(*bytes.Buffer) error{
			"txt":   func(b *bytes.Buffer) error { return r.Page().Text(b, false) },
			"ansi":  func(b *bytes.Buffer) error { return r.Page().Text(b, true) },
			"md":    func(b *bytes.Buffer) error { return r.Page().Markdown(b) },
			"bench": func(b *bytes.Buffer) error { return r.GoBench(b) },
			"json":  func(b *bytes.Buffer) error { return r.Encode(b) },
		} {
			var b bytes.Buffer
			if err := write(&b); err != nil {
				t.Fatal(err)
			}
			golden(t, name+"."+format, b.Bytes())
		}
	}
}

// TestDecodeRefuses checks that Decode rejects a truncated or edited file, or one with a later schema, and says what is
// wrong with it.
func TestDecodeRefuses(t *testing.T) {
	for want, damage := range map[string]func(*Result){
		"schema_version 2":     func(r *Result) { r.SchemaVersion = 2 },
		"validity.verdict":     func(r *Result) { r.Validity.Verdict = "fine" },
		"safety.verdict":       func(r *Result) { r.Safety.Verdict = "" },
		"safety is ok with":    func(r *Result) { r.Safety.Lost = 1 },
		"linearizable":         func(r *Result) { r.Safety.Linearizable = "no" },
		"not in order":         func(r *Result) { r.Latency.Response.P90 = 1 },
		"ops_per_s is -1":      func(r *Result) { r.Throughput.OpsPerSec = -1 },
		"intervals[1]":         func(r *Result) { r.Intervals[1].Start = -1 },
		"invalid without a re": func(r *Result) { r.Validity = Validity{Verdict: Invalid} },
	} {
		r := closed()
		damage(r)
		raw, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Decode(bytes.NewReader(raw)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in %v", want, err)
		}
	}
	for _, text := range []string{"", "{", "[]", "paxbench"} {
		if _, err := Decode(strings.NewReader(text)); err == nil {
			t.Errorf("Decode accepted %q", text)
		}
	}
	if _, err := Decode(strings.NewReader(`{"schema_version":1,"validity":{"verdict":"valid"},"safety":{"verdict":"ok","linearizable":"ok"},"later":{"a":1}}`)); err != nil {
		t.Errorf("a field of a later version is refused: %v", err)
	}
}

// TestViolatedShowsNoNumbers checks that no format shows performance numbers for a run that violated safety.
func TestViolatedShowsNoNumbers(t *testing.T) {
	var text, md, gob, js bytes.Buffer
	r := violated()
	for _, err := range []error{r.Page().Text(&text, false), r.Page().Markdown(&md), r.GoBench(&gob), r.Encode(&js)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, out := range map[string]string{"text": text.String(), "markdown": md.String(), "go": gob.String(),
		"json": js.String()} {
		for _, number := range []string{"1,960", "1960.5", "1961", "611 ms", "611000000", "734", "612"} {
			if strings.Contains(out, number) {
				t.Errorf("%s shows %s:\n%s", name, number, out)
			}
		}
		if strings.Contains(out, "\nBenchmark") {
			t.Errorf("%s has a benchmark line", name)
		}
		if !strings.Contains(strings.ToLower(out), "violated") {
			t.Errorf("%s does not say violated", name)
		}
	}
	if r.Throughput.Ops == 0 {
		t.Error("writing changed the result")
	}
	back, err := Decode(&js)
	if err != nil || !back.Voided {
		t.Errorf("%+v, %v", back, err)
	}
}

// TestGoBenchIsReadable checks that benchstat can parse the output of GoBench, scale its units, and tell that more
// ops/s is better.
func TestGoBenchIsReadable(t *testing.T) {
	var b bytes.Buffer
	if err := closed().GoBench(&b); err != nil {
		t.Fatal(err)
	}
	if err := faulty().GoBench(&b); err != nil {
		t.Fatal(err)
	}
	reader := benchfmt.NewReader(&b, "out")
	var names []string
	for reader.Scan() {
		switch rec := reader.Result().(type) {
		case *benchfmt.SyntaxError:
			t.Error(rec)
		case *benchfmt.Result:
			names = append(names, rec.Name.String())
			if v, ok := rec.Value("response-p99-sec"); !ok || v <= 0 || v > 1 {
				t.Errorf("%s: response p99 of %v s, %t", rec.Name, v, ok)
			}
			if v, ok := rec.Value("sec/op"); !ok || v <= 0 {
				t.Errorf("%s: %v sec/op, %t", rec.Name, v, ok)
			}
			if v, ok := rec.Value("invalid"); !ok || int(v) != len(names)-1 {
				t.Errorf("%s: invalid is %v, %t", rec.Name, v, ok)
			}
			if rec.GetConfig("fsync") != "always" {
				t.Errorf("settings are missing")
			}
		}
	}
	if err := reader.Err(); err != nil || len(names) != 2 || names[0] == names[1] {
		t.Errorf("benchmarks %q, %v", names, err)
	}
	if u := reader.Units(); u.GetBetter("ops/s") != 1 {
		t.Error("more operations per second are not better")
	}
}

// TestGoBenchInheritsNothing checks that a run's configuration is the same whether or not another run precedes it in
// the file. A configuration line stays in effect until it is replaced, so a run could otherwise inherit a fault or a
// CPU quota.
func TestGoBenchInheritsNothing(t *testing.T) {
	rich, plain := faulty(), closed()
	rich.Config.Procs, rich.Config.Generators, rich.Config.Faults, rich.Env.CPUQuota, rich.Env.Governor = 1, 4,
		[]string{"kill:leader@1s+1s"}, 1.5, "performance"
	rich.Config.Groups, rich.Config.Extra = 4, map[string]string{"quorum": "x", "one_node": "x", "new_setting": "x"}
	plain.Env.Host, plain.Env.CPU, plain.Env.Disk.Type, plain.Config.Compress = "", "", "", ""
	last := func(runs ...*Result) (config []string) {
		var b bytes.Buffer
		for _, r := range runs {
			if err := r.GoBench(&b); err != nil {
				t.Fatal(err)
			}
		}
		reader := benchfmt.NewReader(&b, "out")
		for reader.Scan() {
			if rec, ok := reader.Result().(*benchfmt.Result); ok {
				config = nil
				for _, c := range rec.Config {
					config = append(config, c.Key+"="+string(c.Value))
				}
			}
		}
		slices.Sort(config)
		return config
	}
	if config := last(rich); !slices.Contains(config, "new-setting=x") {
		t.Errorf("a setting that is only in the record is missing from %q", config)
	}
	if alone, after := last(plain), last(rich, plain); !slices.Equal(alone, after) {
		t.Errorf("alone:\n%q\nafter another run:\n%q", alone, after)
	}
}

// TestHistoryCoverage checks that a linearizability verdict that covers only part of the run says so.
func TestHistoryCoverage(t *testing.T) {
	cut, early, late := int64(25e8), int64(-1), int64(11e9)
	for _, c := range []struct {
		history History
		want    string
	}{
		{History{Calls: 9, Ops: 7, Keys: 5, Undecided: 1},
			"(9 calls in order; 7 operations replayed from the entire run, on 6 of 100,000 keys; 5 keys checked by porcupine)"},
		{History{Calls: 9, Ops: 7, Keys: 100_000, Cut: &cut}, "from the first 2.50 s of 10.0 s, on 100,000 keys"},
		{History{Calls: 9, Ops: 7, Keys: 5, Cut: &early}, "from the warm-up only"},
		// the cut lies after the end of the measurement
		{History{Calls: 9, Ops: 7, Keys: 5, Cut: &late}, "from the entire run"},
		{History{Calls: 9, Dropped: 3}, "(9 calls in order, 3 more not recorded)"},
	} {
		r := closed()
		r.Safety.Linearizable, r.Safety.History = OK, &c.history
		if got := r.SafetyWords(); !strings.Contains(got, c.want) {
			t.Errorf("%q is not in %q", c.want, got)
		}
	}
}

// TestGoBenchIsComparable checks that runs that differ only in commit and seed share a benchstat table, and that runs
// with different settings do not.
func TestGoBenchIsComparable(t *testing.T) {
	tables, err := new(benchproc.ProjectionParser).Parse(".config", nil) // the default of benchstat's -table flag
	if err != nil {
		t.Fatal(err)
	}
	table := func(commit string, seed uint64, window int) benchproc.Key {
		r := closed()
		r.Env.Commit, r.Seed, r.Config.Window = commit, seed, window
		var b bytes.Buffer
		if err := r.GoBench(&b); err != nil {
			t.Fatal(err)
		}
		reader := benchfmt.NewReader(&b, "out")
		for reader.Scan() {
			if rec, ok := reader.Result().(*benchfmt.Result); ok {
				return tables.Project(rec)
			}
		}
		t.Fatalf("no result, %v", reader.Err())
		return benchproc.Key{}
	}
	if a, b := table("aaaa", 1, 8), table("bbbb", 2, 8); a != b {
		t.Errorf("two builds go into two tables, %v and %v", a, b)
	}
	if a, b := table("aaaa", 1, 8), table("aaaa", 1, 9); a == b {
		t.Errorf("two settings are averaged: %v", a)
	}
}

func TestUnits(t *testing.T) {
	for nanos, want := range map[int64]string{
		0: "0", 1: "1 ns", 999: "999 ns", 1000: "1.00 µs", 12_345: "12.3 µs", 999_499: "999 µs", 999_500: "1.00 ms",
		1_234_567: "1.23 ms", 99_960_000: "100 ms", 2e9: "2.00 s", 599e9: "599 s", 3600e9: "60.0 min",
		-1500: "-1.50 µs",
	} {
		if got := Duration(nanos); got != want {
			t.Errorf("%d ns is written as %q, want %q", nanos, got, want)
		}
	}
	for v, want := range map[float64]string{0: "0", 7: "7", 0.5: "0.5", 12.34: "12.3", 999: "999", 1000: "1,000",
		1234567.8: "1,234,568", -1234: "-1,234"} {
		if got := Count(v); got != want {
			t.Errorf("%v is written as %q, want %q", v, got, want)
		}
	}
	for v, want := range map[float64]string{0: "0 B", 51.25: "51.2 B", 1023: "1023 B", 1024: "1.00 KiB",
		1 << 20: "1.00 MiB", 1.5 * (1 << 30): "1.50 GiB"} {
		if got := Bytes(v); got != want {
			t.Errorf("%v bytes are written as %q, want %q", v, got, want)
		}
	}
}

func TestSLO(t *testing.T) {
	r := faulty()
	for text, met := range map[string]bool{
		"p50<1ms": true, "p50 <= 410µs": true, "p50<410us": false, "p99<5ms": false, "max>=741ms": true,
		"mean<1s":        false,
		"ops_per_s>1960": true, "failed<=3": false, "failed<=22": true, "failed<3": false, "unknown<1": false, "unavailable<1h": false,
		"recovered<1s": false,
	} {
		s, err := ParseSLO(text)
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		if got := r.Check([]SLO{s}); got != met || r.SLOs[0].Met != met {
			t.Errorf("%q: met %t (measured %s)", text, got, r.SLOs[0].Shown())
		}
	}
	r.Faults = r.Faults[:1]
	if s, _ := ParseSLO("unavailable<1s"); !r.Check([]SLO{s}) {
		t.Error("612 ms are not below 1 s")
	}
	if s, _ := ParseSLO("p99<1h"); (&Result{}).Check([]SLO{s}) {
		t.Error("a run without an acknowledgement meets a latency objective")
	}
	for _, text := range []string{"", "p99", "p99=5ms", "p101<5ms", "p99<5", "p99<", "ops_per_s>5ms", "failed<-1",
		"p99<-1ms", "ops_per_s>NaN"} {
		if _, err := ParseSLO(text); err == nil || !strings.Contains(err.Error(), "--slo") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// TestSLOFigures checks the objectives on shares, single series and the other figures of a record against the values
// that the report prints. A figure that was not measured must not meet any bound.
func TestSLOFigures(t *testing.T) {
	r := faulty()
	r.Faults, r.Cost, r.Store = r.Faults[:1], Cost{CPU: 812}, &Store{Hits: 3, Misses: 1}
	r.Faults[0].EndedDuring, r.Faults[0].FailedDuring = 10, 1
	r.Nodes, r.Config.Nodes = []Node{{HeapBytesMax: 1 << 20}, {HeapBytesMax: 3 << 20}}, 2
	r.Latency.Writes = &Latency{P99: 7e6, Count: 100}
	check := func(r *Result, cases map[string]string) {
		t.Helper()
		for text, want := range cases {
			s, err := ParseSLO(text)
			if err != nil {
				t.Error(err)
				continue
			}
			met := r.Check([]SLO{s})
			decoded := SLO{Text: text, Value: r.SLOs[0].Value, Unmeasured: r.SLOs[0].Unmeasured}
			if got := fmt.Sprint(met, " ", decoded.Shown()); !strings.HasPrefix(got, want) {
				t.Errorf("%s: %s, want %s", text, got, want)
			}
		}
	}
	check(r, map[string]string{
		"failed<1%": "true 0.00765%", "unknown<0.01%": "false 0.0306%", "failed<1": "false 3",
		"outage<1s": "true 612 ms", "failed_during<5%": "false 10%", "hit_rate>0.7": "true 75%",
		"reads.p99<601ms": "true 600 ms", "writes.p99<5ms": "false no answer", "lag.mean<1ms": "false no answer",
		"service.max<1s": "false no answer", "writes.p99.9<1h": "false nothing", "reads.p95<1h": "false nothing",
		"cost_per_op.cpu_ns<1us": "true 812 ns", "cost_per_op.fsyncs<1": "false nothing",
		"stages_ns.wal.p99<1s": "false nothing", "busiest_link.utilization<90%": "false nothing",
		"nodes.heap_bytes_max<2MiB": "false 3.00 MiB", "nodes.heap_bytes_max>2MiB": "false 1.00 MiB",
		"nodes.elections<1": "true 0", "throughput.unsent<1": "false 7", "faults.extra_latency_ns<1h": "true 311 s",
		"faults.caught_up_ns<1h": "false nothing", "hosts.run_cores<1": "false nothing",
		"write_latency_ns.disk<1ms": "false nothing", "generator_cores<1": "false nothing",
	})
	r.Breakdown, r.GeneratorCores = Breakdown{Mean: 2e6, Disk: 2e6}, 0.5
	check(r, map[string]string{"write_latency_ns.disk<1ms": "false 2.00 ms", "write_latency_ns.apply<1ms": "true",
		"generator_cores<1": "true 0.5", "write_latency_ns.reply<1ms": "false nothing"})
	check(faulty(), map[string]string{"outage<1h": "false never", "faults.unavailable_ns<1h": "false never"})
	check(closed(), map[string]string{"writes.p99<1s": "true 12.3 ms", "reads.max<1s": "false nothing",
		"outage<1s": "false nothing", "hit_rate>0": "false nothing", "stages_ns.wal.p99<1s": "true"})
	r.Safety, r.Stale, r.Errors = Safety{Verdict: OK, Acked: 9, History: &History{Stale: 5, Behind: 2}}, 0, nil
	r.Env.OS, r.Env.StealNanos, r.Env.Cores = "linux", 0, 2
	r.Nodes[0].CPU, r.Nodes[1].CPU = r.nodeSpan()/4, r.nodeSpan()/2
	check(r, map[string]string{"safety.acked>9": "false 9", "safety.duplicated<1": "true 0", "stale<1": "true 0",
		"safety.history.behind<1": "false 2", "safety.history.cut_ns>1s": "false nothing", "errors.count<1": "true 0",
		"env.steal_ns<1ms": "true", "env.cores>=2": "true 2", "env.cpu_quota<1": "false nothing",
		"writes.count>100": "false 100", "nodes.cores<0.3": "false 0.5", "nodes.cores>0.2": "true 0.25",
		"pipe_share>0": "false nothing"})
	r.Figures = map[string][]float64{"catch_up_ns": {5e6}, "stolen_share": {0}, "hole_ns": {0}}
	r.Takeovers, r.Safety.Incomplete, r.Safety.History = nil, true, &History{}
	check(r, map[string]string{"figures.catch_up_ns<6ms": "true 5.00 ms", "figures.stolen_share<1%": "true 0%",
		"figures.lease_lapses<1": "false nothing", "write_latency_ns.disk<50%": "false 100%", "takeovers.won<1": "true 0",
		"safety.duplicated<1": "false nothing", "safety.history.behind<1": "false nothing",
		"nodes.disk_bytes_max<1GiB": "false nothing", "nodes.learn_ns.p99<1s": "false nothing"})
	r.Figures["catch_up_ns"] = []float64{5e6, Never}
	r.Config.Nodes = 3
	check(r, map[string]string{"figures.catch_up_ns<1h": "false never", "nodes.elections<1": "false nothing (a node",
		"takeovers.won<1": "false nothing (a node"})
	r.Config.Nodes = 2
	check(r, map[string]string{"figures.hole_ns<1s": "false nothing"})
	check(closed(), map[string]string{"figures.catch_up_ns<1h": "false nothing (no fault"})
	r.Config.System, r.Env.OS, r.Errors = "etcd", "darwin", []Error{{"busy", 3}}
	check(r, map[string]string{"safety.lost<1": "true 0", "safety.duplicated<1": "false nothing",
		"stale<1": "false nothing", "throughput.resent<1": "false nothing",
		"env.steal_ns<1ms": "false nothing", "errors.count<1": "false 3"})
	r = closed()
	r.Safety.Verdict, r.Limits.PipeOpsPerSec = Unchecked, 4*r.Throughput.OpsPerSec
	check(r, map[string]string{"safety.lost<1": "false nothing", "pipe_share>20%": "true 25%"})
	for _, text := range []string{"latency_ns.response.p99<1s", "count<1s", "figures.other<1",
		"p99<1%", "ops_per_s>1%", "failed<101%", "failed<%", "reads.<1s", "reads.failed<1",
		"cost_per_op<1", "cost_per_op.cpu_ns<1", "cost_per_op.fsyncs.x<1", "faults.kind<1", "config.nodes<1",
		"nodes.elections<1KiB", ".p99<1s"} {
		if _, err := ParseSLO(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

// TestNewFromLoad checks that New copies the load's measurements, and that MeasureFaults derives outages from the
// timeline.
func TestNewFromLoad(t *testing.T) {
	const ms = int64(time.Millisecond)
	l := &load.Result{
		Config:   load.Config{Clients: 2, Inflight: 8, SM: load.Null, Seed: 9, Interval: 100 * time.Millisecond},
		Window:   10 * time.Second,
		Ops:      5000,
		Response: load.NewHistogram(), Service: load.NewHistogram(), Lag: load.NewHistogram(),
		Reads: load.NewHistogram(), OwnLag: load.NewHistogram(),
		Ledger:       load.NewLedger(load.Null, load.Values{}, 0),
		OpsPerSecond: 500, Failed: 1, Unknown: 2,
		Intervals: []load.Interval{{Start: 0, Length: 100 * ms, Ops: 50, P50: 1, P99: 2, Max: 3, Mean: 2}},
		Errors:    []load.ErrorCount{{Text: "busy", Count: 1}},
		Timeline:  &load.Timeline{Width: ms, Done: make([]uint32, 10_000), First: make([]int64, 10_000)},
	}
	for i := range int64(10_000) {
		l.Timeline.Done[i], l.Timeline.First[i] = 1, (i+1)*ms
		if i >= 5000 && i < 5600 {
			l.Timeline.Done[i], l.Timeline.First[i] = 0, 5600*ms
		}
	}
	for range 5000 {
		if err := l.Response.RecordValue(16e6); err != nil {
			t.Fatal(err)
		}
		if err := l.Service.RecordValue(16e6); err != nil {
			t.Fatal(err)
		}
	}
	r := New(l, load.Limits{Faults: true})
	if err := r.Validate(); err != nil {
		t.Error(err)
	}
	if r.Validity.Verdict != Valid || r.Throughput.OpsPerSec != 500 || r.Seed != 9 ||
		r.Latency.Response.Count != 5000 || r.Latency.Lag != (Latency{}) ||
		r.Latency.Reads != nil || len(r.Intervals) != 1 || r.Errors[0].Text != "busy" || r.Config.SM != "null" ||
		r.Config.ValueRatio != 1 {
		t.Errorf("%+v", r)
	}
	if math.Abs(float64(r.Latency.Response.P99)-16e6) > 16e3 {
		t.Errorf("p99 %d", r.Latency.Response.P99)
	}
	faults := []Fault{{Kind: "kill", Target: "leader", At: 5000 * ms, Healed: 7000 * ms},
		{Kind: "pause", At: 9000 * ms, Healed: Never}}
	MeasureFaults(faults, l)
	if u := faults[0].Unavailable; u < 600*ms || u > 602*ms {
		t.Errorf("unavailable for %v", time.Duration(u))
	}
	if u := faults[0].UnavailableAfterHeal; u != ms {
		t.Errorf("unavailable after the repair for %v", time.Duration(u))
	}
	if faults[1].Unavailable > 2*ms || faults[1].UnavailableAfterHeal != Never || faults[0].RateBefore != 1000 {
		t.Errorf("%+v", faults)
	}
}

// TestSetSafety checks that a write missing on several replicas counts once, and that a violation on any replica makes
// the verdict Violated.
func TestSetSafety(t *testing.T) {
	r := closed()
	r.SetSafety(nil, false)
	if !reflect.DeepEqual(r.Safety, closed().Safety) {
		t.Errorf("%+v", r.Safety)
	}
	good := &load.Findings{Acked: 10, Complete: true}
	bad := &load.Findings{Acked: 10, Lost: 2, Complete: true, Details: []string{"key 1"}}
	r.Safety = Safety{Verdict: Unchecked, Linearizable: Unchecked}
	r.SetSafety([]*load.Findings{good, good}, false)
	if r.Safety.Verdict != OK || r.Safety.Acked != 10 || r.Safety.Replicas != 2 {
		t.Errorf("%+v", r.Safety)
	}
	r.SetSafety([]*load.Findings{good, bad, bad}, false)
	if r.Safety.Verdict != Violated || r.Safety.Lost != 2 || len(r.Safety.Details) != 2 ||
		!strings.Contains(r.Safety.Details[0], "replica 2") {
		t.Errorf("%+v", r.Safety)
	}
	r.Safety = Safety{}
	r.SetSafety([]*load.Findings{good, good}, true)
	if r.Safety.Verdict != Violated {
		t.Errorf("%+v", r.Safety)
	}
}

// TestFaultCost checks that a fault's extra latency ignores slow operations during warm-up, after an earlier fault, and
// long after the repair.
func TestFaultCost(t *testing.T) {
	const second = int64(time.Second)
	var all []load.Interval
	for i := range int64(40) {
		iv := load.Interval{Start: (i - 2) * second, Length: second, Ops: 10, Mean: 5}
		switch {
		case i < 2: // warm-up
			iv.Mean = 1000
		case i == 4: // the after-effect of an earlier fault
			iv.Mean = 1e9
		case i >= 10 && i < 13:
			iv.Mean, iv.Failed, iv.Unknown = 105, 1, 2
		case i >= 30: // long after the repair
			iv.Mean = 1e6
		}
		all = append(all, iv)
	}
	f := Fault{At: 8*second + second/2, Healed: 11 * second, FaultCost: &FaultCost{}}
	f.count(all, f.Healed, 27*second)
	// The fault starts within the interval that begins at 8 s, so that interval counts. That gives three intervals of
	// 10 operations, each 100 ns slower than usual.
	if want := (FaultCost{Failed: 3, Unknown: 6, EndedDuring: 39, FailedDuring: 9,
		ExtraLatency: 3000}); *f.FaultCost != want {
		t.Errorf("%+v, want %+v", *f.FaultCost, want)
	}
	f = Fault{At: 8 * second, Healed: Never, FaultCost: &FaultCost{}}
	if f.count(all, f.Healed, 9*second); f.Failed != 1 || f.ExtraLatency != 1000 {
		t.Errorf("up to the next fault: %+v", *f.FaultCost)
	}
	f = Fault{At: 3 * second, Healed: 4 * second, FaultCost: &FaultCost{}}
	if f.count(all, f.Healed, 5*second); f.ExtraLatency != 0 {
		t.Errorf("nothing happened: %+v", *f.FaultCost)
	}
	f = Fault{At: 0, Healed: second, FaultCost: &FaultCost{}}
	if f.count(all, f.Healed, 2*second); f.ExtraLatency != 0 {
		t.Errorf("fault without a baseline: %+v", *f.FaultCost)
	}
}
