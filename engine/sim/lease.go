package sim

import (
	"github.com/paxbench/paxbench/wire"
)

// This file checks leases (S12). Each node's clock is a function of the simulated time, so the simulator knows at every
// instant which nodes consider their lease valid.

// checkLeases checks that at most one node in each group holds a lease, and that the holder's reads would include every
// slot that a client has seen.
func (w *world) checkLeases() {
	if w.k.Lease == 0 {
		return
	}
	for g, o := range w.oracles {
		holder := wire.NodeID(0)
		for _, p := range w.procs {
			from, holds := p.holdsLease(g)
			if !holds {
				continue
			}
			if from < o.acked {
				w.fail("S12", p.id, from, "would serve a lease read at slot %d in group %d, but clients have seen slot %d", from, o.g, o.acked)
			}
			if holder != 0 {
				w.fail("S12", p.id, 0, "holds a lease in group %d while node %d also holds one", o.g, holder)
			}
			holder = p.id
			if o.leased != p.id {
				o.leased = p.id
				w.counts["leases"]++
			}
		}
	}
}

// holdsLease reports whether p may currently serve lease reads for the group with index g. It also returns the lowest
// slot that such a read could observe.
func (p *proc) holdsLease(g int) (from wire.Slot, holds bool) {
	if p.d == nil || p.d.Err() != nil {
		return 0, false
	}
	l := p.reps[g].d.Lease()
	return l.From, l.Ballot != 0 && p.clock() < l.Until
}

// checkNoOlderLease is called when p wins an election at ballot b. It checks that no other node holds a lease for a
// lower ballot, because that node's reads would miss the values chosen under p. A lease for a higher ballot is
// harmless: a quorum has promised that ballot, so none of p's proposals can be chosen.
func (w *world) checkNoOlderLease(p *proc, o *oracle, b wire.Ballot) {
	for _, q := range w.procs {
		if q == p {
			continue
		}
		if _, holds := q.holdsLease(int(o.g) - 1); !holds {
			continue
		}
		if held := q.reps[o.g-1].d.Lease().Ballot; held < b {
			w.fail("S12", p.id, 0, "leads group %d at ballot %v while node %d holds the lease of ballot %v", o.g, b,
				q.id, held)
		}
	}
}
