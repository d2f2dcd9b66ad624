package report

import (
	"bytes"
	"encoding/xml"
	"io"
	"strings"
	"testing"

	comparison "github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/result"
)

// inOrder fails the test unless text contains the parts in the given order.
func inOrder(t *testing.T, name, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		var found bool
		if _, text, found = strings.Cut(text, part); !found {
			t.Errorf("%s: %q is missing or too early", name, part)
			return
		}
	}
}

// TestPagesAnswerFirst checks that each page shows its verdict, then its figures, and its notes last.
func TestPagesAnswerFirst(t *testing.T) {
	t.Parallel()
	all := samplePages(t)
	noted := closed()
	noted.Validity.Notes = []string{"a remark"}
	all["run"] = pageOf(Run{"run", noted})
	all["runs"] = pages()["two"]
	for name, parts := range map[string][]string{
		"run":  {"<b>safety</b>", `class="big"`, "<svg", "<table", "a remark"},
		"runs": {"MISSED", "<table", "<svg", "<b>validity</b>: valid"},
		"compare": {"B is worse</h1>", "REGRESSION", "<b>machine</b>", "<table", "B against A: timings", `class="limit"`, `class="error ink"`,
			"<table", "a note about the machine"},
		"failover": {"<b>safety</b>", "median outage", "115 <span", "Distribution of outages", "One outage: throughput",
			"outage of 110 ms", "kill leader, 20 times", "<table"},
		"sweep": {"invalid: nodes=9 fsync=never", "Throughput by nodes", `class="error"`, "fsync=never</button>",
			"p99 response time by nodes", `class="error"`, "<table", "did not catch up"},
		"sweep as bars": {"Throughput", "clients=yes", `class="error ink"`, "<table"},
		"trend":         {"at c0de015", "at c0de028", "c0de015 -1", "c0de028 +1", `class="noise"`, "<table"},
	} {
		inOrder(t, name, all[name], parts...)
		if strings.Contains(strings.Split(all[name], "<script>")[0], "NaN") {
			t.Errorf("%s: a figure is NaN", name)
		}
	}
	if n := strings.Count(all["failover"], "<b>safety</b>"); n != 1 {
		t.Errorf("the failover page shows the safety verdict %d times", n)
	}
}

// TestComparisonJUnit checks that CI sees a failure or an error exactly when compare's exit code is not 0.
func TestComparisonJUnit(t *testing.T) {
	t.Parallel()
	interrupted := sampleComparison(1)
	interrupted.Partial = true
	for name, c := range map[string]struct {
		report           *comparison.Report
		failures, errors int
	}{
		"same":         {sampleComparison(1), 0, 0},
		"better":       {sampleComparison(1.2), 0, 0},
		"slower":       {sampleComparison(0.9), 3, 0}, // the verdict, throughput and cpu; p50 is not a gate
		"crashed":      {&comparison.Report{Verdict: comparison.Regression}, 1, 0},
		"violated":     {&comparison.Report{Verdict: comparison.Violated}, 1, 0},
		"missed":       {&comparison.Report{Verdict: result.Missed, RunsB: 6, Objectives: make([]comparison.Objective, 1)}, 2, 0},
		"inconclusive": {&comparison.Report{Verdict: comparison.Inconclusive}, 0, 1},
		"interrupted":  {interrupted, 0, 1},
	} {
		var b bytes.Buffer
		var got junitSuites
		if err := JUnit(&b, []Experiment{{name, c.report}}, nil); err != nil {
			t.Fatal(err)
		}
		if err := xml.Unmarshal(b.Bytes(), &got); err != nil || got.Failures != c.failures || got.Errors != c.errors ||
			got.Suites[0].Cases[0].Name != "verdict" {
			t.Errorf("%s: want %d failures and %d errors (error: %v):\n%s", name, c.failures, c.errors, err, &b)
		}
	}
}

// TestTrendsStayText is like TestRunsStayText for a trend, and for a comparison as JUnit.
func TestTrendsStayText(t *testing.T) {
	t.Parallel()
	trend := sampleTrend()
	for i := range trend.Commits {
		trend.Commits[i] = markupText
	}
	trend.Series[0].Name, trend.Failures, trend.Notes = markupText, []string{markupText}, []string{markupText}
	checkPage(t, "trend", trend)
	checkWriter(t, "trend", "html", func(w io.Writer) error { return TrendHTML(w, trend) })
	checkWriter(t, "JUnit", "html", func(w io.Writer) error {
		return JUnit(w, []Experiment{{markupText, filled[comparison.Report]()}}, nil)
	})
}
