package commands

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/spf13/cobra"
)

// TestAllowDisturbed checks that --allow-disturbed lets a run pass, with a warning, if it is invalid only because the
// machine disturbed it. A run that has any other problem must still fail, and JUnit must agree with the exit code.
func TestAllowDisturbed(t *testing.T) {
	const late, behind = "generator late: by 3ms", "the rate was not sustained: 2 s behind"
	for _, c := range []struct {
		reasons    []string
		allow, met bool
		want       string
	}{
		{[]string{late}, false, true, result.Invalid},
		{[]string{late}, true, true, result.OK},
		{[]string{late}, true, false, result.Missed},
		{[]string{late, behind}, true, true, result.Invalid},
		{[]string{"too few samples: 3"}, true, true, result.Invalid},
	} {
		run := &result.Result{Validity: result.Validity{Verdict: result.Invalid, Reasons: c.reasons},
			SLOs: []result.SLO{{Text: "p99<1s", Met: c.met}}}
		repeat, err := (&experiment.Repeat{Rounds: 2}).Run(t.Context(), &experiment.Lab{Log: t.Logf,
			Bench: func(context.Context, bench.Config) (*result.Result, error) { return new(*run), nil }})
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range repeat.(*experiment.RepeatRecord).Runs {
			r.SLOs = run.SLOs
		}
		sweep := &experiment.SweepRecord{Rows: []experiment.SweepRow{
			{Validity: result.Invalid, Reasons: c.reasons, SLOsMet: &c.met}}}
		sweep.Summaries = sweep.Summarize()
		for _, r := range []reportable{run, &compare.Replay{Recorded: run, Again: run},
			&experiment.FailoverRecord{Run: run}, repeat, sweep} {
			var xml, errs strings.Builder
			a := &app{App: &cli.App{Out: &xml, Err: &errs}}
			got := a.conclude(r, &outputConfig{allowDisturbed: c.allow, format: "junit"}, false)
			warned := strings.Contains(errs.String(), "affected: latencies; not affected: throughput")
			if !reflect.DeepEqual(got, verdictCode(c.want, false)) || warned != (c.want != result.Invalid) ||
				strings.Contains(xml.String(), "<error") != (c.want == result.Invalid) ||
				strings.Contains(xml.String(), "<failure") != (c.want == result.Missed) {
				t.Errorf("%+v, %T: %#v\n%s%s", c, r, got, &errs, &xml)
			}
		}
		if run.Validity.Verdict != result.Invalid {
			t.Error("the record was changed")
		}
	}
}

// TestSides checks that the flags for one side of a comparison reach its child process intact.
func TestSides(t *testing.T) {
	t.Parallel()
	got, err := cli.Words(`--a 'b c'  --d="e f" '' g`)
	if want := []string{"--a", "b c", "--d=e f", "", "g"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v", got, err)
	}
	c := &compareConfig{experimentConfig: newExperiment(new(cobra.Command), "")}
	c.Load.Duration = compareDuration
	c.fs, _, err = parseSettings([]string{"--nodes", "5", "--slo", "p99<5ms", "--fault", "kill:leader@1s+1s",
		"--seed", "7"}, false)
	if err != nil {
		t.Fatal(err)
	}
	c.flags[1], c.names[1] = "--window 8 --clients 2 --nodes 3", "head"
	c.given[1] = strings.Fields(c.flags[1])
	s, err := c.side(1)
	if err != nil || s.Label != "head --window 8 --clients 2 --nodes 3" {
		t.Fatalf("%q, %v", s.Label, err)
	}
	for _, want := range []string{"--nodes=3", "--window=8", "--clients=2", "--duration=4s", "--slo=p99<5ms",
		"--fault=kill:leader@1s+1s"} {
		if !slices.Contains(s.Args, want) {
			t.Errorf("no %s in %q", want, s.Args)
		}
	}
	for _, want := range []string{"--nodes=3", "--window=8", "--clients=1", "--inflight=1"} {
		if !slices.Contains(s.Lockstep, want) {
			t.Errorf("no %s in lockstep %q", want, s.Lockstep)
		}
	}
	if s.Sliced != nil {
		t.Errorf("a fault would be left out in slices: %q", s.Sliced)
	}
	if all := strings.Join(s.Lockstep, " "); strings.Contains(all, "fault") || strings.Contains(all, "seed") ||
		strings.Contains(all, "duration") {
		t.Errorf("lockstep %s", all)
	}
}

// TestSweepNamesWhatIsMeasured checks that a sweep labels each row with the value that was measured, and rejects two
// spellings of the same value.
func TestSweepNamesWhatIsMeasured(t *testing.T) {
	t.Parallel()
	known, _, err := parseSettings(nil, false)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"window=010,0x10,1_0_0": "10 16 100", "batch-delay=010ms,1.05ms,0s": "10ms 1.05ms 0s",
		"batch-bytes=016KiB,100KiB":                    "16KiB 100KiB",
		"value-size=uniform:01..010;list:08,16;1.5KiB": "uniform:1..10 list:8,16 1.5KiB", "reads=0.05,00.5": "0.05 0.5",
		"rate=1e3,0100":               "1e3 100",
		"fsync=always,interval=010ms": "always interval=010ms", "fault=;kill:leader@1s+1s": " kill:leader@1s+1s",
		"window=8,08": "same value", "batch-bytes=64KiB,65536": "same value",
	} {
		axis, err := experiment.ParseAxis(text)
		if err != nil {
			t.Fatal(err)
		}
		if err := normalizeAxis(known, &axis); err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", text, err)
			}
		} else if got := strings.Join(axis.Values, " "); got != want {
			t.Errorf("%s: rows are named %q, want %q", text, got, want)
		}
	}
}

// TestReplayRefuses checks that replay rejects a record that it cannot repeat and reports unknown settings, instead of
// silently running something different.
func TestReplayRefuses(t *testing.T) {
	for _, args := range [][]string{{"replay"}, {"replay", "none.json"}, {"replay", "a", "b"}} {
		var errs strings.Builder
		if code := execute(&app{App: &cli.App{Err: &errs}}, args); code != cli.ExitUsage || errs.Len() == 0 {
			t.Errorf("%q: exit %d, %s", args, code, &errs)
		}
	}
	r := &result.Result{Seed: 3}
	r.Config.Cluster = bench.Remote
	if _, _, err := replayArgs(r, runSettings()); err == nil || !strings.Contains(err.Error(), "paxbench load") {
		t.Errorf("a remote cluster: %v", err)
	}
	r.Config.Cluster = bench.Process
	r.Config.Extra = map[string]string{"segment_bytes": "1048576", "warp_factor": "9"}
	args, left, err := replayArgs(r, runSettings())
	if err != nil || !strings.Contains(strings.Join(args, " "), "--segment-bytes=1MiB") || len(left) != 1 ||
		left[0] != "warp_factor=9" {
		t.Errorf("%q, %q, %v", args, left, err)
	}
}

// TestEveryCommandHasTheFormats checks that each command that measures accepts every common format, and that every kind
// of report can be written in each. A format that failed only after the measurement would lose its report.
func TestEveryCommandHasTheFormats(t *testing.T) {
	t.Parallel()
	for _, cmd := range (&app{App: &cli.App{}}).commands() {
		if _, measures := measuring[cmd.Name()]; measures ||
			slices.Contains([]string{"replay", "report", "probe", "verify", "trend"}, cmd.Name()) {
			for _, format := range formats {
				if err := cmd.Flags().Set("format", format); err != nil {
					t.Errorf("%s: %v", cmd.Name(), err)
				}
			}
		}
	}
	old, err := readAny("../../bench/result/testdata/old.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range []interface{ Page() *render.Page }{old.run, compare.Replayed(old.run, old.run, nil),
		&experiment.SweepRecord{}, &compare.Report{}} {
		for format, want := range map[string]string{"html": "</html>", "junit": "<testsuite ", "json": "{"} {
			var out strings.Builder
			if err := writePage(&out, r, format, true); err != nil || !strings.Contains(out.String(), want) {
				t.Errorf("%T as %s: %v: %.200s", r, format, err, &out)
			}
		}
	}
}
