package replica

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// wakeCounter counts how a loop asks for its iterations.
type wakeCounter struct {
	Host
	wakes, runs int
}

func (c *wakeCounter) Wake() { c.wakes++ }
func (c *wakeCounter) Run()  { c.runs++ }

// TestClaimDefersTheWakeup checks that a wakeup during a claim is neither lost nor doubled. A lost one would leave a
// request in the mailbox until the next tick.
func TestClaimDefersTheWakeup(t *testing.T) {
	f := newFixture(t, 0)
	c := &wakeCounter{Host: f.host}
	f.host = c
	if !f.Claim(wire.KindHeartbeat) || f.Claim(wire.KindHeartbeat) {
		t.Fatal("exactly one reader must get the claim")
	}
	if f.RunClaimed(); c.wakes+c.runs != 0 {
		t.Errorf("without an event: %+v", *c)
	}
	f.Claim(wire.KindHeartbeat)
	f.PeerBack(2)
	f.PeerBack(3)
	if f.RunClaimed(); c.wakes != 0 || c.runs != 1 {
		t.Errorf("with events during the claim: %+v", *c)
	}
	f.Iterate(false)
	if f.PeerBack(2); c.wakes != 1 || c.runs != 1 {
		t.Errorf("with an event after the claim: %+v", *c)
	}
}

// TestReadersLeaveBurstsToTheWorker checks that readers run the loop for commands only while those come one at a time.
// Otherwise each command of a burst would get a slot and a sync of its own.
func TestReadersLeaveBurstsToTheWorker(t *testing.T) {
	f := newFixture(t, 0)
	var outcomes errorList
	round := func(commands int, wantClaim bool) {
		t.Helper()
		for range commands {
			f.submit(t, &outcomes)
		}
		f.run()
		if got := f.Claim(wire.KindPropose); got != wantClaim || f.ExpectsBursts() == wantClaim {
			t.Fatalf("after %d commands: claimed %v, expects bursts %v", len(outcomes), got, f.ExpectsBursts())
		}
		f.RunClaimed()
	}
	for range 2 {
		for range loneStreak - 1 {
			round(1, false)
		}
		round(1, true)
		if f.Claim(wire.KindAccept) || f.Claim(wire.KindAdmin) {
			t.Fatal("claimed for a frame that may be large or slow")
		}
		round(2, false)
	}
}
