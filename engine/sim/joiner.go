package sim

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// CheckReach stands in for the leader's check that every running voter reaches a new one. The check takes a while, in which
// any fault may occur, and the operator may cancel the candidate.
func (t *port) CheckReach(g wire.GroupID, candidate wire.NodeID, voters []wire.Member, done func(refusal string)) {
	p, w := t.p, t.p.w
	took := w.between(0, 3*w.k.Tick)
	if !w.net.calm && w.chance(3) {
		p.after(w.between(0, took*5/4), func() { p.cancelJoin(w.oracles[g-1], candidate) })
	}
	p.after(took, func() {
		refusal := ""
		for _, m := range voters {
			if voter := w.proc(m.Node); p.reachesBothWays(voter) && !voter.reachesBothWays(w.proc(candidate)) {
				refusal = fmt.Sprintf("node %d cannot reach node %d", m.Node, candidate)
				w.counts["voters that did not reach a joiner"]++
			}
		}
		done(refusal)
		p.poke()
	})
}

// cancelJoin asks p to remove a node that it has been adding or promoting.
func (p *proc) cancelJoin(o *oracle, id wire.NodeID) {
	w := p.w
	ch := paxos.Change{Remove: id}
	if w.nemesis.over || w.proc(id).oldBuild || !o.tolerates(nil, &request{Change: ch}) {
		return
	}
	o.cancelled = append(o.cancelled, id)
	w.request(p, o, ch)
}
