package reason

import "strings"

// phrases gives the codes of the texts that releases without codes wrote. A new reason needs no entry, and rewording a
// message changes nothing here. The first match wins.
var phrases = []Reason{
	{MachineBusy, "the machine was busy"},
	{CPUStolen, "the hypervisor gave"},
	{GeneratorLate, "generator late"},
	{LittlesLaw, "Little's law"},
	{GeneratorCPU, "generator saturated: process"},
	{TooFewInFlight, "should have kept"},
	{Backlog, "generator saturated"},
	{RateNotSustained, "rate was not sustained"},
	{NothingAcknowledged, "no operation was acknowledged"},
	{OperationsFailed, "failed or have an unknown outcome"},
	{NotExecuted, "did not execute"},
	{ClientContract, "violated its contract"},
	{NotCaughtUp, "did not catch up"},
	{LogsNotCompared, "logs were not compared"},
	{NotReadBack, "no replica could be read back"},
	{TooFewSamples, "too few samples"},
}

// Read returns a reason that a record or another build has stored. If it has a text but no code, it comes from an old
// release, and the text determines the code.
func Read(code Code, text string) Reason {
	if code != "" || text == "" {
		return Reason{code, text}
	}
	for _, p := range phrases {
		if strings.Contains(text, p.Text) {
			return Reason{p.Code, text}
		}
	}
	return Reason{Other, text}
}
