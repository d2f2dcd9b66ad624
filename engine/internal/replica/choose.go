package replica

import (
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
)

// choose passes the chosen slots and the confirmed reads to the applier, each with its waiting clients.
func (l *Loop) choose(out *paxos.Output) {
	if l.leading() {
		for _, m := range out.Moved {
			l.proposer.moved(m)
		}
	}
	if len(l.replay.withheld) > 0 && !l.core.Replaying() {
		l.releaseWithheld()
	}
	l.applyChosen(out.Chosen)
	for _, r := range out.Reads {
		if b := l.reads.answered(r, l.now, l.notLeading()); b != nil {
			l.applier.Reads(b) // it answers once the read index is applied
		}
	}
	l.endStrandedReads()
}

func (l *Loop) applyChosen(chosen []paxos.Chosen) {
	if len(chosen) == 0 {
		return
	}
	learned := l.host.Now()
	l.chosen = chosen[len(chosen)-1].Slot
	if took, ended := l.timing.endFill(l.chosen, learned); ended && l.leading() {
		l.Count.FillNanos.Add(uint64(took))
	}
	for _, c := range chosen {
		if at, ok := l.timing.votedAt(c.Slot); ok {
			l.c.Stages.Learn.Record(learned - at)
		}
		if numbering.Target(c.Value) != 0 { // a node that has lost its log learns of it only now
			l.AwaitJump(c.Slot)
		}
		var own *request.Inflight
		if l.leading() {
			own = l.proposer.chosen(l.now, &c, learned)
		}
		l.apply(c, own)
	}
}
