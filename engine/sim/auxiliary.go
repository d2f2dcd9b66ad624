package sim

import (
	"slices"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// This file holds the checks for auxiliary nodes, which vote but keep no state machine.

func (w *world) auxiliary(id wire.NodeID) bool { return slices.Contains(w.k.Auxiliary, id) }

func (p *proc) auxiliary() bool { return p.w.auxiliary(p.id) }

// checkForgotten is called when an auxiliary node discards its votes up to slot s. It checks that the chosen values of
// those slots are durable on every main (non-auxiliary) node, except nodes that have lost data (S6).
func (o *oracle) checkForgotten(by wire.NodeID, s wire.Slot) {
	if s > o.prefix {
		o.w.fail("S6", by, s, "votes up to slot %d are forgotten, but the chosen prefix is %d; slot %d: %s", s,
			o.prefix, o.prefix+1, o.ballotsOf(o.prefix+1))
	}
	for _, p := range o.w.procs {
		k := o.known(p.disk)
		if p.auxiliary() || p.lossState.lostData || p.lossState.recovering != 0 {
			continue
		}
		for t := k.snap + 1; t <= s; t++ {
			if !k.holds(t, o.slots[t].hash) {
				o.w.fail("S6", by, t, "votes up to slot %d are forgotten, but node %d does not hold slot %d: %s", s,
					p.id, t, o.diskOf(p, t))
			}
		}
	}
}

// keptElsewhere returns the highest slot whose vote node p no longer has to keep in its log. Slots up to that one are
// already chosen. They are stored in p's snapshot or, if p is an auxiliary node, on the main nodes.
func (o *oracle) keptElsewhere(p *proc, k *durable) wire.Slot {
	if p.auxiliary() && p.d != nil {
		return max(k.trim, p.reps[o.g-1].d.Status().Trimmed)
	}
	return k.snap
}

// countAuxiliaryVotes is called when group g elects a leader. It counts the election if an auxiliary node holds votes
// at that time.
func (w *world) countAuxiliaryVotes(g wire.GroupID) {
	for _, p := range w.procs {
		if p.auxiliary() && p.d != nil && p.reps[g-1].d.Status().LogBytes > 0 {
			w.counts["leaders beside votes of auxiliaries"]++
			return
		}
	}
}

// checkStateless checks that an auxiliary node has executed no commands and answers no queries.
func (w *world) checkStateless(r *replica) {
	if g := r.d.Digest(); g.Applied != 0 || g.Commands != 0 {
		w.fail("S11", r.p.id, g.Applied, "an auxiliary node has executed %d commands up to slot %d", g.Commands,
			g.Applied)
	}
	r.d.Ask(kv.AppendQueryScan(nil, 0, 0, true), wire.QueryStale, func(a *wire.Answer) {
		if a.Status != wire.StatusNotLeader {
			w.fail("S11", r.p.id, a.Slot, "an auxiliary node answers a query: %v", a.Status)
		}
	})
}

// mainLost reports whether a main (non-auxiliary) node is permanently down. In that case an auxiliary node that loses
// its votes may never recover them, because the remaining main nodes may have replaced those slots with a snapshot.
func (w *world) mainLost() bool {
	return slices.ContainsFunc(w.procs, func(p *proc) bool { return p.lost && !p.auxiliary() })
}
