package commands

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/render"
)

// TestReportScenarios checks that report reads the record of each kind of experiment and prints it in every format. It
// catches a kind that report does not know, a field that is not saved in the JSON, and malformed HTML.
func TestReportScenarios(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	text, err := os.ReadFile("../result/testdata/faulty.json")
	if err != nil {
		t.Fatal(err)
	}
	run, err := result.Decode(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	call := func(args ...string) (code int, stdout, stderr string) {
		var out, errs strings.Builder
		code = execute(&app{App: &cli.App{Out: &out, Err: &errs}}, args)
		return code, out.String(), errs.String()
	}
	ratio := 1.2
	latency := result.Latency{P50: 1e6, P90: 2e6, P99: 3e6, P999: 4e6, Max: 5e6, Count: 100}
	for kind, c := range map[string]struct {
		report experiment.Record
		want   string
		run    bool
	}{
		compare.Kind: {&compare.Report{Kind: compare.Kind, Verdict: compare.Regression, Reasons: []string{"<worse>"},
			Metrics: []compare.Metric{
				{Name: "p99", Stage: compare.Load, Gate: true, A: compare.Summary{Center: 1e6},
					B: compare.Summary{Center: 1.2e6}, Ratio: &ratio, Verdict: compare.Worse}}}, "1.20 ms", false},
		experiment.KindSearch: {&experiment.SearchRecord{Head: experiment.Head{Kind: experiment.KindSearch},
			Verdict: experiment.Found, SLOs: []string{"p99<5ms"}, Best: 1000, Missed: 2000,
			Curve: []*experiment.SearchPoint{
				{Rate: 1000, Runs: []experiment.Measured{{Met: true, Valid: true, OpsPerSec: 1000, Response: latency,
					Service: latency}}},
				{Rate: 2000, Runs: []experiment.Measured{{Valid: true, OpsPerSec: 2000, Response: latency,
					Service: latency}}}}}, "1,000 operations/s meet", false},
		experiment.KindSweep: {&experiment.SweepRecord{Head: experiment.Head{Kind: experiment.KindSweep}, Dir: "x",
			Rows: []experiment.SweepRow{{Settings: []experiment.Setting{{Name: "window", Value: "8"}}, Ops: 1000,
				Validity: result.Valid, Response: latency}}}, "window", false},
		experiment.KindFailover: {&experiment.FailoverRecord{Head: experiment.Head{Kind: experiment.KindFailover},
			Fault: "kill:leader", Losses: 20, Asked: 20, Run: run, Distributions: []experiment.Distribution{
				{Name: "cut", Count: 20, Min: 1e6, P50: 2e6, P90: 3e6, Max: result.Never}}},
			"20 of 20 x kill:leader", true},
		experiment.KindMetastability: {&experiment.MetastabilityRecord{Head: experiment.Head{Kind: experiment.KindMetastability},
			Verdict: experiment.Recovered, Recovered: 3e9,
			Bound: 5e6, Run: run, Phases: []experiment.Phase{{Name: "overload"}}}, "recovered: 3s", true},
	} {
		file := filepath.Join(dir, kind+".json")
		f, err := os.Create(file)
		if err := errors.Join(err, render.WriteJSON(f, c.report), f.Close()); err != nil {
			t.Fatal(err)
		}
		first := ""
		for _, format := range []string{"text", "markdown", "html", "json"} {
			code, out, errs := call("report", file, "--format", format)
			if code != cli.ExitOK || format != "json" && !strings.Contains(out, c.want) {
				t.Errorf("%s as %s: exit %d, no %q in %s%s", kind, format, code, c.want, out, errs)
			}
			switch format {
			case "text":
				first = out
			case "html":
				d := xml.NewDecoder(strings.NewReader(strings.Replace(out, "<!doctype html>", "", 1)))
				d.Entity = xml.HTMLEntity
				for err = error(nil); err == nil; {
					_, err = d.Token()
				}
				if !errors.Is(err, io.EOF) {
					t.Errorf("%s: %v", kind, err)
				}
				if charts := strings.Contains(out, `<svg class="chart"`); !charts {
					t.Errorf("%s: charts %v", kind, charts)
				}
			case "json":
				if err := os.WriteFile(file, []byte(out), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, again, _ := call("report", file); again != first {
			t.Errorf("%s read back is another report:\n%s\n%s", kind, first, again)
		}
		code, out, errs := call("report", file, "--format", "go")
		if c.run && (code != cli.ExitOK || !strings.Contains(out, "Benchmark")) ||
			!c.run && (code != cli.ExitUsage || !strings.Contains(errs, "no single run")) {
			t.Errorf("%s as go: exit %d, %s%s", kind, code, out, errs)
		}
	}
	unknown := filepath.Join(dir, "unknown.json")
	if err := os.WriteFile(unknown, []byte(`{"kind":"horoscope"}`), 0o644); err != nil {
		t.Fatal(err)
	}
	if code, _, errs := call("report", unknown); code != cli.ExitRuntime || !strings.Contains(errs, `"horoscope"`) {
		t.Errorf("exit %d, %s", code, errs)
	}
}
