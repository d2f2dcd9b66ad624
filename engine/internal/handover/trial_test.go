package handover

import (
	"testing"
	"time"
)

// The request for a trial may be stuck on the slow link. The peer's own test then counts, but only if it was as strict,
// and never against the trial's result.
func TestSelfTestStandsInForTrial(t *testing.T) {
	p := &peer{last: Report{FastLinks: true}}
	small := trial{padding: paddingMin, load: paddingMin}
	large := trial{padding: 2 * selfTestPadding, load: 2 * selfTestPadding}
	if !small.passed(p) || large.passed(p) || small.passed(&peer{}) {
		t.Error("the wrong peers pass before the trial has a result")
	}
	for range few {
		p.queues.add(time.Second)
	}
	if small.passed(p) {
		t.Error("a peer passes although it has failed the trial")
	}
}
