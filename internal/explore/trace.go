package explore

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/wire"
)

// violated ends the search with violation bad, which was found after step m from state at. m is nil if the state itself
// is faulty.
//
// It formats the path to the violation like the trace files in engine/paxos/testdata. The result is meant for people:
// the trace tests cannot run it unchanged, because they have no campaign command and cannot select a message by ballot.
func (s *search) violated(at uint32, m *move, bad *Violation) {
	if m != nil { // m points into s.next, which between overwrites
		last := *m
		m = &last
	}
	s.rep.Violation, s.rep.Why = bad, "a property does not hold"
	var keys []key
	for n := at; ; n = s.set.parent(n) {
		keys = append(keys, s.set.key(n))
		if n == 0 {
			break
		}
	}
	slices.Reverse(keys)
	moves := s.between(keys)
	if m != nil {
		moves = append(moves, *m)
	}
	s.rep.Steps = len(moves)
	s.rep.Trace = s.s.script(moves)
}

// between returns the steps that lead from each state in keys to the next.
func (s *search) between(keys []key) (moves []move) {
	for i := 1; i < len(keys); i++ {
		s.moves(keys[i-1])
		at := slices.IndexFunc(s.next, func(m move) bool { return m.to == keys[i] })
		if at < 0 {
			panic("BUG: explore: no step leads to the next state of a path")
		}
		moves = append(moves, s.next[at])
	}
	return moves
}

// script replays moves from the start and returns a description of each step and its effects.
func (s *space) script(moves []move) (lines []string) {
	logf := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	mode := ""
	if s.c.Fast {
		mode = " mode=fast"
	}
	logf("cluster nodes=%d%s window=8", s.c.Nodes, mode)
	logf("----")
	logf("ok")
	nodes := make([]*node, s.c.Nodes)
	for i := range nodes {
		nodes[i] = bareNode(s.c, s.v, i)
		defer nodes[i].close()
	}
	s.play(s.v.prelude, nodes, logf)
	if len(s.v.prelude) > 0 {
		logf("")
		logf("# The scope starts here. All messages in flight are dropped.")
		logf("drop")
		logf("----")
		logf("nothing matches")
	}
	for _, n := range nodes {
		n.begin(s.c)
	}
	s.play(moves, nodes, logf)
	return lines
}

// play applies moves to nodes and passes a description of each step to printf.
func (s *space) play(moves []move, nodes []*node, printf func(string, ...any)) {
	lines := 0
	logf := func(format string, args ...any) { lines++; printf(format, args...) }
	for _, n := range nodes {
		n.trace = logf
	}
	left := map[uint16]int{} // remaining deliveries of each message; the last removes it from the network
	for _, m := range moves {
		if m.edge.in.op == opDeliver {
			left[m.edge.in.arg]++
		}
	}
	for _, m := range moves {
		in := m.edge.in
		logf("")
		last := false
		if in.op == opDeliver {
			left[in.arg]--
			last = left[in.arg] == 0
		}
		for _, line := range s.commands(m, last, nodes[m.node]) {
			logf("%s", line)
		}
		before := lines
		if in.op == opDeliver {
			msg := &s.v.messages[in.arg]
			logf("%d->%d %s", msg.from+1, msg.to+1, msg.m.Text(payload))
		}
		nodes[m.node].perform(in)
		if lines == before {
			logf("ok")
		}
	}
}

// commands formats a step as commands of a trace file.
func (s *space) commands(m move, last bool, n *node) []string {
	in, id := m.edge.in, m.node+1
	more := ""
	if in.open {
		more = " # output is not collected until the next step"
	}
	switch in.op {
	case opDeliver:
		verb := "repeat"
		if last {
			verb = "deliver"
		}
		msg := &s.v.messages[in.arg]
		return []string{fmt.Sprintf("%s from=%d to=%d kind=%v%s ballot=%v count=1%s", verb, msg.from+1, msg.to+1,
			msg.m.Kind, slotOf(&msg.m), msg.m.Ballot, more), "----"}
	case opSync:
		return []string{fmt.Sprintf("sync node=%d records=%d", id, in.arg), "----"}
	case opCrash:
		return []string{fmt.Sprintf("crash node=%d keep=%d", id, in.arg), "----", "ok", "",
			fmt.Sprintf("restart node=%d", id), "----"}
	case opCampaign:
		return []string{fmt.Sprintf("campaign node=%d", id), "----"}
	case opPropose:
		return []string{fmt.Sprintf("propose node=%d values=(%s)", id, s.c.valueName(n.i, n.values)), "----"}
	case opBeat:
		return []string{fmt.Sprintf("tick node=%d", id), "----"}
	case opLate:
		return []string{fmt.Sprintf("tick node=%d count=%d", id, holeTicks+1), "----"}
	case opFetch:
		if n.c.Missed {
			return []string{fmt.Sprintf("missed node=%d slot=%d", id, n.c.Slots), "----", "ok", "",
				fmt.Sprintf("tick node=%d count=3", id), "----"}
		}
		return []string{fmt.Sprintf("tick node=%d count=3", id), "----"}
	case opRead:
		return []string{fmt.Sprintf("read node=%d", id), "----"}
	}
	return []string{fmt.Sprintf("# node %d: its leader times out, or its output is collected", id), "----"}
}

func slotOf(m *wire.Message) string {
	switch m.Kind {
	case wire.KindAccept, wire.KindAccepted, wire.KindLearn, wire.KindFastAccepted, wire.KindFastChosen,
		wire.KindChosen:
		return fmt.Sprintf(" slot=%d", m.Slot)
	}
	return ""
}

// describe formats a frame as one line.
func describe(f *wire.Buffer) string {
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		return err.Error()
	}
	return m.Text(payload)
}

// String summarizes the report in a few lines.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "scope %s: %v\n", r.Scope.Name, &r.Scope)
	verdict := "exhausted: yes"
	if !r.Exhausted {
		verdict = "exhausted: no, " + r.Why
	}
	fmt.Fprintf(&b, "%d states, %d transitions, depth %d, %s\n", r.States, r.Transitions, r.Depth, verdict)
	fmt.Fprintf(&b, "%v, %.0f states/s, %d MiB for states (exact keys: no collisions)\n", r.Elapsed.Round(1e7),
		r.Rate(), r.Bytes>>20)
	fmt.Fprintf(&b, "%d node states, %d node steps computed with the real core\n", r.NodeStates, r.NodeSteps)
	fmt.Fprintf(&b, "%d terminal states, %d of them checked for progress\n", r.Ends, r.EndsTried)
	for _, name := range slices.Sorted(maps.Keys(r.Counts)) {
		fmt.Fprintf(&b, "  %-40s %d\n", name, r.Counts[name])
	}
	return b.String()
}
