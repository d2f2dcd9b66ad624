package handover

import "github.com/paxbench/paxbench/wire"

// self stands for a Judge's own node, whose ID it does not know.
const self = ^wire.NodeID(0)

// origin remembers which node would lead if there had been no handovers.
type origin struct {
	id      wire.NodeID // 0 if the leader does not owe its place to a handover
	leader  wire.NodeID // the last node that has begun to lead
	recent  int         // steps for which a new leader is still the result of the last handover
	expires int         // steps until id is forgotten, or 0 if it stays
}

func (o *origin) handedOver(from wire.NodeID) {
	if o.id == 0 {
		o.id = from
	}
	o.recent = window
	o.expires = 0
}

// elected forgets the origin after any other change of leader, such as its return or an operator's transfer.
func (o *origin) elected(id wire.NodeID) {
	if o.recent == 0 && id != o.leader {
		o.expires = window // the report of a handover may still be on a slow link
	}
	o.leader = id
}

func (o *origin) step() {
	if o.expires == 1 {
		o.id = 0
	}
	o.expires = max(o.expires-1, 0)
	o.recent = max(o.recent-1, 0)
}
