package handover

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// self stands for a Judge's own node, whose ID it does not know.
const self = ^wire.NodeID(0)

// displaced remembers the leaders that have handed over and not led since. The reports of a handover and of its election
// arrive in any order, so a change of leader is judged only after a window without either.
type displaced struct {
	ids    []wire.NodeID // oldest first
	leader wire.NodeID   // the last node that has begun to lead
	wait   int           // steps until the latest change is judged, or 0
	moved  bool          // that change includes a handover
}

func (d *displaced) handedOver(from wire.NodeID) {
	d.ids = append(d.before(from), from)
	d.moved = true
	d.wait = window
}

func (d *displaced) elected(id wire.NodeID) {
	if id != d.leader {
		d.leader = id
		d.wait = window
	}
}

// before returns the nodes that were displaced before the given one, or all if it is not displaced.
func (d *displaced) before(id wire.NodeID) []wire.NodeID {
	if i := slices.Index(d.ids, id); i >= 0 {
		return d.ids[:i]
	}
	return d.ids
}

func (d *displaced) step() {
	if d.wait == 1 {
		if !d.moved && !slices.Contains(d.ids, d.leader) { // an operator's transfer, or a failover
			d.ids = nil
		}
		d.ids = d.before(d.leader)
		d.moved = false
	}
	d.wait = max(d.wait-1, 0)
}
