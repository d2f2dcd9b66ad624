package report

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"
	"testing"

	comparison "github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// markupText holds one example of each kind of markup and control character that a report must neutralize.
const markupText = "\x1b[2J\u009b\u202e\x7f\r\x00 <img src=x> \"quoted=x [link](x) ![image](x) *em* cell|cell " +
	"http://a.example www.b.example c@d.example\nFORGED\n```\n"

var (
	controlChars = regexp.MustCompile(`[\x00-\x08\x0b-\x1f\x7f-\x{9f}\x{202e}]`)

	// leaks matches the parts of markupText that would take effect in each kind of output.
	leaks = map[string]*regexp.Regexp{
		"text":     regexp.MustCompile(`(?im)^FORGED`),
		"html":     regexp.MustCompile(`(?i)<img|"quoted`),
		"markdown": regexp.MustCompile("(?im)<img|\\[link\\]|\\[image\\]|\\*em\\*|cell\\|cell|http://| www\\.b|c@d|^\\s*(FORGED|```)"),
	}

	// summaries are HTML blocks in a Markdown report. Markdown syntax has no effect inside them.
	summaries = regexp.MustCompile(`(?m)^<details><summary>[^<\n]*</summary>$`)
)

// filled returns a T in which every string is markupText, every number is 1, and every list, map and pointer has one
// element. A field that is added to a record later is therefore covered without a change to this test.
func filled[T any]() *T {
	v := new(T)
	fillValue(reflect.ValueOf(v).Elem())
	return v
}

func fillValue(v reflect.Value) {
	if !v.CanSet() && v.Kind() != reflect.Struct {
		return
	}
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[*result.Histograms](): // holds encoded data, not text
	case kind == reflect.String:
		v.SetString(markupText)
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.CanFloat():
		v.SetFloat(1)
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillValue(v.Elem())
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillValue(v.Index(0))
	case kind == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillValue(key)
		fillValue(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fillValue(v.Field(i))
		}
	}
}

// checkPlain fails the test if any part of markupText would take effect in the output of the given kind.
func checkPlain(t *testing.T, name, kind, out string) {
	t.Helper()
	if kind == "markdown" {
		out = summaries.ReplaceAllString(out, "")
	}
	for _, leak := range []*regexp.Regexp{controlChars, leaks[kind]} {
		if at := leak.FindStringIndex(out); at != nil {
			t.Errorf("%s as %s: %q is not escaped in %q", name, kind, out[at[0]:at[1]], out[max(at[0]-80, 0):at[1]])
		}
	}
}

// checkWriter is checkPlain for the output of write, which must also show the text instead of dropping it.
func checkWriter(t *testing.T, name, kind string, write func(io.Writer) error) {
	t.Helper()
	var b bytes.Buffer
	if err := write(&b); err != nil || !strings.Contains(b.String(), "FORGED") {
		t.Errorf("%s as %s: the text is missing from the output (error: %v)", name, kind, err)
	}
	checkPlain(t, name, kind, b.String())
}

func checkPage(t *testing.T, name string, r interface{ Page() *render.Page }) {
	t.Helper()
	checkWriter(t, name, "text", func(w io.Writer) error { return r.Page().Text(w, false) })
	checkWriter(t, name, "markdown", r.Page().Markdown)
	checkWriter(t, name, "html", r.Page().HTML)
	checkWriter(t, name+" JSON", "text", func(w io.Writer) error { return render.WriteJSON(w, r) })
}

// filledRuns returns a valid, an invalid and a violated run, which show different fields in their reports.
func filledRuns() (runs []Run) {
	for i := range 3 {
		r := filled[result.Result]()
		r.Histograms = closed().Histograms
		runs = append(runs, Run{fmt.Sprint(markupText, i), r})
	}
	runs[1].Result.Validity.Verdict = result.Invalid
	runs[2].Result.Safety.Verdict = result.Violated
	return runs
}

// TestRunsStayText checks that no string in the record of a run, and no file name, acts as markup or as a terminal
// command in any format.
func TestRunsStayText(t *testing.T) {
	all := filledRuns()
	for _, runs := range [][]Run{all[:1], all[1:2], all[2:], all} {
		r := runs[0].Result
		checkPage(t, "run", r)
		checkWriter(t, "benchmark lines", "text", r.GoBench)
		checkWriter(t, "runs", "markdown", func(w io.Writer) error { return Markdown(w, runs) })
		checkWriter(t, "runs", "html", func(w io.Writer) error { return HTML(w, runs) })
		checkWriter(t, "JUnit", "html", func(w io.Writer) error { return JUnit(w, nil, runs) })
		if !r.Violates() {
			checkWriter(t, "hgrm", "text", func(w io.Writer) error { return Hgrm(w, r, "response") })
			checkWriter(t, "hlog", "text", func(w io.Writer) error { return Hlog(w, r) })
		}
	}
}

// TestExperimentsStayText is like TestRunsStayText for every kind of experiment.
func TestExperimentsStayText(t *testing.T) {
	for _, r := range []experiment.Record{
		filled[comparison.Report](), filled[experiment.FailoverRecord](), filled[experiment.GroupsRecord](),
		filled[experiment.MetastabilityRecord](), filled[experiment.ScenarioRecord](),
		filled[experiment.SearchRecord](), filled[experiment.SweepRecord](), filled[systems.Record](),
	} {
		name := fmt.Sprintf("%T", r)
		checkPage(t, name, r)
		checkWriter(t, name, "html",
			func(w io.Writer) error { return ExperimentsHTML(w, []Experiment{{markupText, r}}) })
	}
	checkPage(t, "replay", filled[comparison.Replay]())
}

// TestBenchmarksStayText is like TestRunsStayText for BENCHMARKS.md and its plots.
func TestBenchmarksStayText(t *testing.T) {
	peers := *filled[Peers]()
	record, curve := peers.Runs[0].Record, peers.Curves[0].Curve
	record.Cells = append(record.Cells, peerstable.Cell{API: "call", Size: 16, Outstanding: 1, Block: 1})
	record.Cells[0].PerSecond = 0 // a cell with a rate is labeled with the rate; without one, its API text is shown
	record.Engines = append(record.Engines, peerstable.Engine{Name: ours + markupText})
	record.Samples = append(record.Samples, peerstable.Sample{Round: 1, Engine: ours + markupText, Cell: 1,
		PerSecond: 1})
	curve.Samples[0].Cell = 0

	made := (&Published{runs: filledRuns(), peers: peers, groups: filled[experiment.GroupsRecord]()}).Pages(markupText)
	checkPlain(t, "BENCHMARKS.md", "markdown", made.Document)
	for _, text := range made.Plots {
		checkPlain(t, "plot", "html", text)
	}

	block, err := reportBlock(filledRuns()[1].Result.Shown())
	if fence, _, _ := strings.Cut(strings.TrimSpace(block), "\n"); err != nil || strings.Count(block, fence) != 2 {
		t.Errorf("text from the record can close the code block %q (error: %v)", fence, err)
	}
}
