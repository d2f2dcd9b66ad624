package experiment

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// TestCombine checks that every combination is generated and gets a distinct, safe file name.
func TestCombine(t *testing.T) {
	nodes, err := ParseAxis("nodes=1,3,5")
	if err != nil {
		t.Fatal(err)
	}
	sizes, err := ParseAxis("--value-size=list:16,64; 128")
	if err != nil || len(sizes.Values) != 2 || sizes.Values[0] != "list:16,64" || sizes.Name != "value-size" {
		t.Fatal(sizes, err)
	}
	points, err := Combine([]Axis{nodes, sizes}, 2)
	if err != nil || len(points) != 12 {
		t.Fatal(len(points), err)
	}
	files := map[string]bool{}
	for i := range points {
		files[points[i].File()] = true
	}
	if len(files) != 12 || points[0].String() != "nodes=1 value-size=list:16,64" ||
		points[3].String() != "nodes=1 value-size=128 repeat 2" {
		t.Errorf("%v", files)
	}
	for name := range files {
		if strings.ContainsAny(name, ":,/ ;") {
			t.Errorf("file name %q", name)
		}
	}
	a, b := points[0], points[0]
	a.All, b.All = []string{"window=8"}, []string{"window=16"}
	if a.File() == b.File() {
		t.Error("settings that are not varied make no difference to the file")
	}
	for _, wrong := range []string{"nodes", "=3", "nodes=", "nodes=3,3"} {
		if _, err := ParseAxis(wrong); err == nil {
			t.Errorf("%q was accepted", wrong)
		}
	}
	if _, err := Combine([]Axis{nodes, nodes}, 1); err == nil {
		t.Error("a duplicate axis was accepted")
	}
	if _, err := Combine([]Axis{nodes, sizes}, pointsMax); err == nil {
		t.Error("an oversized sweep was accepted")
	}
}

// TestResume checks that an interrupted sweep resumes without skipping or repeating points, and that one failed point
// does not stop the others.
func TestResume(t *testing.T) {
	axis, _ := ParseAxis("window=1,2,3,4")
	points, _ := Combine([]Axis{axis}, 1)
	for i := range points {
		points[i].Config.Engine.Window = i + 1
	}
	p := &Sweep{Points: points, Dir: filepath.Join(t.TempDir(), "new")}
	var ran []int
	stop := make(chan struct{})
	run := func(_ context.Context, c bench.Config) (*result.Result, error) {
		ran = append(ran, c.Engine.Window)
		r := valid()
		r.Throughput.OpsPerSec, r.Latency.Response = float64(100*c.Engine.Window),
			result.Latency{P50: 1, P90: 1, P99: 1, P999: 1, Max: 1, Count: 10}
		switch {
		case c.Engine.Window == 2 && len(ran) < 4:
			return nil, errors.New("no ports left")
		case c.Engine.Window == 3 && len(ran) < 4:
			close(stop)
			r.Partial = true
		case c.Engine.Window == 4:
			r.Validity.Add(reason.Other.New("for a test"))
		}
		return r, nil
	}
	r, err := try[*SweepRecord](t, p, bench.Config{Stop: stop}, run)
	if err != nil || !r.Partial || len(r.Rows) != 3 || r.Rows[1].Error != "no ports left" {
		t.Fatalf("%+v, %v", r, err)
	}
	ran = append(ran, 0)
	if r, err = try[*SweepRecord](t, p, bench.Config{}, run); err != nil || r.Partial || len(r.Rows) != 4 {
		t.Fatalf("%+v, %v", r, err)
	}
	if want := []int{1, 2, 3, 0, 2, 3, 4}; !slices.Equal(ran, want) || !r.Rows[0].Recorded || r.Rows[2].Recorded {
		t.Errorf("ran %v", ran)
	}
	shows(t, r, "window", "400", "invalid: for a test")
	// A truncated file is treated as missing, and --again measures every point.
	if err := os.WriteFile(filepath.Join(p.Dir, points[0].File()), []byte("{"), 0o644); err != nil {
		t.Fatal(err)
	}
	ran = nil
	if _, err = try[*SweepRecord](t, p, bench.Config{}, run); err != nil || !slices.Equal(ran, []int{1}) {
		t.Errorf("ran %v, %v", ran, err)
	}
	p.Again, ran = true, []int{9, 9, 9}
	if _, err = try[*SweepRecord](t, p, bench.Config{}, run); err != nil || len(ran) != 7 {
		t.Errorf("ran %v, %v", ran, err)
	}
}

// TestSweepOutcome checks that the most severe row determines the sweep's verdict.
func TestSweepOutcome(t *testing.T) {
	missed := false
	rows := []SweepRow{{}, {SLOsMet: &missed}, {Validity: result.Invalid}, {Error: "no disk"},
		{Safety: result.Violated}}
	for i, want := range []string{result.OK, result.Missed, result.Invalid, Failed, result.Violated} {
		reversed := slices.Clone(rows[:i+1])
		slices.Reverse(reversed)
		for _, r := range [][]SweepRow{rows[:i+1], reversed} {
			if got, _ := (&SweepRecord{Rows: r}).Outcome(); got != want {
				t.Errorf("%d rows: %s, want %s", i+1, got, want)
			}
		}
	}
}

// TestResumeReplaces checks which records a resumed sweep measures again. Keeping a disturbed run would fail the sweep
// forever, and keeping another build's run would show its figures as this build's.
func TestResumeReplaces(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*result.Result)
		again  bool
	}{
		"valid":      {func(*result.Result) {}, false},
		"overloaded": {func(r *result.Result) { r.Validity.Add(reason.RateNotSustained.New("behind")) }, false},
		"busy":       {func(r *result.Result) { r.Validity.Add(reason.MachineBusy.New("busy")) }, true},
		"late":       {func(r *result.Result) { r.Validity.Add(reason.GeneratorLate.New("generator late")) }, true},
		"behind after a pause": {func(r *result.Result) {
			r.Validity.Add(reason.RateNotSustained.New("behind"), reason.MachinePaused.New("paused"))
		}, true},
		"other build":   {func(r *result.Result) { r.Env.Build = "other" }, true},
		"other commit":  {func(r *result.Result) { r.Env.Commit = "other" }, true},
		"unknown build": {func(r *result.Result) { r.Env.Build = "" }, true},
		"other seed":    {func(r *result.Result) { r.Seed++ }, true},
	} {
		p := &Sweep{Points: []Point{{Repeat: 1}}, Dir: t.TempDir(), SameSeed: true}
		p.Points[0].Config.Load.Seed = valid().Seed
		run := func(context.Context, bench.Config) (*result.Result, error) {
			r := valid()
			r.Env = env.Collect(p.Dir)
			return r, nil
		}
		if _, err := try[*SweepRecord](t, p, bench.Config{}, run); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(p.Dir, p.Points[0].File())
		old := recorded(file)
		c.change(old)
		var text strings.Builder
		if err := errors.Join(old.Encode(&text), os.WriteFile(file, []byte(text.String()), 0o644)); err != nil {
			t.Fatal(err)
		}
		if r, err := try[*SweepRecord](t, p, bench.Config{}, run); err != nil || r.Rows[0].Recorded == c.again {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

// TestResumeAfterRebuild checks that a sweep measures again once a node program has been rebuilt, also if that happened
// during the run. Otherwise it would show the old program's figures as the new one's.
func TestResumeAfterRebuild(t *testing.T) {
	program := filepath.Join(t.TempDir(), "node")
	for _, c := range []bench.Config{{NodeBinary: program}, {ServeBinary: program}, {Binary: program}} {
		p := &Sweep{Points: []Point{{Repeat: 1, Config: c}}, Dir: t.TempDir()}
		for i, step := range []struct {
			before, during string
			reused         bool
		}{{"a", "a", false}, {"a", "a", true}, {"b", "c", false}, {"c", "c", false}, {"c", "c", true}} {
			err := os.WriteFile(program, []byte(step.before), 0o755)
			r, runErr := try[*SweepRecord](t, p, bench.Config{}, func(context.Context, bench.Config) (*result.Result, error) {
				return valid(), os.WriteFile(program, []byte(step.during), 0o755)
			})
			if err := errors.Join(err, runErr); err != nil || r.Rows[0].Recorded != step.reused {
				t.Errorf("step %d: reused %t, %v", i, r.Rows[0].Recorded, err)
			}
		}
	}
}

// TestSweepKeepsOldRecords checks that neither another build nor an interrupted run destroys a record.
func TestSweepKeepsOldRecords(t *testing.T) {
	p := &Sweep{Points: []Point{{Repeat: 1}}, Dir: t.TempDir()}
	sweep := func(change func(*result.Result)) {
		t.Helper()
		_, err := try[*SweepRecord](t, p, bench.Config{}, func(context.Context, bench.Config) (*result.Result, error) {
			r := valid()
			change(r)
			return r, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	sweep(func(r *result.Result) { r.Env.Build, r.Safety.Verdict = "other", result.Violated })
	sweep(func(r *result.Result) { r.Env.Build = "second" })
	sweep(func(r *result.Result) { r.Partial = true })
	sweep(func(*result.Result) {})
	file := filepath.Join(p.Dir, p.Points[0].File())
	if r := recorded(file + ".old1"); r == nil || !r.Violates() {
		t.Error("the other build's safety violation is lost")
	}
	if r := recorded(file + ".old2"); r == nil || r.Env.Build != "second" {
		t.Error("an interrupted run destroyed a complete record")
	}
	if files, err := os.ReadDir(p.Dir); err != nil || len(files) != 3 || recorded(file) == nil {
		t.Errorf("want the new record and two old ones, got %v, %v", files, err)
	}
}
