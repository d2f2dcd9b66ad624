package handover

import "time"

// trial tells a bad link from a full one. An overloaded leader's links have queues, while those between its followers are
// idle and look fast, however little they could carry. So before it hands over, a leader asks the other nodes to pad
// their reports to each other with the bytes that its own link carries in paddingTime. A link that is no better takes
// that long for them in each direction.
type trial struct {
	padding uint32  // bytes that are requested, or 0 if no trial is running
	load    float64 // the most bytes that this node has sent in paddingTime, during the trial
	left    int     // steps until the trial ends, or else until the next may begin
	failed  int     // trials that have ended without a move since this node was last fast
}

const (
	paddingTime = 20 * time.Millisecond
	paddingMin  = 1 << 10
	paddingMax  = 128 << 10

	// paddingSteps is how long a node must have padded before its round trips are sure to include the padding.
	paddingSteps = 3
	// trialPauseDoublings limits the pause between trials to about 20 s.
	trialPauseDoublings = 5
)

// step advances the trial, or begins one if it is wanted. rate is Sample.Rate.
func (t *trial) step(wanted bool, rate float64) {
	bytes := max(rate*paddingTime.Seconds(), paddingMin)
	switch {
	case t.left > 0:
		t.load = max(t.load, bytes)
		t.left--
	case t.padding != 0:
		t.padding = 0
		t.left = few << min(t.failed, trialPauseDoublings)
		t.failed++
	case wanted:
		t.padding = uint32(min(bytes, paddingMax))
		t.load = bytes
		t.left = window
	}
}

// passed reports whether the peer's links have carried the padding much faster than this node's would.
func (t *trial) passed(p *peer) bool {
	if t.padding == 0 {
		return false
	}
	if p.queues.n < few { // the request may be stuck, and the peer's own test was stricter
		return p.last.FastLinks && t.load <= selfTestPadding
	}
	return p.queues.median() < time.Duration(float64(paddingTime/2)*float64(t.padding)/t.load)
}

// selfTest is a short trial that followers begin by themselves when a leader's reports are stuck, because its request would
// be stuck too. The result tells that leader whether to drop its backlog, which only does harm if all links are slow.
type selfTest struct {
	steps  int // for which a leader's reports have been stuck
	passed bool
}

const (
	selfTestPadding = 8 << 10
	selfTestLimit   = 5 * time.Millisecond // for both directions, which takes about 25 Mbit/s
	selfTestWait    = paddingSteps + 1     // the followers may begin a step apart
)

// step returns the padding to send. queue is Report.Queue.
func (t *selfTest) step(stuck bool, queue time.Duration) (padding uint32) {
	if !stuck {
		*t = selfTest{}
		return 0
	}
	t.steps++
	if t.steps > selfTestWait+few {
		return 0
	}
	if t.steps > selfTestWait && queue < selfTestLimit {
		t.passed = true
	}
	return selfTestPadding
}
