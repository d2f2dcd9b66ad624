package replica

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// newHeldBatch returns a leader whose only command waits for the interval, and expires after a millisecond.
func newHeldBatch(t *testing.T) (f *fixture, propose func()) {
	f = newFixture(t, 0)
	f.c.Gate.Fix(new(5 * time.Millisecond))
	f.now++
	f.c.Gate.Pass(f.now)
	propose = func() {
		frame := wire.GetCopy(wire.AppendCommand(wire.AppendBlockHeader(nil, 0, 1, 1, 1, 2), []byte("x")))
		b, _, _ := wire.ParseBlock(frame.Bytes())
		f.Propose(frame, b, uint64(time.Millisecond), noWaiter)
	}
	propose()
	f.run()
	return f, propose
}

// Another worker may open the gate between an iteration and the call that sets its timer.
func TestHeldBatchKeepsItsTimer(t *testing.T) {
	f, _ := newHeldBatch(t)
	f.c.Gate.Pass(f.now + int64(5*time.Millisecond))
	if _, ok := f.BatchDeadline(); !ok {
		t.Error("the batch has no timer")
	}
}

// A loop whose held commands have expired has no timer, so the next block must wake it.
func TestBlockWakesLoopAfterHeldBatchExpired(t *testing.T) {
	f, propose := newHeldBatch(t)
	if propose(); f.Due() {
		t.Error("a block that joins a held batch woke the loop")
	}
	f.now += int64(2 * time.Millisecond)
	f.Nudge()
	f.run()
	if propose(); !f.Due() {
		t.Error("the first block of a new batch did not wake the loop")
	}
}
