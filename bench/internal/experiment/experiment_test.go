package experiment

import (
	"bytes"
	"context"
	"errors"
	"html"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

type runFunc = func(context.Context, bench.Config) (*result.Result, error)

// try runs a plan, using run in place of real benchmark runs.
func try[R Record](t *testing.T, p Plan, c bench.Config, run runFunc) (r R, err error) {
	t.Helper()
	if _, err := p.First(c); err != nil {
		t.Fatal(err)
	}
	any, err := p.Run(t.Context(), &Lab{Config: c, Bench: run, Log: t.Logf})
	if err == nil {
		r = any.(R)
	}
	return r, err
}

// valid returns the result of a successful run.
func valid() *result.Result {
	return &result.Result{
		SchemaVersion: 1, Seed: 7, Config: result.Config{Nodes: 3, Fsync: "always"},
		Validity:   result.Validity{Verdict: result.Valid},
		Safety:     result.Safety{Verdict: result.OK, Linearizable: result.Unchecked, Acked: 10, Replicas: 3},
		Throughput: result.Throughput{Ops: 10},
	}
}

// lossy wraps run so that every result reports three lost writes.
func lossy(run runFunc) runFunc {
	return func(ctx context.Context, c bench.Config) (*result.Result, error) {
		r, err := run(ctx, c)
		r.Safety.Verdict, r.Safety.Lost = result.Violated, 3
		return r, err
	}
}

// shows checks that the text and Markdown reports contain wants, and that the record survives a JSON round trip. It
// returns the text report.
func shows(t *testing.T, r Record, wants ...string) string {
	t.Helper()
	var text, markdown, first, second bytes.Buffer
	if err := errors.Join(r.Page().Text(&text, false), r.Page().Markdown(&markdown),
		render.WriteJSON(&first, r)); err != nil {
		t.Fatal(err)
	}
	for _, want := range wants {
		if !strings.Contains(text.String(), want) || !strings.Contains(html.UnescapeString(markdown.String()), want) {
			t.Errorf("no %q in\n%s\n%s", want, &text, &markdown)
		}
	}
	back, err := Decode(first.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	if err := render.WriteJSON(&second, back); err != nil || !bytes.Equal(first.Bytes(), second.Bytes()) {
		t.Errorf("the record does not come back as it was (%v):\n%s\n%s", err, &first, &second)
	}
	for _, list := range []string{"rows", "curve", "phases", "distributions_ns"} {
		if strings.Contains(first.String(), `"`+list+`": null`) {
			t.Errorf("%s is null where a list belongs:\n%s", list, &first)
		}
	}
	return text.String()
}
