package sim

import (
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/wire"
)

// This file formats the evidence that a violation's message includes: votes, ballots, quorums and disk contents.

// ballotsOf describes the ballots of slot s, each with its value's hash and its voters, followed by the quorum size for
// the slot.
func (o *oracle) ballotsOf(s wire.Slot) string {
	var b strings.Builder
	t := o.slot(s)
	if len(t.rounds) == 0 {
		b.WriteString("nothing was proposed")
	}
	for i := range t.rounds {
		r := &t.rounds[i]
		if i > 0 {
			b.WriteString("; ")
		}
		fmt.Fprintf(&b, "ballot %v value %s voted by %s", r.ballot, short(r.hash), nodesOf(r.casts))
	}
	m := o.decides(s)
	_, quorum := o.sizes(m)
	fmt.Fprintf(&b, "; quorum is %d of %v", quorum, memberIDs(m))
	if o.fast != 0 {
		fmt.Fprintf(&b, ", %d at a fast ballot", o.fast)
	}
	return b.String()
}

// disksOf describes what each member's disk holds for slot s.
func (o *oracle) disksOf(s wire.Slot, m *wire.Membership) string {
	var b strings.Builder
	for i, n := range m.Members {
		if i > 0 {
			b.WriteString("; ")
		}
		fmt.Fprintf(&b, "node %d: %s", n.Node, o.diskOf(o.w.proc(n.Node), s))
	}
	return b.String()
}

// diskOf describes what p's disk holds for slot s.
func (o *oracle) diskOf(p *proc, s wire.Slot) string {
	var b strings.Builder
	k := o.known(p.disk)
	fmt.Fprintf(&b, "promise %v, snapshot of slot %d", k.promised(s), k.snap)
	if k.trim > 0 {
		fmt.Fprintf(&b, ", log trimmed to %d", k.trim)
	}
	for _, v := range k.votes[s] {
		kind := "vote"
		if v.learned {
			kind = "learned"
		}
		fmt.Fprintf(&b, ", %s at %v for %s", kind, v.ballot, short(v.hash))
	}
	if len(k.votes[s]) == 0 {
		b.WriteString(", no vote")
	}
	if p.lossState.lostData {
		b.WriteString(", known to have lost data")
	}
	return b.String()
}

// short abbreviates a value's hash for messages and traces.
func short(hash uint64) string { return fmt.Sprintf("%08x", uint32(hash>>32)) }

func nodesOf(casts []cast) string {
	if len(casts) == 0 {
		return "no node"
	}
	ids := make([]string, len(casts))
	for i := range casts {
		ids[i] = fmt.Sprint(casts[i].by)
		if casts[i].incarnation != 0 {
			ids[i] += fmt.Sprintf("(incarnation %d)", casts[i].incarnation)
		}
	}
	return "nodes " + strings.Join(ids, " ")
}

func memberIDs(m *wire.Membership) (ids []wire.NodeID) {
	for _, n := range m.Members {
		ids = append(ids, n.Node)
	}
	return ids
}
