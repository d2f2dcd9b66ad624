package experiment

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/own"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/hidden"
)

func nothing(*bench.Config) {}

// ran returns the result that theory predicts for a run with the settings c.
func ran(c *bench.Config) *result.Result {
	r := valid()
	r.Throughput.OpsPerSec = map[string]float64{"none": 100, "random": 200, "distinguished": 400}[c.Engine.Backoff]
	slots := uint64(100)
	for n := 1; n <= c.Nodes; n++ {
		r.Nodes = append(r.Nodes, result.Node{Node: n, Slots: slots})
	}
	r.Nodes[0].Slots, r.Nodes[0].Restarts = 3*slots, 1 // this node restarted and replayed its log
	if c.Engine.Mode == "basic" {
		r.Instances = &result.Instances{Ballots: map[string]uint64{"none": 500, "random": 150,
			"distinguished": 100}[c.Engine.Backoff], Won: slots, Holes: 2, HoleNanos: 4e8}
		r.Figures = map[string][]float64{"log_holes": {2}}
		if c.Engine.Backoff != "distinguished" {
			r.Instances.Duels = 50
		}
	} else {
		r.Takeovers = &result.Takeovers{Prepared: 5, Won: 4, Reproposed: 8, Holes: 2, FillNanos: 8e6}
	}
	for _, f := range c.Faults {
		r.Faults = append(r.Faults, result.Fault{Kind: string(f.Kind), Target: f.Target, Nodes: []int{1},
			At: int64(f.At), Healed: int64(f.At + f.For)})
		for n := range r.Nodes {
			for at := f.At; f.Kind == "partition" && at < f.At+f.For; at += f.For / 8 {
				s := result.NodeSample{At: int64(at), HeapBytes: 1, Slots: 7, Leads: n < 2 && c.Engine.Mode == "multi"}
				if n > 0 {
					s.Slots += uint64(at)
				}
				r.Nodes[n].Samples = append(r.Nodes[n].Samples, s)
			}
		}
	}
	return r
}

// TestScenarios checks that each scenario's settings are valid, that the verdict is Shown only if the situation
// occurred, and that the record survives a JSON round trip.
func TestScenarios(t *testing.T) {
	for _, c := range []struct {
		what, name, want string
		spoil            func(*bench.Config, *result.Result)
	}{
		{"as it should", SplitBrain, Shown, nil},
		{"as it should", Holes, Shown, nil},
		{"as it should", Duel, Shown, nil},
		{"a minority chooses", SplitBrain, NotShown, func(_ *bench.Config, r *result.Result) {
			for i := range r.Nodes[0].Samples {
				r.Nodes[0].Samples[i].Slots += uint64(i)
			}
		}},
		{"the minority hangs", SplitBrain, NotShown, func(c *bench.Config, r *result.Result) {
			if c.Engine.Mode == "basic" {
				r.Nodes[0].Samples = nil
			}
		}},
		{"random back-off has nothing to do", Duel, NotShown, func(c *bench.Config, r *result.Result) {
			if r.Instances != nil && c.Engine.Backoff == "random" {
				r.Instances.Duels = 0
			}
		}},
		{"no side makes progress", SplitBrain, NotShown, func(_ *bench.Config, r *result.Result) {
			for n := range r.Nodes {
				r.Nodes[n].Samples = nil
			}
		}},
		{"the old leader steps down first", SplitBrain, NotShown, func(_ *bench.Config, r *result.Result) {
			for i := range r.Nodes[0].Samples {
				r.Nodes[0].Samples[i].Leads = false
			}
		}},
		{"no hole", Holes, NotShown, func(_ *bench.Config, r *result.Result) {
			if r.Takeovers != nil {
				r.Takeovers.Holes, r.Takeovers.Reproposed = 0, 0
			}
		}},
		{"a new leader only proposes values again", Holes, NotShown, func(_ *bench.Config, r *result.Result) {
			if r.Takeovers != nil {
				r.Takeovers.Holes = 0
			}
		}},
		{"every abandoned instance has a value", Holes, NotShown,
			func(_ *bench.Config, r *result.Result) { r.Figures = nil }},
		{"no duel", Duel, NotShown, func(_ *bench.Config, r *result.Result) {
			if r.Instances != nil {
				r.Instances.Ballots, r.Instances.Duels = 100, 0
			}
		}},
		{"no agreement", SplitBrain, NotShown,
			func(_ *bench.Config, r *result.Result) { r.Safety.Apart = "node 1 lags" }},
		{"distinguished duels", Duel, NotShown, func(c *bench.Config, r *result.Result) {
			if c.Engine.Mode == "basic" && c.Engine.Backoff == "distinguished" {
				r.Instances.Ballots = 149
			}
		}},
		{"something is lost", Duel, result.Violated,
			func(_ *bench.Config, r *result.Result) { r.Safety.Verdict, r.Safety.Lost = result.Violated, 1 }},
		{"something is lost", Holes, result.Violated,
			func(_ *bench.Config, r *result.Result) { r.Safety.Verdict, r.Safety.Lost = result.Violated, 1 }},
	} {
		p := &Scenario{Name: c.name, Modes: []string{"multi", "basic"}, Rounds: DefaultRounds(c.name), Chosen: nothing}
		r, err := try[*ScenarioRecord](t, p, bench.DefaultConfig(),
			func(_ context.Context, bc bench.Config) (*result.Result, error) {
				if err := bc.Validate(); err != nil {
					t.Errorf("%s: %v", c.name, err)
				}
				r := ran(&bc)
				if c.spoil != nil {
					c.spoil(&bc, r)
				}
				return r, nil
			})
		if err != nil {
			t.Fatal(err)
		}
		if r.Verdict != c.want || (c.want == Shown) != (len(r.Reasons) == 0) {
			t.Errorf("%s, %s: %s %q, want %s", c.name, c.what, r.Verdict, r.Reasons, c.want)
		}
		shows(t, r, c.want)
	}
}

// TestEndlessDuel checks that a livelocked duel does not fail the scenario, and that other errors are not mistaken for
// a livelock.
func TestEndlessDuel(t *testing.T) {
	p := &Scenario{Name: Duel, Modes: []string{"basic"}, Rounds: 1, Chosen: nothing}
	counted := map[string][]float64{"livelock_duels": {9000}, "livelock_slots": {2}}
	for name, c := range map[string]struct {
		err     error
		figures map[string][]float64
		safety  string
		want    string // "" for an error
	}{
		"livelock before the load": {err: fmt.Errorf("run: %w", &own.Livelock{Duels: 9000, Slots: 2}), want: Shown},
		"livelock after the load":  {figures: counted, safety: result.Unchecked, want: Shown},
		"livelock and violation":   {figures: counted, safety: result.Violated, want: result.Violated},
		"only a lagging replica":   {safety: result.Unchecked, want: NotShown},
		"only a timeout":           {err: fmt.Errorf("load: %w", client.ErrTimeout)},
		"another error":            {err: fmt.Errorf("no disk")},
	} {
		rep, err := try[*ScenarioRecord](t, p, bench.DefaultConfig(),
			func(_ context.Context, bc bench.Config) (*result.Result, error) {
				r := ran(&bc)
				if duel := hidden.In(&bc.Load).Duel; duel == (bc.Engine.Backoff == "distinguished") {
					t.Errorf("back-off %s: the clients stay at their nodes: %v", bc.Engine.Backoff, duel)
				}
				if bc.Engine.Backoff != "none" {
					return r, nil
				}
				if c.err != nil {
					return nil, c.err
				}
				r.Figures = c.figures
				r.Safety.Verdict = c.safety
				r.Safety.Apart = "node 1 lags"
				return r, nil
			})
		switch {
		case (err != nil) != (c.want == ""):
			t.Errorf("%s: the error is %v", name, err)
		case err != nil:
		case rep.Verdict != c.want || (rep.Rows[0].Endless != "") != (c.want == Shown):
			t.Errorf("%s: %s %q, endless: %q", name, rep.Verdict, rep.Reasons, rep.Rows[0].Endless)
		case c.want == Shown:
			shows(t, rep, "the duel did not end", "9,000 ballots were preempted while the log advanced by 2 slots")
		}
	}
}

// TestInterrupted checks that an interruption between runs keeps the rows of the finished runs.
func TestInterrupted(t *testing.T) {
	runs, p := 0, &Scenario{Name: Duel, Modes: []string{"basic"}, Rounds: 1, Chosen: nothing}
	rep, err := try[*ScenarioRecord](t, p, bench.DefaultConfig(),
		func(_ context.Context, bc bench.Config) (*result.Result, error) {
			if runs++; runs > 2 {
				return nil, bench.ErrInterrupted
			}
			return ran(&bc), nil
		})
	if err != nil || !rep.Partial || len(rep.Rows) != 2 {
		t.Errorf("%+v, %v", rep, err)
	}
}

// TestGivenSettingsStay checks that the user's explicit settings override the scenario's defaults.
func TestGivenSettingsStay(t *testing.T) {
	for _, name := range Scenarios {
		p := &Scenario{Name: name, Modes: []string{"multi", "basic"}, Rounds: 1,
			Chosen: func(c *bench.Config) { c.Load.Clients, c.Load.Inflight = 7, 9 }}
		_, err := try[*ScenarioRecord](t, p, bench.DefaultConfig(),
			func(_ context.Context, bc bench.Config) (*result.Result, error) {
				if bc.Load.Clients != 7 || bc.Load.Inflight != 9 {
					t.Errorf("%s: %d clients, %d in flight", name, bc.Load.Clients, bc.Load.Inflight)
				}
				return ran(&bc), nil
			})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestScenarioRefuses(t *testing.T) {
	c := bench.DefaultConfig()
	for want, p := range map[string]*Scenario{
		"there are split-brain, holes, duel": {Name: "dual", Rounds: 1}, "--rounds 0": {Name: Duel},
		"multi and basic": {Name: Duel, Modes: []string{"fast"}, Rounds: 1},
	} {
		if _, err := p.First(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", p, err, want)
		}
	}
	c.Nodes = 2
	if _, err := (&Scenario{Name: Duel, Rounds: 1}).First(c); err == nil ||
		!strings.Contains(err.Error(), "--nodes 2") {
		t.Error(err)
	}
}

// TestCountsAfterKills checks that replayed slots do not count twice when every node has restarted, and that the page
// states the load and does not pass off an incomplete count of ballots as exact.
func TestCountsAfterKills(t *testing.T) {
	r := valid()
	r.Config.Clients = 6
	r.Config.Inflight = 16
	r.Nodes = []result.Node{{Node: 1, Slots: 300, Restarts: 1}, {Node: 2, Slots: 250, Restarts: 2}}
	r.Figures = map[string][]float64{"chosen_slots": {100}}
	r.Faults = []result.Fault{{Kind: "kill"}}
	r.Instances = &result.Instances{Ballots: 90}
	row := scenarioRow("basic", "basic", "random", r)
	if row.Slots != 100 {
		t.Errorf("%d slots, want 100", row.Slots)
	}
	record := &ScenarioRecord{Head: Head{schemaVersion, KindScenario}, Scenario: Duel, Rows: []ScenarioRow{row}}
	shows(t, record, "at least 90", "in flight", "96")
}

// TestUnknownSlots checks that the page shows neither a count nor a ratio if no node has counted each slot once.
func TestUnknownSlots(t *testing.T) {
	for want, nodes := range map[string][]result.Node{
		" - 77 - ":  {{Slots: 300, Restarts: 1}, {Slots: 20, SnapInstalls: 1}},
		" 0 77 - ":  {{Slots: 0}},
		" 11 77 7 ": {{Slots: 300, Restarts: 1}, {Slots: 11}},
	} {
		r := valid()
		r.Nodes = nodes
		r.Takeovers = &result.Takeovers{Prepared: 77}
		page := shows(t, &ScenarioRecord{Head: Head{schemaVersion, KindScenario}, Scenario: Duel,
			Rows: []ScenarioRow{scenarioRow("multi", "multi", "", r)}})
		if !strings.Contains(strings.Join(strings.Fields(page), " "), want) {
			t.Errorf("no %q in\n%s", want, page)
		}
	}
}

// TestPauseFollowsElectionTimeout checks that a long election timeout does not let the old leader continue, or the
// partition end, before the majority has elected a leader.
func TestPauseFollowsElectionTimeout(t *testing.T) {
	for _, c := range []struct{ timeout, pause, partition time.Duration }{
		{0, 2500 * time.Millisecond, 4500 * time.Millisecond},
		{time.Second, 2500 * time.Millisecond, 4500 * time.Millisecond},
		{4 * time.Second, 10 * time.Second, 18 * time.Second},
	} {
		p := &Scenario{Rounds: 1, Chosen: func(to *bench.Config) { to.Engine.ElectionTimeout = c.timeout }}
		f := p.config(bench.DefaultConfig(), &variants[0]).Faults[0]
		if f.For != c.partition || !reflect.DeepEqual(f, fault.SuspendingLeader(f, c.pause)) {
			t.Errorf("timeout %s: %#v, want a pause of %s in a partition of %s", c.timeout, f, c.pause, c.partition)
		}
	}
}

// TestAdviceWithoutTwoLeaders checks that a user who kept the defaults gets a remedy, and that a cluster whose leader
// cannot be paused is refused before the run.
func TestAdviceWithoutTwoLeaders(t *testing.T) {
	record := &ScenarioRecord{Scenario: SplitBrain, Rows: []ScenarioRow{scenarioRow("multi", "multi", "", valid())}}
	record.conclude()
	if !strings.Contains(strings.Join(record.Reasons, "\n"), "more --rounds") {
		t.Errorf("no remedy in %q", record.Reasons)
	}
	p := &Scenario{Rounds: 1, Chosen: func(c *bench.Config) { c.Cluster = bench.InProc }}
	c := p.config(bench.DefaultConfig(), &variants[0])
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "use --cluster process") {
		t.Errorf("--cluster inproc: %v", err)
	}
}

// TestDuelNote checks that the page does not claim a higher load for mode multi if the user gave all runs the same.
func TestDuelNote(t *testing.T) {
	row := func(mode string, inflight int) ScenarioRow {
		r := valid()
		r.Config.Clients = 2
		r.Config.Inflight = inflight
		return scenarioRow(mode, mode, "", r)
	}
	for inflight, want := range map[int]bool{1: false, 16: true} {
		page := shows(t, &ScenarioRecord{Head: Head{schemaVersion, KindScenario}, Scenario: Duel,
			Rows: []ScenarioRow{row("multi", inflight), row("basic", 1)}}, "leader is killed")
		if strings.Contains(page, "more writes in flight") != want {
			t.Errorf("%d in flight for each client:\n%s", inflight, page)
		}
	}
}

// TestElectionIsNoDuel checks that mode multi alone shows a duel only if a candidate has lost a ballot.
func TestElectionIsNoDuel(t *testing.T) {
	for ballots, want := range map[uint64]string{4: NotShown, 5: Shown} {
		r := valid()
		r.Takeovers = &result.Takeovers{Prepared: ballots, Won: 4}
		record := &ScenarioRecord{Scenario: Duel, Rows: []ScenarioRow{scenarioRow("multi", "multi", "", r)}}
		record.conclude()
		if record.Verdict != want {
			t.Errorf("%d ballots for 4 leaders: %s %q", ballots, record.Verdict, record.Reasons)
		}
	}
}
