package headroom

import (
	"github.com/paxbench/paxbench/internal/aligned"
)

// A Throttle limits how much the log takes between two measurements. A fast writer would otherwise be refused at a ceiling
// that is about to rise, or fill the disk with overwrites and refused writes. Admit is safe for concurrent use.
type Throttle struct {
	until  aligned.Int64 // blocks wait once the log has written this many bytes; 0 if there is no limit
	credit aligned.Int64 // what large blocks may still take. One block may overdraw it, and later steps repay that
}

const (
	stepBytes    = 2 << 20  // what a step allows even if the store is full
	trickleBytes = 32 << 10 // what it allows while the disks drain
	smallBlock   = 512      // shorter blocks get another trickleBytes, so that deletions, locks and ceilings pass
)

// Step takes the room that a quorum has, whether its disks are Draining, and the bytes that the log has written.
func (t *Throttle) Step(room int64, draining bool, written int64) {
	allowed := max(room/3, stepBytes)
	if draining {
		allowed = trickleBytes
	} else if room == Unlimited {
		t.Lift()
		return
	}
	t.credit.Add(allowed - max(t.credit.Load(), 0))
	t.until.Store(written + allowed)
}

// Lift ends the limit.
func (t *Throttle) Lift() {
	t.until.Store(0)
	t.credit.Store(0)
}

// Limits reports whether there is a limit. Only then may Admit be called.
func (t *Throttle) Limits() bool { return t.until.Load() != 0 }

// Overdrawn reports whether large blocks wait for further steps.
func (t *Throttle) Overdrawn() bool { return t.Limits() && t.credit.Load() <= 0 }

// Admit reports whether the log may take a block of the given size.
func (t *Throttle) Admit(size int, written int64) bool {
	if size < smallBlock {
		return written < t.until.Load()+trickleBytes
	}
	if written >= t.until.Load() || t.credit.Load() <= 0 {
		return false
	}
	t.credit.Add(-int64(size))
	return true
}
