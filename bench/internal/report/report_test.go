package report

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// TestGolden catches unintended changes to the formats that other programs read.
func TestGolden(t *testing.T) {
	for name, r := range map[string]*result.Result{"closed": closed(), "faulty": faulty()} {
		var hgrm, hlog bytes.Buffer
		if err := errors.Join(Hgrm(&hgrm, r, "response"), Hlog(&hlog, r)); err != nil {
			t.Fatal(err)
		}
		golden(t, name+".hgrm", hgrm.Bytes())
		// The compressed bytes depend on the library's version, so mask them. TestHlogReadBack checks their content.
		golden(t, name+".hlog", regexp.MustCompile(`HIST\S+`).ReplaceAll(hlog.Bytes(), []byte("HIST...")))
	}
	var junit bytes.Buffer
	if err := JUnit(&junit, nil, []Run{{"closed", closed()}, {"slow", slow()}, {"faulty", faulty()},
		{"violated", violated()}}); err != nil {
		t.Fatal(err)
	}
	golden(t, "all.junit.xml", junit.Bytes())
	var markdown bytes.Buffer
	if err := Markdown(&markdown, []Run{{"closed", closed()}, {"slow", slow()}, {"faulty", faulty()},
		{"violated", violated()}}); err != nil {
		t.Fatal(err)
	}
	golden(t, "all.md", markdown.Bytes())
	golden(t, "breakdown.svg", []byte(breakdown([]Run{{"closed", closed()}, {"faulty", faulty()}}).file()))
	golden(t, "latency.svg", []byte(latencies([]Run{{"faulty", faulty()}}).file()))
}

// TestHlogReadBack parses the log with the HdrHistogram library, and checks that no sample is lost or has the wrong
// timestamp.
func TestHlogReadBack(t *testing.T) {
	for name, r := range map[string]*result.Result{"closed": closed(), "faulty": faulty()} {
		var b bytes.Buffer
		if err := Hlog(&b, r); err != nil {
			t.Fatal(err)
		}
		log := hdrhistogram.NewHistogramLogReader(&b)
		merged, tags, k := load.NewHistogram(), map[string]bool{}, 0
		for {
			h, err := log.NextIntervalHistogram()
			if err != nil && !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			if h == nil {
				break
			}
			if tag := h.Tag(); tag != "" {
				want, err := r.Distribution(tag)
				if err != nil || want == nil || !h.Equals(want) {
					t.Errorf("%s: %s is not what was recorded (%v)", name, tag, err)
				}
				tags[tag] = true
				continue
			}
			want := r.Histograms.Stretches[k]
			if start := r.Started.UnixMilli() + want.Start/1e6; h.StartTimeMs() != start ||
				h.EndTimeMs() != start+want.Length/1e6 {
				t.Errorf("%s: stretch %d is at %d to %d, want %d", name, k, h.StartTimeMs(), h.EndTimeMs(), start)
			}
			if dropped := merged.Merge(h); dropped != 0 {
				t.Errorf("%s: %d samples dropped", name, dropped)
			}
			k++
		}
		var acked int64
		for _, i := range r.Intervals {
			acked += int64(i.Ops)
		}
		if k != len(r.Histograms.Stretches) || merged.TotalCount() != acked {
			t.Errorf("%s: %d stretches with %d samples, want %d with %d", name, k, merged.TotalCount(),
				len(r.Histograms.Stretches), acked)
		}
		if want, _ := r.Distribution("response"); name == "closed" && !merged.Equals(want) {
			t.Error("the stretches of a run without warm-up and drain do not merge to its response times")
		}
		if want := map[string]int{"closed": 2, "faulty": 3}[name]; len(tags) != want {
			t.Errorf("%s: series %v", name, tags)
		}
	}
}

// TestNoHistogram checks that an old record or a violated run yields a NoHistogramError instead of an empty
// distribution.
func TestNoHistogram(t *testing.T) {
	old := closed()
	old.Histograms = nil
	for name, r := range map[string]*result.Result{"old": old, "violated": violated()} {
		var none *NoHistogramError
		if err := Hgrm(io.Discard, r, "response"); !errors.As(err, &none) {
			t.Errorf("%s: hgrm: %v", name, err)
		}
		if err := Hlog(io.Discard, r); !errors.As(err, &none) {
			t.Errorf("%s: hlog: %v", name, err)
		}
	}
	if err := Hgrm(io.Discard, closed(), "p99"); err == nil {
		t.Error("Hgrm accepted an unknown series")
	}
	if c := percentiles([]Run{{"old", old}}); c == nil || len(c.lines[0].points) != 5 {
		t.Error("an old record has no curve of its five points")
	}
}

// TestJUnitCounts checks that the totals match the test cases. CI systems trust the totals, so a wrong one would hide a
// failure.
func TestJUnitCounts(t *testing.T) {
	var b bytes.Buffer
	if err := JUnit(&b, nil, []Run{{"a<b", closed()}, {"slow", slow()}, {"faulty", faulty()},
		{"violated", violated()}}); err != nil {
		t.Fatal(err)
	}
	var got junitSuites
	if err := xml.Unmarshal(b.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	skipped := 0
	for _, s := range got.Suites {
		skipped += s.Skipped
	}
	if got.Tests != 14 || got.Failures != 2 || got.Errors != 2 || skipped != 4 {
		t.Errorf("%d tests, %d failures, %d errors, %d skipped", got.Tests, got.Failures, got.Errors, skipped)
	}
	if got.Suites[0].Name != "a<b" || got.Suites[1].Cases[2].Failure == nil || got.Suites[3].Cases[0].Failure == nil {
		t.Error("a name was garbled, or the missed objective or the violation is not a failure")
	}
}

// TestJUnitIsGreenOnlyOnSuccess checks that a CI system shows no success for a command that did not exit with 0. An
// experiment can be interrupted between two valid runs, and a round that crashed leaves no run at all.
func TestJUnitIsGreenOnlyOnSuccess(t *testing.T) {
	cut := closed()
	cut.Partial = true
	repeat := func(outcome string, partial bool) experiment.Record {
		return &experiment.RepeatRecord{Partial: partial, Summary: experiment.Summary{Outcome: outcome},
			Runs: []*result.Result{closed()}}
	}
	for name, c := range map[string]struct {
		record experiment.Record
		run    *result.Result
		green  bool
	}{
		"complete run":         {run: closed(), green: true},
		"interrupted run":      {run: cut},
		"complete rounds":      {record: repeat(result.OK, false), green: true},
		"interrupted rounds":   {record: repeat(result.OK, true)},
		"crashed round":        {record: repeat(experiment.Failed, false)},
		"interrupted failover": {record: &experiment.FailoverRecord{Run: cut}},
		"no recovery": {record: &experiment.MetastabilityRecord{Verdict: experiment.NotRecovered,
			Run: closed()}},
		"rate found":    {record: sampleSearch(), green: true},
		"no rate found": {record: &experiment.SearchRecord{Verdict: experiment.None}},
	} {
		experiments, runs := []Experiment{{name, c.record}}, []Run{{name, c.run}}
		if c.run != nil {
			experiments = nil
		} else {
			runs = nil
		}
		var b bytes.Buffer
		var got junitSuites
		if err := errors.Join(JUnit(&b, experiments, runs), xml.Unmarshal(b.Bytes(), &got)); err != nil {
			t.Fatal(err)
		}
		if green := got.Tests > 0 && got.Failures+got.Errors == 0; green != c.green {
			t.Errorf("%s:\n%s", name, &b)
		}
	}
}

// TestAxes checks, for many ranges, that an axis covers its values and has a readable number of labels in ascending
// order.
func TestAxes(t *testing.T) {
	for _, u := range []unit{nanos, clock, perSecond, percentile, byteSize, count} {
		for _, log := range []bool{false, true} {
			if u == percentile && !log {
				continue
			}
			for _, high := range []float64{1, 3, 999, 1000, 1.7e4, 2.56e5, 1e6, 7.3e8, 4e9, 3.6e12} {
				for _, low := range []float64{1, high / 3, high / 1e4} {
					a := fit(u, log, low, high)
					what := fmt.Sprint(u, log, low, high)
					if !(a.min < a.max) || a.max < high*(1-1e-9) || log && a.min > max(low, 1)*(1+1e-9) &&
						u != percentile {
						t.Fatalf("%s: axis %v to %v", what, a.min, a.max)
					}
					labels, last := 0, math.Inf(-1)
					for _, k := range a.ticks(6) {
						if k.value <= last || a.at(k.value) < 0 || a.at(k.value) > 1 {
							t.Fatalf("%s: tick %v after %v", what, k.value, last)
						}
						last = k.value
						if k.label != "" {
							labels++
						}
						if strings.HasPrefix(k.label, "-") || strings.Contains(k.label, "NaN") {
							t.Errorf("%s: label %q", what, k.label)
						}
					}
					if labels < 2 && !(log && a.max/a.min < 5) || labels > 16 {
						t.Errorf("%s: %d labels from %v to %v", what, labels, a.min, a.max)
					}
				}
			}
		}
	}
}

// TestNotReadBack checks that every format mentions a replica that was not read back. Otherwise a report would say "ok"
// for a cluster that was only partly checked.
func TestNotReadBack(t *testing.T) {
	r := closed()
	r.Safety.Replicas, r.Safety.Unread = 2,
		[]result.Unread{{Node: 3, Addr: "10.0.0.3:7001", Reason: "connection refused"}}
	r.Throughput.LongestGap = int64(1234 * time.Millisecond)
	one, two := []Run{{"a", r}}, []Run{{"a", r}, {"b", closed()}}
	for name, write := range map[string]func(io.Writer) error{
		"text":     func(w io.Writer) error { return r.Page().Text(w, false) },
		"json":     r.Encode,
		"go":       r.GoBench,
		"markdown": func(w io.Writer) error { return Markdown(w, one) },
		"of two":   func(w io.Writer) error { return Markdown(w, two) },
		"html":     func(w io.Writer) error { return HTML(w, two) },
		"junit":    func(w io.Writer) error { return JUnit(w, nil, one) },
		"hgrm":     func(w io.Writer) error { return Hgrm(w, r, "response") },
		"hlog":     func(w io.Writer) error { return Hlog(w, r) },
	} {
		var b bytes.Buffer
		if err := write(&b); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		said := strings.ToLower(strings.ReplaceAll(b.String(), "_", " "))
		for _, want := range []string{"not read back", "10.0.0.3:7001", "connection refused"} {
			if !strings.Contains(said, want) {
				t.Errorf("%s: %q is missing", name, want)
			}
		}
		if !strings.HasPrefix(name, "h") && name != "junit" && !strings.Contains(said, "1.23 s") &&
			!strings.Contains(said, "1234000000") && !strings.Contains(said, "1.234e+09") {
			t.Errorf("%s: the longest gap is missing", name)
		}
	}
}
