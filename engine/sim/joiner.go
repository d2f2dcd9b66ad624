package sim

import (
	"context"
	"fmt"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/adminapi"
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
	if w.nemesis.over || !o.tolerates(nil, &request{Change: ch}) {
		return
	}
	o.cancelled = append(o.cancelled, id)
	w.request(p, o, ch)
}

// findsOwnCluster lets a joining node choose among the answers at its addresses, and reports whether it goes on to join. The
// addresses are those of the voters, and sometimes a stale one at which another cluster answers.
func (p *proc) findsOwnCluster() bool {
	const own, other = "own", "other"
	w := p.w
	voters := map[wire.NodeID]string{}
	seeds := adminapi.Seeds{}
	for _, m := range w.oracles[0].newest().Members {
		q := w.proc(m.Node)
		voters[q.id] = q.addr
		if q != p && p.reachesBothWays(q) {
			seeds[q.addr] = adminapi.CensusAnswer{UUID: own, Members: voters}
		}
	}
	// If only the other cluster answered, the fault would not be survived.
	if len(seeds) == 0 || w.net.calm || !w.chance(4) {
		return len(seeds) > 0
	}
	w.counts["stale addresses of joiners"]++
	stale := pick(w.rng, "a:1", "z:1")
	seeds[stale] = adminapi.CensusAnswer{UUID: other, Members: map[wire.NodeID]string{w.anyProc().id: stale}}
	uuid, err := seeds.Choose(context.Background(), wire.Member{Node: p.id, Addr: p.addr}, nil, nil)
	if uuid == other {
		w.fail("UUID", p.id, 0, "joins another cluster, although its own answers")
	}
	if err != nil && voters[p.id] != "" {
		w.fail("L5", p.id, 0, "does not recognize the cluster in which it is a voter: %v", err)
	}
	return err == nil
}
