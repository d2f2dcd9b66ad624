package report

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// TestRead checks that a directory gives the sweep's page again, including a point that failed. Once a run has been
// replaced, the index must not lend it the old figures.
func TestRead(t *testing.T) {
	points, _ := experiment.Combine([]experiment.Axis{{Name: "nodes", Values: []string{"5", "3", "1"}}}, 1)
	for i := range points {
		points[i].Config.Nodes = 5 - 2*i
	}
	dir := t.TempDir()
	sweep := func(rate float64) *experiment.SweepRecord {
		run := func(_ context.Context, c bench.Config) (*result.Result, error) {
			if c.Nodes == 1 {
				return nil, errors.New("no disk")
			}
			return &result.Result{Config: result.Config{Nodes: c.Nodes}, Throughput: result.Throughput{OpsPerSec: rate},
				Validity: result.Validity{Verdict: result.Valid},
				Safety:   result.Safety{Verdict: result.OK, Linearizable: result.OK}}, nil
		}
		r, err := (&experiment.Sweep{Points: points, Dir: dir, Again: true}).Run(t.Context(),
			&experiment.Lab{Bench: run, Log: t.Logf})
		if err != nil {
			t.Fatal(err)
		}
		return r.(*experiment.SweepRecord)
	}
	if _, err := ReadSweepDir(dir, t.Errorf); err == nil {
		t.Error("an empty directory was accepted")
	}
	first := sweep(100)
	if err := WriteSweepDir(first); err != nil {
		t.Fatal(err)
	}
	r, err := ReadSweepDir(dir, t.Errorf)
	if err != nil || !reflect.DeepEqual(r.Page(), first.Page()) {
		t.Fatalf("got %+v, %v; want %+v", r, err, first)
	}
	if safety := r.Page().Lines[0].Text; safety != "unknown: 2 of 3 runs passed the audit" {
		t.Errorf("safety is %q", safety)
	}
	sweep(200)
	warned := false
	if r, err = ReadSweepDir(dir, func(string, ...any) { warned = true }); err != nil || !warned {
		t.Fatalf("warned: %t, %v", warned, err)
	}
	if got := fmt.Sprint(r.Page().Parts[0].Table.Rows); got != "[[3 200 0 0 0 ok] [5 200 0 0 0 ok]]" {
		t.Errorf("the table is %s", got)
	}
}
