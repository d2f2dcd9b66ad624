package commands

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// TestProgressPercentiles checks that a progress line's percentiles cover all operations since the previous line, and
// not just those in the slowest interval.
func TestProgressPercentiles(t *testing.T) {
	var out strings.Builder
	p := &progress{w: &out, total: 1500 * time.Millisecond, every: plainEvery, responses: load.NewHistogram()}
	gather := load.NewGather(load.Config{Progress: p.interval}, []load.Part{{}}, time.Time{})
	for i := range int64(10) {
		latency, h := 2*time.Millisecond, load.NewHistogram()
		if i == 4 {
			latency = 40 * time.Millisecond
		}
		if err := h.RecordValues(int64(latency), 100); err != nil {
			t.Fatal(err)
		}
		interval := load.Interval{Start: i * 1e8, Length: 1e8, Ops: 100}
		if err := gather.Pulse(&load.Pulse{Interval: interval, Response: load.Pack(h)}); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := strings.Join(strings.Fields(out.String()), " "), "1.0/1.5s 1,000 ops/s p50 2.00 ms p99 40.0 ms"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestProgressFollowsRuns checks that a scenario's progress shows each run's duration, and not the default --duration.
func TestProgressFollowsRuns(t *testing.T) {
	var out strings.Builder
	p := &progress{w: &out, total: 15 * time.Second, every: plainEvery, responses: load.NewHistogram()}
	lab := experiment.NewLab(bench.DefaultConfig(), p.log)
	lab.Bench = func(context.Context, bench.Config) (*result.Result, error) {
		p.interval(load.Interval{Length: 1e9})
		return &result.Result{}, nil
	}
	p.follow(lab)
	plan := experiment.Scenario{Name: experiment.Duel, Modes: []string{"multi", "basic"}, Rounds: 1,
		Chosen: func(*bench.Config) {}}
	if _, err := plan.Run(t.Context(), lab); err != nil {
		t.Fatal(err)
	}
	if text := out.String(); !strings.Contains(text, "1.0/4.6s") || strings.Count(text, "1.0/4s") != 3 {
		t.Errorf("want one run of 4.6s and three of 4s:\n%s", text)
	}
}
