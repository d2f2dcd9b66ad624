package result

import (
	"slices"

	"github.com/paxbench/paxbench/bench/reason"
)

// Judgement says whether figures of a run can be used.
type Judgement struct {
	// Cause is empty if the figures are sound. With ByMachine they count as weaker evidence, because a disturbance only
	// makes them worse. With BySystem the run counts against the system, and with BySetup it shows nothing.
	Cause Cause
	Why   reason.Reason // the first reason with that cause
	// Disturbed is true if the machine affected the figures. With BySystem, it may explain the failure.
	Disturbed bool
	// Busy is true if other programs or a long pause took the machine from the run. Unlike a late generator, that is never
	// a consequence of an overload, so it can explain a failure.
	Busy bool
	// Retry is true if a repetition may replace the run, because that cannot hide a failure of the system.
	Retry bool
}

// Usable reports whether the figures count.
func (j Judgement) Usable() bool { return j.Cause == "" || j.Cause == ByMachine }

// severity orders the causes, so that a disturbance never hides a failure.
var severity = []Cause{"", ByMachine, BySetup, BySystem}

// busyCodes lists the reasons that set Judgement.Busy.
var busyCodes = []reason.Code{reason.MachineBusy, reason.CPUStolen, reason.MachinePaused}

// Judge decides whether the given figures of the run can be used. Without any, it judges the run as a whole. It is the
// only function that does so, so that all commands agree.
func (r *Result) Judge(figures ...Metric) (j Judgement) {
	weigh := func(cause Cause, why reason.Reason) {
		j.Disturbed = j.Disturbed || cause == ByMachine
		if slices.Index(severity, cause) > slices.Index(severity, j.Cause) {
			j.Cause = cause
			j.Why = why
		}
	}
	switch {
	case r.Violates():
		return Judgement{Cause: BySystem, Why: reason.Other.New("safety was violated")}
	case r.Partial: // the interruption may have caused the other reasons
		return Judgement{Cause: BySetup, Why: reason.Other.New("the run was interrupted")}
	}
	j.Busy = r.Validity.Busy
	for _, why := range r.Validity.All() {
		j.Busy = j.Busy || slices.Contains(busyCodes, why.Code)
		if len(figures) == 0 || slices.ContainsFunc(figures, func(m Metric) bool { return m.dependsOn(why.Code) }) {
			weigh(causeOf(why.Code), why)
		}
	}
	for _, m := range figures {
		if m.Shortfall(r) > 1 {
			weigh(BySetup, reason.TooFewSamples.New("too few samples: %s needs %s", m.Name, Count(m.samples)))
		}
	}
	if j.Cause == BySystem {
		j.Disturbed = j.Disturbed && j.Busy
	}
	troubled := len(r.Faults) > 0 || r.Unanswered("response") > 0
	j.Retry = j.Cause == ByMachine && (r.Injected() || !troubled)
	return j
}

// dependsOn reports whether a reason with this code concerns the figure.
func (m Metric) dependsOn(c reason.Code) bool {
	if c.ByMachine() {
		return c.Disturbs()&m.sensitivity() != 0
	}
	return c != reason.TooFewSamples // each percentile has its own minimum, and other figures need none
}

// Judge is Result.Judge for a complete run of which only the validity is known.
func (v *Validity) Judge(figures ...Metric) Judgement {
	return (&Result{Validity: *v}).Judge(figures...)
}
