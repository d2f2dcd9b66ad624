package report

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/bench/systems"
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

// TestSystemsArePublished checks that each comparison in a published set appears in BENCHMARKS.md, in the order of
// the delays, and that the section is left out without one.
func TestSystemsArePublished(t *testing.T) {
	text, _ := json.Marshal(sampleSystems())
	dir := fstest.MapFS{planFile: {}}
	if p, err := ReadPublished(dir); err != nil || strings.Contains(p.Pages("results").Document, "ZooKeeper") {
		t.Fatalf("there is a section without records, or an error: %v", err)
	}
	for _, name := range []string{"systems.json", "systems-10ms.json", "systems-1ms.json"} {
		dir[name] = &fstest.MapFile{Data: text}
	}
	p, err := ReadPublished(dir)
	if err != nil {
		t.Fatal(err)
	}
	made := p.Pages("results")
	rest, found := made.Document, false
	for _, want := range []string{"64 callers sharing one client", "no failover within 15 s in 1 of 3 | no failover within 15 s |",
		"`paxbench systems --rounds=3`", "4 clusters at a time", "ignored silences", "its state in memory", "With 1 ms",
		"With 10 ms", "election timeout: 1s", "a map in memory", "packs concurrent calls"} {
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of order in:\n%s", want, made.Document)
		}
	}
	if n := strings.Count(made.Document, "Time without writes, leader killed"); n != 1 {
		t.Errorf("%d tables have outages, but those on the simulated hosts must not be published", n)
	}
	if plots := SystemsPlots(sampleSystems()); !strings.Contains(plots[systemsOutagePlot], "no failover") ||
		plots[systemsLatencyPlot] == "" || !strings.Contains(made.Plots[systemsHeadlinePlot], "sharing one client") {
		t.Error("a plot is missing or incomplete")
	}
	if text := p.headline(); !strings.Contains(text, "zookeeper") || !strings.Contains(text, systemsHeadlinePlot) ||
		strings.Count(text, "\n|") > 2+6 {
		t.Errorf("the README must have the picture and at most six rows:\n%s", text)
	}
}
