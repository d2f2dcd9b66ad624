package replica

import (
	"sync"
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// TestLeaseFieldsBelongTogether checks that a concurrent reader never sees a mix of two published leases. Every second
// lease has no grants, so its ballot must never appear with the previous lease's expiry time or slot.
func TestLeaseFieldsBelongTogether(t *testing.T) {
	const last = 1 << 20
	s := Lease{clock: &fixture{}}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for b := wire.Ballot(1); b <= last; b++ {
			s.publish(paxos.Lease{Ballot: b, From: wire.Slot(b), Until: int64(b%2) << 62})
		}
	})
	for b, from := wire.Ballot(0), wire.Slot(0); b < last; {
		if b, from, _ = s.Current(wire.SlotMax); from < wire.Slot(b) || b%2 == 0 && s.Holds(b) {
			t.Fatalf("ballot %d is seen with slot %d, or with the previous lease's expiry time", b, from)
		}
	}
	if s.publish(paxos.Lease{Ballot: last + 1, Until: 1 << 62}); s.Holds(last-1) || s.Holds(0) {
		t.Error("a read that began under another lease is served under this one")
	}
}
