package result

import (
	"testing"

	"github.com/paxbench/paxbench/bench/reason"
)

// TestJudge checks that a reason counts only against the figures that it concerns, and that neither a disturbance nor a
// repetition can hide a failure.
func TestJudge(t *testing.T) {
	type codes = []reason.Code
	disturbed := Judgement{Cause: ByMachine, Disturbed: true, Retry: true}
	for _, c := range []struct {
		codes  codes
		figure string // empty for the whole run
		change func(*Result)
		want   Judgement
	}{
		{codes{reason.GeneratorLate}, "p50", nil, disturbed},
		{codes{reason.GeneratorLate}, "throughput", nil, Judgement{}},
		{codes{reason.MachineBusy}, "wal_bytes", nil, Judgement{Busy: true}},
		{codes{reason.TooFewSamples}, "", nil, Judgement{Cause: BySetup}},
		{codes{reason.TooFewSamples, reason.MachineBusy}, "p99", nil,
			Judgement{Cause: ByMachine, Disturbed: true, Busy: true, Retry: true}},
		{codes{reason.TooFewSamples}, "p99.9", nil, Judgement{Cause: BySetup}},
		{codes{"of a later release"}, "cpu", nil, Judgement{Cause: BySetup}},
		{codes{reason.GeneratorLate, reason.Backlog, reason.HostLost}, "", nil, Judgement{Cause: BySystem}},
		{codes{reason.MachineBusy, reason.Backlog}, "", nil, Judgement{Cause: BySystem, Disturbed: true, Busy: true}},
		{codes{reason.MachineBusy}, "", func(r *Result) { r.Throughput.Expired = 1 },
			Judgement{Cause: ByMachine, Disturbed: true, Busy: true}},
		{codes{reason.MachineBusy}, "", func(r *Result) { r.Safety.Verdict = Violated }, Judgement{Cause: BySystem}},
		{codes{reason.MachinePaused, reason.Backlog}, "p50", nil, Judgement{Cause: BySystem, Disturbed: true, Busy: true}},
		{codes{reason.MachineBusy, reason.Backlog}, "wal_bytes", nil, Judgement{Cause: BySystem, Busy: true}},
		{nil, "p50", func(r *Result) { r.Partial = true }, Judgement{Cause: BySetup}},
	} {
		r := answered(500)
		for _, code := range c.codes {
			r.Validity.Add(code.New("why"))
		}
		if c.change != nil {
			c.change(r)
		}
		got := r.Judge()
		if c.figure != "" {
			got = r.Judge(*findMetric(c.figure, true))
		}
		got.Why = reason.Reason{}
		if got != c.want {
			t.Errorf("%v, figure %q: got %+v, want %+v", c.codes, c.figure, got, c.want)
		}
	}
}
