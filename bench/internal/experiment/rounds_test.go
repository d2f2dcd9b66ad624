package experiment

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// runAt returns a valid run with the given throughput.
func runAt(ops float64) *result.Result {
	r := valid()
	r.Throughput.OpsPerSec = ops
	r.Latency.Response = result.Latency{P50: 1e6, P90: 1e6, P99: 2e6, P999: 2e6, Max: 2e6, Count: 10}
	return r
}

// TestSweepInterleaves runs a sweep on a machine that speeds up from round to round. The drift must widen the
// intervals of the figures, but must not hide a real difference or invent one.
func TestSweepInterleaves(t *testing.T) {
	axis, _ := ParseAxis("window=1,2,3")
	points, _ := Combine([]Axis{axis}, 6)
	for i := range points {
		points[i].Config.Engine.Window = i/6 + 1
	}
	var order []int
	run := func(_ context.Context, c bench.Config) (*result.Result, error) {
		ops := 1000*float64(len(order)/3+1) + float64(len(order)%3)
		if order = append(order, c.Engine.Window); c.Engine.Window == 3 {
			ops *= 1.1
		}
		return runAt(ops), nil
	}
	p := &Sweep{Points: points, Dir: t.TempDir()}
	r, err := try[*SweepRecord](t, p, bench.Config{}, run)
	if err != nil || !slices.Equal(order, []int{1, 2, 3, 3, 2, 1, 3, 1, 2, 2, 1, 3, 2, 3, 1, 1, 3, 2}) {
		t.Fatalf("ran %v, %v", order, err)
	}
	text := shows(t, r, "window=1", "3,501 (1,000 to 6,000)", "96% confidence", "1.00 (1.00 to 1.00), within noise")
	if !strings.Contains(text, "1.10 (1.10 to 1.10)  ") {
		t.Errorf("a difference of 10%% is not shown as one:\n%s", text)
	}
	resumed, err := try[*SweepRecord](t, p, bench.Config{}, run)
	if err != nil || len(order) != 18 {
		t.Fatalf("the resumed sweep ran %v, %v", order, err)
	}
	if resumed.Summaries = nil; shows(t, resumed) != text { // old records have no summaries
		t.Error("the resumed sweep has other figures")
	}
}

// TestRetries spoils the first run in various ways. Only a disturbance may be repeated; anything else must stay in the
// record and decide the verdict.
func TestRetries(t *testing.T) {
	late := func(r *result.Result) { r.Validity.Add(reason.GeneratorLate.New("generator late")) }
	for name, c := range map[string]struct {
		spoil    func(*result.Result)
		times    int
		retryFor time.Duration
		runs     int
		outcome  string
	}{
		"disturbed once":   {late, 1, time.Hour, 3, result.OK},
		"always disturbed": {late, 99, time.Hour, 2 + 2*rounds.RetriesMax, result.Invalid},
		"short budget":     {late, 99, 2, 3, result.Invalid},
		"no budget":        {late, 1, 0, 2, result.Invalid},
		"violated": {func(r *result.Result) { late(r); r.Safety.Verdict = result.Violated }, 1, time.Hour, 2,
			result.Violated},
		"not sustained": {func(r *result.Result) {
			late(r)
			r.Validity.Add(reason.RateNotSustained.New("the rate was not sustained"))
		}, 1, time.Hour, 2,
			result.Invalid},
		"failed operations": {func(r *result.Result) { late(r); r.Throughput.Failed = 1 }, 1, time.Hour, 2,
			result.Invalid},
	} {
		for _, p := range []Plan{&Repeat{Rounds: 2, RetryFor: c.retryFor},
			&Sweep{Points: []Point{{Repeat: 1}, {Repeat: 2}}, Dir: t.TempDir(), RetryFor: c.retryFor}} {
			runs := 0
			r, err := try[Record](t, p, bench.Config{}, func(context.Context, bench.Config) (*result.Result, error) {
				r := runAt(1234)
				if runs++; runs <= c.times {
					c.spoil(r)
				}
				return r, nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if got, _ := r.Outcome(); got != c.outcome || runs != c.runs {
				t.Errorf("%s, %T: %s after %d runs", name, p, got, runs)
			}
			if text := shows(t, r); name == "no budget" && (!strings.Contains(text, "2.00 ms*") ||
				strings.Contains(text, "1,234*") || !strings.Contains(text, "not affected: throughput")) {
				t.Errorf("a late generator must mark the latencies and nothing else:\n%s", text)
			}
		}
	}
}

// TestRepeat checks that a round that crashes fails the experiment without losing the other rounds, and that other
// commands can read the record as runs.
func TestRepeat(t *testing.T) {
	var c bench.Config
	c.Load.Seed = 1
	r, err := try[*RepeatRecord](t, &Repeat{Rounds: 4}, c, func(_ context.Context, c bench.Config) (*result.Result, error) {
		if c.Load.Seed == 2 {
			return nil, errors.New("node 3 exited")
		}
		return runAt(100 * float64(c.Load.Seed)), nil
	})
	if err != nil || r.Summary.Outcome != Failed {
		t.Fatalf("%+v, %v", r, err)
	}
	shows(t, r, "300 (100 to 400)", "75% confidence", "round 2 failed: node 3 exited")
	var record, lines bytes.Buffer
	if err := errors.Join(render.WriteJSON(&record, r), r.GoBench(&lines)); err != nil {
		t.Fatal(err)
	}
	if runs, err := result.DecodeAll(&record); err != nil || len(runs) != 3 {
		t.Errorf("%d runs, %v", len(runs), err)
	}
	if text := lines.String(); strings.Count(text, "\nBenchmark") != 3 || !strings.Contains(text, "# median ops/s 300 (") {
		t.Errorf("Go benchmark lines:\n%s", text)
	}
}

// TestWholeRounds resumes a sweep whose first round has a disturbed run and whose second round has a failed one.
// Measuring either run again on its own would pair it with a baseline from another time.
func TestWholeRounds(t *testing.T) {
	axis, _ := ParseAxis("window=1,2")
	points, _ := Combine([]Axis{axis}, 2)
	p, runs := &Sweep{Points: points, Dir: t.TempDir(), WholeRounds: true}, 0
	run := func(context.Context, bench.Config) (*result.Result, error) {
		r := runAt(100)
		if runs++; runs == 1 {
			r.Validity.Add(reason.MachineBusy.New("the machine was busy"))
		} else if runs == 3 {
			return nil, errors.New("node 3 exited")
		}
		return r, nil
	}
	if _, err := try[*SweepRecord](t, p, bench.Config{}, run); err != nil {
		t.Fatal(err)
	}
	r, err := try[*SweepRecord](t, p, bench.Config{}, run)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range r.Rows {
		if row.Recorded != (row.Repeat == 1) {
			t.Errorf("%v, round %d: reused is %t", row.Settings, row.Repeat, row.Recorded)
		}
	}
}

// TestUnfinishedTime checks that an outage that outlasts its run is shown as such. A ratio of the remaining rounds
// would hide the worst one.
func TestUnfinishedTime(t *testing.T) {
	var rows []SweepRow
	for i, outage := range []float64{1e6, 1e6, 1e6, 2e6, 2e6, noAnswer} {
		rows = append(rows, SweepRow{Settings: []Setting{{"nodes", []string{"3", "5"}[i/3]}}, Repeat: i%3 + 1,
			Validity: result.OK, Ops: 100, More: map[string]float64{FigureUnavailable: outage}})
	}
	s := summarize(rows)[1]
	if cell := s.Cell(FigureUnavailable); cell != "2.00 ms (2.00 ms to not within the run)" {
		t.Errorf("the outage is %q", cell)
	}
	if s.RatioCell(FigureUnavailable) != "-" || s.RatioCell(FigureOps) == "-" {
		t.Errorf("the ratios are %v", s.Ratios)
	}
}

// TestLinkFigures checks that a sweep shows the busiest link, and invents no figure that a run did not measure.
func TestLinkFigures(t *testing.T) {
	run := &result.Result{Validity: valid().Validity, Link: &result.Link{Utilization: 0.875, Amplification: 1.02},
		Nodes: []result.Node{{Elections: 1}, {Elections: 2}}}
	r := &SweepRecord{Rows: []SweepRow{{Settings: []Setting{{"system", "paxbench"}}},
		{Settings: []Setting{{"system", "etcd"}}}}}
	r.Rows[0].set(run)
	run.Config.System, run.Link.Utilization = "etcd", 0
	r.Rows[1].set(run)
	for i, want := range []string{"87.5% 1.02 3", "- 1.02 -"} {
		if row := r.Page().Parts[1].Table.Rows[i]; strings.Join(row[1:], " ") != want {
			t.Errorf("row %d is %q, want the figures %s", i, row, want)
		}
	}
}

// TestLeastDisturbedStays checks that a sweep reports and saves the least disturbed attempt, whatever its throughput,
// and that this never hides a failure.
func TestLeastDisturbedStays(t *testing.T) {
	attempt := func(ops float64, why reason.Code, others float64) *result.Result {
		r := runAt(ops)
		r.Validity.Add(why.New("disturbed"))
		r.Figures = map[string][]float64{"others_share": {others}}
		return r
	}
	busy := func(ops, others float64) *result.Result { return attempt(ops, reason.MachineBusy, others) }
	failed := busy(2, 0.9)
	failed.Throughput.Failed = 1
	for name, c := range map[string]struct {
		attempts []*result.Result
		want     float64
	}{
		"first":         {[]*result.Result{busy(1, 0.2), busy(2, 0.6), busy(3, 0.4)}, 1},
		"second":        {[]*result.Result{busy(1, 0.6), busy(2, 0.2), busy(3, 0.4)}, 2},
		"undisturbed":   {[]*result.Result{busy(3, 0.2), busy(2, 0.6), runAt(1)}, 1},
		"fewer figures": {[]*result.Result{attempt(1, reason.GeneratorLate, 0.3), busy(2, 0.2), busy(3, 0.2)}, 1},
		"failure":       {[]*result.Result{busy(1, 0.2), failed}, 2},
	} {
		p := &Sweep{Points: []Point{{Repeat: 1}}, Dir: t.TempDir(), RetryFor: time.Hour}
		runs := 0
		r, err := try[*SweepRecord](t, p, bench.Config{}, func(context.Context, bench.Config) (*result.Result, error) {
			runs++
			return c.attempts[runs-1], nil
		})
		if err != nil {
			t.Fatal(err)
		}
		saved := stored(filepath.Join(p.Dir, r.Rows[0].File)).Throughput.OpsPerSec
		if r.Rows[0].Ops != c.want || saved != c.want {
			t.Errorf("%s: reported %g ops/s and saved %g, want %g", name, r.Rows[0].Ops, saved, c.want)
		}
	}
}
