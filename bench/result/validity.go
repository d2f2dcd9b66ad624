package result

import (
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/reason"
)

// Cause says what made a run invalid.
type Cause string

// Causes of an invalid run.
const (
	// ByMachine means that the machine or the load generator disturbed the run. A repetition may be valid.
	ByMachine Cause = "machine"
	// BySystem means that the system under test failed the load.
	BySystem Cause = "system"
	// BySetup means that the settings do not allow a measurement. It also covers reasons that this build does not know.
	BySetup Cause = "setup"
)

func causeOf(c reason.Code) Cause {
	switch {
	case c.ByMachine():
		return ByMachine
	case c.BySystem():
		return BySystem
	}
	return BySetup
}

// Add marks the run as invalid and adds the reasons. It does nothing if there are none.
func (v *Validity) Add(reasons ...reason.Reason) {
	if len(reasons) == 0 {
		return
	}
	all := append(v.All(), reasons...)
	v.Verdict, v.Reasons, v.Codes = Invalid, nil, nil
	for _, r := range all {
		v.Reasons, v.Codes = append(v.Reasons, r.Text), append(v.Codes, r.Code)
	}
}

// All returns the reasons with their codes.
func (v *Validity) All() (all []reason.Reason) {
	for i, text := range v.Reasons {
		var code reason.Code
		if len(v.Codes) == len(v.Reasons) { // otherwise the record is old, or a program has edited only the texts
			code = v.Codes[i]
		}
		all = append(all, reason.Read(code, text))
	}
	return all
}

// First returns the first reason with the given cause, or the zero value if there is none.
func (v *Validity) First(c Cause) reason.Reason {
	all := v.All()
	if i := slices.IndexFunc(all, func(r reason.Reason) bool { return causeOf(r.Code) == c }); i >= 0 {
		return all[i]
	}
	return reason.Reason{}
}

// Reason returns the text of the first reason with the given cause, or "" if there is none.
func (v *Validity) Reason(c Cause) string { return v.First(c).Text }

// Disturbed reports whether the run is invalid only because the machine or the load generator disturbed it.
func (v *Validity) Disturbed() bool { return v.Judge().Cause == ByMachine }

func (v *Validity) affects() (all reason.Figures) {
	for _, r := range v.All() {
		all |= r.Code.Disturbs()
	}
	return all
}

// Affected returns a sentence that says which figures a disturbance affects and which still hold. It returns "" unless
// the run is Disturbed.
func (v *Validity) Affected() string {
	if !v.Disturbed() {
		return ""
	}
	all := v.affects()
	var affected, intact []string
	for i, name := range []string{"latencies", "throughput", "CPU time"} {
		if all&(1<<i) != 0 {
			affected = append(affected, name)
		} else {
			intact = append(intact, name)
		}
	}
	intact = append(intact, "exact counts", "safety verdict")
	return "affected: " + strings.Join(affected, ", ") + "; not affected: " + strings.Join(intact, ", ")
}
