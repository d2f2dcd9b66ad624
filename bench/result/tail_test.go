package result

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
)

// TestMeansHideNothing starts from an open loop whose mean values show room for more. Each change must withdraw that advice.
func TestMeansHideNothing(t *testing.T) {
	type stages = engine.CommandStages
	many, few := engine.Latency{P99: 90 * ms, Max: 99 * ms, Count: 1}, engine.Latency{P99: ms, Max: 99 * ms, Count: 1}
	fast := engine.Latency{P99: ms, Max: ms, Count: 1}
	tail := func(s stages) func(*Result) {
		return func(r *Result) {
			r.Latency.Response.P99 = 100 * ms
			r.Nodes[0].PerCommand = s
		}
	}
	for _, c := range []struct {
		change            func(*Result)
		limit, tail, text string
	}{
		{func(*Result) {}, LimitRate, "", "room"},
		{tail(stages{Quorum: many, Disk: many}), LimitDiskSync, LimitDiskSync, "90.0 ms for the disk of node 1"},
		{tail(stages{Batch: many, Quorum: few, Disk: few}), LimitDiskSync, LimitDiskSync, "queued behind"},
		{tail(stages{Quorum: many, Disk: fast}), LimitRate, LimitUnclear, "for a quorum, of which"},
		{tail(stages{Quorum: fast, Apply: many}), LimitRate, LimitStateMachine, "for the state machine"},
		{tail(stages{Quorum: fast}), LimitRate, LimitUnclear, "outside"},
		{func(r *Result) { r.Nodes[1].Commands = 30 }, LimitFollower, "", "node 2 fell behind"},
		{func(r *Result) { // a long drain
			r.Validity.Busy = true
			r.Env.OthersNanos = 6e9
			r.Intervals = []Interval{{Length: 3e9}}
		}, LimitNodeCPU, "", "2.00 of 4 cores"},
	} {
		r := idle(10 * ms)
		r.Config.Rate = 1000
		r.Latency.Response = Latency{P50: 2 * ms, P99: 15 * ms, Mean: 10 * ms, Count: 1000}
		r.Breakdown = Breakdown{Mean: 10 * ms, Quorum: 6 * ms}
		for i := range r.Nodes {
			r.Nodes[i].Commands = 100
			r.Nodes[i].Activity = engine.Activity{Elapsed: 1e9, Requests: 1, Batches: 1}
		}
		c.change(r)
		r.Explain()
		text := r.Bottleneck.Text + r.Tail.Text
		wrongText := !strings.Contains(text, c.text) || strings.Contains(text, "room") != (c.text == "room")
		if r.Bottleneck.Limit != c.limit || r.Tail.Limit != c.tail || wrongText {
			t.Errorf("%s: %+v, %+v", c.text, r.Bottleneck, r.Tail)
		}
	}
}
