package pacing

import "testing"

// TestSteadyOpenLoopIsRarelyHeld sends one command between each two replies, as a closed loop does, but goes on while the
// batch waits. Without the doubling, every ninth command would be held.
func TestSteadyOpenLoopIsRarelyHeld(t *testing.T) {
	const sync, commands = 1000, 8000
	var s Lockstep
	held := 0
	for i := range int64(commands) {
		now := i * sync
		s.Replied(1, now, 3*sync, sync)
		s.Arrived(1, now+10)
		if s.Wait(now+10, 2) <= 0 {
			continue
		}
		held++
		s.Arrived(1, now+20)
		if s.Wait(now+20, 2) > 0 {
			t.Fatal("a command that follows no reply does not end the wait")
		}
	}
	if held != 9 { // after 8, 16, ... 2,048 rounds
		t.Errorf("%d of %d commands were held", held, commands)
	}
}

// TestLockstepEndsWithoutTheCaller checks that the wait for a caller that has left, or for a stuck batch, has an end.
func TestLockstepEndsWithoutTheCaller(t *testing.T) {
	const sync = 1000
	var s Lockstep
	for range roundsMin {
		s.Replied(2, 0, sync, sync)
		s.Arrived(2, 0)
	}
	s.Replied(2, 0, sync, 500*sync) // the quorum has not waited for this disk
	s.Arrived(1, 0)
	for inFlight, want := range []int64{sync / 2, lateAfter * sync} {
		if got := s.Wait(0, inFlight); got != want {
			t.Errorf("with %d in flight, the batch waits for %d, want %d", inFlight, got, want)
		}
	}
}

// TestSlowCallerHoldsNoOther has one caller that returns almost a sync after the others, who must not wait for it.
func TestSlowCallerHoldsNoOther(t *testing.T) {
	const sync = 1000
	var s Lockstep
	for i := range int64(100) {
		now := 2 * i * sync
		s.Replied(8, now, sync, sync)
		s.Arrived(7, now)
		if s.Wait(now, 0) > 0 {
			t.Fatalf("round %d waits", i)
		}
		s.Arrived(1, now+sync*9/10)
	}
}
