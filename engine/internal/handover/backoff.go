package handover

import "time"

// The back-off, in steps.
const (
	holdSteps     = 5 * window // 15 s
	holdDoublings = 6          // up to 16 minutes
	helpedSteps   = window + few
)

// hold limits the moves in a cluster where any node becomes slow as soon as it leads. Every node starts a hold when
// any node hands over, and ends it early once the move has helped.
type hold struct {
	left  int // steps for which this node must not hand over
	moves int // moves since the last one that helped
	calm  int // steps in a row in which no leader was slow
	age   int // steps since the last move

	before time.Duration // what a commit took at the node that last handed over
}

// improved reports whether a leader's commit time is much better than before the last move. The move has then helped,
// even if that leader has been faster itself, for example while it was idle.
func (h *hold) improved(commit time.Duration) bool { return muchSlower(commit) < h.before }

func (h *hold) start(commit time.Duration) {
	h.before = commit
	h.left = holdSteps << min(h.moves, holdDoublings)
	h.moves++
	h.calm = 0
	h.age = 0
}

func (h *hold) step(leaderSlow bool) {
	h.left = max(h.left-1, 0)
	h.calm++
	h.age++
	if leaderSlow {
		h.calm = 0
	}
	if h.calm >= helpedSteps || h.age > 2*holdSteps<<holdDoublings {
		*h = hold{}
	}
}
