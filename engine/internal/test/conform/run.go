package conform

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Error describes how an implementation failed a case.
type Error struct {
	Case string
	Line int    // line number in the case's file
	Step string // the step that failed, or after which an invariant was violated
	What string
}

func (e *Error) Error() string {
	return fmt.Sprintf("conform: %s:%d: %s: %s", e.Case, e.Line, e.Step, e.What)
}

// These constants bound one settle command: how many times the clock advances, and how many messages are delivered in
// total. The second limit stops an implementation that sends messages forever.
const (
	settleRounds      = 40
	settleMessagesMax = 20000
)

// Run runs a case against a new cluster and then closes the cluster. A non-nil error is an *Error. A panic in the
// implementation also fails the case, because it means that the implementation detected a broken invariant.
func Run(c *Case, open func(nodes int) Cluster) (err error) {
	r := &runner{c: c, cluster: open(c.Nodes), down: map[int]bool{}, proposed: map[string]bool{Noop: true},
		chosen:  map[int]string{},
		learned: map[int]map[int]string{}, rounds: map[slotRound]string{}, votes: map[ask]string{},
		asked: map[ask]bool{}}
	var at *step
	defer func() {
		if x := recover(); x != nil {
			err = r.fail(at, fmt.Sprint("panic: ", x))
			return
		}
		r.cluster.Close()
	}()
	for i := range c.steps {
		at = &c.steps[i]
		what := r.play(at)
		if what == "" {
			what = r.checkInvariants()
		}
		if what != "" {
			return r.fail(at, what)
		}
	}
	return nil
}

type slotRound struct {
	slot  int
	round uint64
}

type ask struct {
	slotRound
	node int
}

type runner struct {
	c       *Case
	cluster Cluster
	down    map[int]bool

	proposed map[string]bool
	chosen   map[int]string         // first value that any node learned, by slot
	learned  map[int]map[int]string // each node's learned values at the last check
	rounds   map[slotRound]string   // value that each round proposed in each slot
	votes    map[ask]string         // value that each node voted for in a fast round
	asked    map[ask]bool           // votes that each node has been asked to cast
}

func (r *runner) fail(s *step, what string) error {
	return &Error{r.c.Name, s.line, strings.Join(s.words, " "), what}
}

// play executes a step. It returns a description of the failure, or "" on success.
func (r *runner) play(s *step) string {
	w := s.words
	switch w[0] {
	case "propose":
		r.proposed[w[2]] = true
		r.cluster.Propose(r.nodes(w[1])[0], w[2])
	case "again":
		r.cluster.Again(r.nodes(w[1])[0])
	case "sync":
		for _, n := range r.nodes(w[1]) {
			r.cluster.Sync(n)
		}
	case "crash":
		n := r.nodes(w[1])[0]
		r.down[n] = true
		delete(r.learned, n)
		r.cluster.Crash(n)
	case "restart":
		n := r.nodes(w[1])[0]
		delete(r.down, n)
		r.cluster.Restart(n)
	case "wait":
		r.cluster.Time()
	case "settle":
		return r.settle()
	case "expect":
		return r.expect(w[1:])
	default:
		return r.move(w)
	}
	return ""
}

// nodes returns the node that word names, or every running node if word is "all".
func (r *runner) nodes(word string) (nodes []int) {
	if word != "all" {
		n, _ := number(word, r.c.Nodes)
		return []int{n}
	}
	for n := 1; n <= r.c.Nodes; n++ {
		if !r.down[n] {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// move delivers, repeats or drops the matching messages that are currently on the network.
func (r *runner) move(w []string) string {
	times, words := 1, w[1:]
	if w[0] == "repeat" {
		times, _ = number(w[1], 100)
		words = w[2:]
	}
	p, _ := r.c.parsePattern(words)
	n := 0
	for i, left := 0, len(r.cluster.Net()); left > 0; left-- { // skips messages sent during this loop
		m := r.cluster.Net()[i]
		if !p.matches(&m) {
			i++
			continue
		}
		n++
		switch w[0] {
		case "drop":
			r.cluster.Drop(i)
		case "repeat":
			r.note(&m)
			for range times {
				r.cluster.Repeat(i)
			}
			i++
		default:
			r.note(&m)
			r.cluster.Deliver(i)
		}
		if what := r.checkInvariants(); what != "" {
			return what
		}
	}
	if n == 0 && (w[0] == "deliver" || w[0] == "repeat") {
		return "no message matches; the network holds " + r.show()
	}
	return ""
}

// note records that the recipient of an Accept was asked to vote.
func (r *runner) note(m *Message) {
	if m.Kind == Accept {
		r.asked[ask{slotRound{m.Slot, m.Round}, m.To}] = true
	}
}

func (r *runner) settle() string {
	delivered := 0
	for range settleRounds {
		for len(r.cluster.Net()) > 0 {
			if delivered++; delivered > settleMessagesMax {
				return fmt.Sprintf("the cluster did not settle after %d messages", settleMessagesMax)
			}
			r.note(&r.cluster.Net()[0])
			r.cluster.Deliver(0)
			for _, n := range r.nodes("all") {
				r.cluster.Sync(n)
			}
			if what := r.checkInvariants(); what != "" {
				return what
			}
		}
		r.cluster.Time()
		for _, n := range r.nodes("all") {
			r.cluster.Sync(n)
		}
	}
	return r.checkInvariants()
}

func (r *runner) expect(w []string) string {
	if w[0] == "learned" {
		for _, n := range r.nodes(w[1]) {
			got := values(r.cluster.Learned(n))
			if w[2] == "nothing" && len(got) > 0 {
				return fmt.Sprintf("node %d has learned %v", n, got)
			}
			if w[2] != "nothing" && !slices.Contains(got, w[2]) && (w[2] != "something" || len(got) == 0) {
				return fmt.Sprintf("node %d has learned %v", n, got)
			}
		}
		return ""
	}
	no := w[0] == "no"
	if no {
		w = w[1:]
	}
	p, _ := r.c.parsePattern(w)
	net := r.cluster.Net()
	switch i := slices.IndexFunc(net, func(m Message) bool { return p.matches(&m) }); {
	case no && i >= 0:
		return "unexpected message on the network: " + text(&net[i])
	case !no && i < 0:
		return "no message matches; the network holds " + r.show()
	}
	return ""
}

// values returns the values in slot order, without no-ops.
func values(slots map[int]string) (all []string) {
	for _, s := range slices.Sorted(maps.Keys(slots)) {
		if slots[s] != Noop {
			all = append(all, slots[s])
		}
	}
	return all
}

// checkInvariants returns a description of the first violated invariant, or "" if all hold.
func (r *runner) checkInvariants() string {
	net := r.cluster.Net()
	for _, kind := range []Kind{Accept, Accepted} {
		// Check Accepts first, because a proposer may send its own vote before its Accept.
		for _, m := range net {
			if m.Kind == kind {
				if what := r.checkMessage(&m); what != "" {
					return what
				}
			}
		}
	}
	for _, n := range r.nodes("all") {
		now := r.cluster.Learned(n)
		for s, v := range now {
			if !r.proposed[v] {
				return fmt.Sprintf("node %d has learned %q in slot %d, which was never proposed", n, v, s)
			}
			if was, ok := r.chosen[s]; ok && was != v {
				return fmt.Sprintf("agreement: node %d has learned %q in slot %d, where %q was chosen", n, v, s, was)
			}
			r.chosen[s] = v
		}
		for s, v := range r.learned[n] {
			if now[s] != v {
				return fmt.Sprintf("node %d had learned %q in slot %d, but now reports %q", n, v, s, now[s])
			}
		}
		r.learned[n] = now
	}
	return ""
}

func (r *runner) checkMessage(m *Message) string {
	switch m.Kind {
	case Accept:
		k := slotRound{m.Slot, m.Round}
		if was, ok := r.rounds[k]; ok && was != m.Value && !m.Fast {
			return fmt.Sprintf("round %#x proposes %q in slot %d, but already proposed %q there", m.Round, m.Value,
				m.Slot, was)
		}
		r.rounds[k] = m.Value
		r.asked[ask{k, m.From}] = true
	case Accepted:
		for s := m.Slot; s <= max(m.Slot, m.Last); s++ {
			if !r.asked[ask{slotRound{s, m.Round}, m.From}] {
				return fmt.Sprintf("node %d reports a vote in slot %d at round %#x, but received no such Accept",
					m.From, s, m.Round)
			}
		}
		if m.Fast && m.Value != "" {
			k := ask{slotRound{m.Slot, m.Round}, m.From}
			if was, ok := r.votes[k]; ok && was != m.Value {
				return fmt.Sprintf("node %d reports a vote for %q in slot %d at round %#x, but already voted for %q",
					m.From, m.Value, m.Slot, m.Round, was)
			}
			r.votes[k] = m.Value
		}
	}
	return ""
}

func (r *runner) show() string {
	var all []string
	for _, m := range r.cluster.Net() {
		all = append(all, text(&m))
	}
	if len(all) == 0 {
		return "nothing"
	}
	return strings.Join(all, ", ")
}

func text(m *Message) string {
	s := fmt.Sprintf("%s %d->%d", m.Kind, m.From, m.To)
	if m.Kind == Accept {
		s += fmt.Sprintf(" of %s in slot %d", m.Value, m.Slot)
	}
	return s
}
