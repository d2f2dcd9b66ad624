package report

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/bench/result"
)

// sampleSystems returns a made-up comparison in which the last system never recovers from a stalled disk, and the one
// before it only sometimes.
func sampleSystems() *systems.Record {
	r := &systems.Record{Head: experiment.Head{SchemaVersion: 1, Kind: systems.Kind}, Config: closed().Config,
		Env: closed().Env, Systems: map[string]*result.System{}, Plan: systems.Plan{
			Systems: []string{"paxbench", "etcd", "nats", "zookeeper"}, Rounds: 3, Outstanding: []int{1, 64, 1024},
			Faults: systems.Faults, Down: 15 * time.Second, Parallel: 4, Flags: "--rounds=3"}}
	for i, name := range r.Plan.Systems {
		r.Systems[name] = &result.System{Name: name, Durable: true, Settings: []string{"election timeout: 1s"}}
		for round := 1; round <= r.Plan.Rounds; round++ {
			trial := systems.Trial{System: name, Round: round, Safety: result.OK}
			c := systems.Curve{Trial: trial}
			for _, n := range r.Plan.Outstanding {
				p50 := int64((1000 + 30*n*(1+i*i)) * (9 + round) * 100)
				c.Points = append(c.Points, systems.Point{Load: systems.Load{Outstanding: n},
					OpsPerSec: float64(n) * 1e9 / float64(p50), P50: p50, P99: 4 * p50})
			}
			r.Curves = append(r.Curves, c)
			for k, fault := range r.Plan.Faults {
				o := systems.Outage{Trial: trial, Fault: fault, Outage: int64((1+20*i)*(k+1)*(3+round)) * 5e6}
				if fault == "stall-disk" && (i == 3 || i == 2 && round == 1) {
					o.Outage = result.Never
				}
				r.Outages = append(r.Outages, o)
			}
		}
	}
	return r
}

// TestOutageChartMarks checks that the chart marks exactly the outages with a disturbed round, in each form of label.
func TestOutageChartMarks(t *testing.T) {
	for _, disturbed := range []bool{false, true} {
		r := sampleSystems()
		for i := range r.Outages {
			o := &r.Outages[i]
			if o.System == "etcd" && o.Fault == "pause" && o.Round > 1 { // the median did not recover, but one round did
				o.Outage = result.Never
			}
			if disturbed && o.Round == 2 && o.System != systems.Own {
				o.Invalid = []string{"the machine was busy"}
			}
		}
		for _, w := range systemsOutages(r).rows {
			if marks := strings.Count(w.text, "*"); marks > 1 || (marks == 1) != (disturbed && w.label != systems.Own) {
				t.Errorf("disturbed is %t, and %s has the label %q", disturbed, w.label, w.text)
			}
		}
	}
}

// TestSkippedSyncsAreShown checks that a comparison with --fsync never warns in the report and in the picture.
func TestSkippedSyncsAreShown(t *testing.T) {
	for _, durable := range []bool{true, false} {
		r := sampleSystems()
		r.Plan.OwnClients, r.Plan.Store, r.Systems[systems.Own].Durable = true, "disk", durable
		var page strings.Builder
		if err := r.Page().Text(&page); err != nil || strings.Contains(page.String(), "does not sync every") == durable {
			t.Errorf("durable is %t: %v\n%s", durable, err, &page)
		}
		if strings.Contains(SystemsPlots(r)[systemsHeadlinePlot], "not like for like") == durable {
			t.Errorf("durable is %t, and the picture says otherwise", durable)
		}
	}
}

// publishSystems returns a published set with the given comparisons.
func publishSystems(t *testing.T, files map[string]*systems.Record) *Published {
	t.Helper()
	dir := fstest.MapFS{planFile: {}}
	for name, r := range files {
		text, _ := json.Marshal(r)
		dir[name] = &fstest.MapFile{Data: text}
	}
	p, err := ReadPublished(dir)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// sampleCondition returns a comparison without faults in which this engine wins every row. Unless rtt is 0, the links
// are shaped, and their measured round trip grows by a tenth with each system.
func sampleCondition(rtt time.Duration) *systems.Record {
	r := sampleSystems()
	r.Plan.Faults, r.Outages, r.Plan.Outstanding, r.Plan.OwnClients, r.Plan.LargeValues = nil, nil, []int{1, 64}, true, 16<<10
	r.Env.SyncNanos, r.Config.Extra = 150_000+int64(rtt/1000), map[string]string{}
	for k := range r.Curves {
		c, i := &r.Curves[k], int64(k/r.Plan.Rounds)
		c.Points = nil
		for _, l := range r.Plan.Loads() {
			p := systems.Point{Load: l, OpsPerSec: float64(1200 / (1 + i)), P50: 1e6 * (1 + i), P99: 4e6 * (1 + i)}
			if rtt > 0 {
				r.Config.Extra["link_rtt"], r.Config.Extra["link_bandwidth"] = rtt.String(), "1Gbit"
				p.Link = &result.Link{Utilization: 0.8 / float64(1+i), RoundTrip: int64(rtt) * (11 + i) / 10}
			}
			c.Points = append(c.Points, p)
		}
	}
	return r
}

func wantInOrder(t *testing.T, text string, all ...string) {
	t.Helper()
	rest, found := text, false
	for _, want := range all {
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of order in:\n%s", want, text)
		}
	}
}

// TestSystemsArePublished checks that the records of old releases appear in BENCHMARKS.md, in the order of the delays,
// and that the section is left out without one.
func TestSystemsArePublished(t *testing.T) {
	if strings.Contains(publishSystems(t, nil).Pages("results").Document, "ZooKeeper") {
		t.Fatal("there is a section without records")
	}
	r := sampleSystems()
	p := publishSystems(t, map[string]*systems.Record{"systems.json": r, "systems-10ms.json": r, "systems-1ms.json": r})
	made := p.Pages("results")
	both := made.Document + p.methodBlock()
	wantInOrder(t, both, "64 callers sharing one client", "1 ms apart", "10 ms apart", "its state in memory",
		"The rows with a fault have a load of", "| no failover within 15 s |",
		"nats had no failover within 15 s in 1 of 3 rounds", "### What is unfair", "a map in memory",
		"packs concurrent calls", "4 clusters at a time", "ignored silences", "election timeout: 1s")
	for _, once := range []string{"Leader killed", "election timeout: 1s", "4 clusters at a time"} {
		if n := strings.Count(both, once); n != 1 {
			t.Errorf("the page has %q %d times", once, n)
		}
	}
	if plots := SystemsPlots(r); !strings.Contains(plots[systemsOutagePlot], "no failover") ||
		plots[systemsLatencyPlot] == "" || !strings.Contains(plots[systemsHeadlinePlot], "sharing one client") {
		t.Error("a plot is missing or incomplete")
	}
	wantInOrder(t, p.headline(), "zookeeper")
}

// TestCloudIsPublished checks that the page names the slower disk, and compares the open loop by its latency.
func TestCloudIsPublished(t *testing.T) {
	cloud := sampleCondition(2 * time.Millisecond)
	cloud.Plan.OpenRate = 500
	cloud.Env.Commit = "feedfacecafe"
	cloud.Config.Extra["sync_time"] = "1ms"
	for i := range cloud.Curves {
		cloud.Curves[i].Variants = []systems.Point{
			{Load: systems.Load{Outstanding: systems.Callers, Variant: systems.Open}, OpsPerSec: 500, P50: 6e6, P99: 9e6},
		}
	}
	p := publishSystems(t, map[string]*systems.Record{"systems.json": sampleCondition(0), "systems-cloud.json": cloud})
	wantInOrder(t, p.Pages("results").Document, "| Cloud: ", "2ms round trip, 1ms added to each sync |",
		"open loop at 500/s: median latency | 6.00 ms", "open loop at 500/s: p99 | 9.00 ms", "feedfacecafe")
	wantInOrder(t, p.methodBlock(), "in paxbench's favor", "Cloud: A delayed sync ends late", "in the others' favor")
	wantInOrder(t, p.headline(), "| Cloud: ", "open loop at 500/s: median latency | 6.00 ms", "feedfacecafe")
}

// TestConditionsArePublished checks that the page states what each condition measured and what it leaves unshaped, and
// that the README hides neither a condition, nor this engine's worst row, nor a violation.
func TestConditionsArePublished(t *testing.T) {
	far := sampleCondition(50 * time.Millisecond)
	files := map[string]*systems.Record{"systems.json": sampleCondition(0),
		"systems-one-region.json": sampleCondition(time.Millisecond), "systems-across-regions.json": far}
	p := publishSystems(t, files)
	wantInOrder(t, p.Pages("results").Document, "| This machine | 1 caller, 16 B", "64 callers, 16 KiB",
		"| One region: 1Gbit/s each way, 1ms round trip |", "| Across regions: ", "64 callers, 16 KiB", "in all 36 runs",
		"own sync took 150 µs", "own sync took 151 µs", "own sync took 200 µs")
	wantInOrder(t, p.methodBlock(), "clients' connections are not shaped", "paxbench 1.10 ms to 1.10 ms, etcd 1.20 ms",
		"80% full", "zookeeper 70.0 ms")
	text := p.headline()
	wantInOrder(t, text, "| This machine |", "| One region: ", "| 64 callers, 16 B", "50ms round trip | 64 callers, 16 B",
		"The disk's own sync took 150 µs")
	if strings.Contains(text, "16 KiB") || strings.Contains(text, "weakest row") {
		t.Errorf("this engine wins every row, but the README has:\n%s", text)
	}

	far.Curves[3].Points[2].P50 = 0.9e6 // in one round, etcd answers a large write sooner
	wantInOrder(t, publishSystems(t, files).headline(), "1 caller, 16 KiB: median latency |", "weakest row")
	for round := range 3 { // NATS always writes more large values
		far.Curves[6+round].Points[3].OpsPerSec = 1300
	}
	text = publishSystems(t, files).headline()
	wantInOrder(t, text, "64 callers, 16 KiB: writes/s | 1,200 | 600 | 1,300 |", "(across regions)")
	if strings.Contains(text, "1 caller, 16 KiB") {
		t.Errorf("the README has more than the worst row:\n%s", text)
	}

	far.Curves[0].Safety, far.Config = result.Violated, result.Config{} // as if no run had got far enough to describe it
	p = publishSystems(t, files)
	wantInOrder(t, p.headline(), "This machine", "UNSAFE in 1 of 3")
	wantInOrder(t, p.Pages("results").Document, "VIOLATED: paxbench, across regions")
}

// The README must show the filled store even if this engine loses, in the right columns and with its own commit.
func TestFilledIsPublished(t *testing.T) {
	r := sampleCondition(0)
	r.Curves = nil
	r.Plan = systems.Plan{Systems: []string{"etcd", "zookeeper", ours}, Rounds: 1, Overwrites: 1}
	r.Env.Commit = "feedfacecafe"
	r.Config.Keys = 250_000
	r.Config.ValueSize = "8192"
	r.NotFilled = map[string]string{"zookeeper": "its heap is too small"}
	for name, rate := range map[string]float64{ours: 1900, "etcd": 3900} {
		r.Filled = append(r.Filled, systems.Filled{Trial: systems.Trial{System: name, Safety: result.OK},
			Writes: []systems.FilledWrites{{Point: systems.Point{OpsPerSec: rate}, Ops: 250_000}}})
	}
	p := publishSystems(t, map[string]*systems.Record{"systems.json": sampleCondition(0), filledFile: r})
	wantInOrder(t, p.headline(), "250,000 keys of 8 KiB", "| 1,900 | 3,900 | not run | not run |", "feedfacecafe",
		"its heap is too small")
	wantInOrder(t, p.Pages("results").Document, "with a filled store?", "feedfacecafe", "| 3,900 | not run | 1,900 |",
		"its heap is too small", "#what-is-unfair")
	wantInOrder(t, p.methodBlock(), packsCalls, "anonymous memory")

	r.Filled[0].Error = "cluster: node 1 exited unexpectedly"
	page := publishSystems(t, map[string]*systems.Record{filledFile: r}).Pages("results").Document
	if !strings.Contains(page, errorInRecord) || strings.Contains(page, "exited") {
		t.Errorf("the page must name the failure without its error:\n%s", page)
	}
}
