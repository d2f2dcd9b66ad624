package linearizability

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// BySlot checks the history using the slot numbers in the replies.
func (h *History) BySlot() *Report {
	r := &Report{}
	h.order(r)
	h.once(r)
	for _, key := range h.sortedKeys() {
		h.execute(r, key)
	}
	return r
}

func (h *History) sortedKeys() []uint64 {
	return slices.Sorted(maps.Keys(h.keys))
}

// order checks that log order agrees with real time. It visits the calls by send time and tracks, for each group, the
// highest log position among the calls that had already returned. Checking groups separately is enough, because each
// key belongs to one group.
func (h *History) order(r *Report) {
	var sent []int32
	for i := range h.calls {
		if !h.calls[i].unknown {
			sent = append(sent, int32(i))
		}
	}
	arrived := slices.Clone(sent)
	slices.SortFunc(sent, func(a, b int32) int { return cmp.Compare(h.calls[a].invoke, h.calls[b].invoke) })
	slices.SortFunc(arrived, func(a, b int32) int { return cmp.Compare(h.calls[a].ret, h.calls[b].ret) })
	highest := map[wire.GroupID]*call{}
	for _, i := range sent {
		c := &h.calls[i]
		for len(arrived) > 0 && h.calls[arrived[0]].ret < c.invoke {
			a := &h.calls[arrived[0]]
			if h := highest[a.group]; h == nil || a.place().compare(h.place()) > 0 {
				highest[a.group] = a
			}
			arrived = arrived[1:]
		}
		r.Calls++
		holder := highest[c.group]
		behind := holder != nil && c.place().compare(holder.place()) < 0
		switch {
		case c.kind == history.Stale:
			r.Stale++
			if behind {
				r.Behind++
			}
		case behind:
			r.find("order: {%s} was sent after {%s} had ended, but lies before it in the log", c.name(), holder.name())
		}
	}
}

// once checks that no log position or sequence number was acknowledged twice.
func (h *History) once(r *Report) {
	var blocks []*call
	for i := range h.calls {
		if c := &h.calls[i]; c.kind == history.Commands && !c.unknown {
			blocks = append(blocks, c)
		}
	}
	slices.SortFunc(blocks, func(a, b *call) int { return cmp.Or(cmp.Compare(a.group, b.group), a.place().compare(b.place())) })
	for i, c := range blocks[min(1, len(blocks)):] {
		// The client library packs single commands into blocks, so calls of one session may share a position.
		if last := blocks[i]; c.group == last.group && c.place() == last.place() && (c.session == 0 || c.session != last.session) {
			r.find("once: {%s} and {%s} have the same position in the log", last.name(), c.name())
		}
	}
	slices.SortFunc(blocks, func(a, b *call) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.session, b.session), cmp.Compare(a.first, b.first))
	})
	for i, c := range blocks[min(1, len(blocks)):] {
		if last := blocks[i]; c.session != 0 && last.group == c.group && last.session == c.session && c.first < last.first+uint64(last.count) {
			r.find("once: {%s} and {%s} share sequence numbers", last.name(), c.name())
		}
	}
}

// replay replays one key's operations in log order.
type replay struct {
	h       *History
	r       *Report
	state   state
	begun   bool
	last    *event  // the most recent write, or nil if there is none or it is not known
	open    []int64 // send times of the writes with an unknown outcome, sorted
	maybe   []*event
	missing uint64 // number of missing versions attributed to those writes so far
	jumped  bool   // see restoreJump
}

// execute replays the operations on a key and checks their results.
func (h *History) execute(r *Report, key uint64) {
	events := h.keys[key]
	c := replay{h: h, r: r, state: state{known: true}, begun: h.fresh}
	var known []*event
	for i := range events {
		e := &events[i]
		of := &h.calls[e.call]
		switch {
		case h.uncertain(of):
			if e.Writes() {
				c.maybe = append(c.maybe, e)
				c.open = append(c.open, of.invoke)
			}
		case of.invoke < h.cut:
			known = append(known, e)
		}
	}
	slices.Sort(c.open)
	slices.SortStableFunc(known, func(a, b *event) int {
		x, y := &h.calls[a.call], &h.calls[b.call]
		return cmp.Or(x.place().compare(y.place()), cmp.Compare(x.first, y.first), cmp.Compare(a.At, b.At))
	})
	for _, e := range known {
		r.Ops++
		c.step(e)
	}
	if len(known) > 0 {
		r.Keys++
	}
}

// step checks the next operation. After a violation, it continues from the state that the client saw.
func (c *replay) step(e *event) {
	if !c.begun {
		c.begun, c.state = true, state{version: before(&e.Op)}
	}
	had := before(&e.Op)
	if !c.h.fresh && !c.jumped && c.last == nil && restoreJump(c.state.version, had) {
		c.jumped = true
		c.state = state{version: had}
	}
	gap := had - c.state.version
	if gap == 0 || gap > 1<<63 { // the version is as expected, or went backwards
		next, want, ok := step(c.state, &e.Op)
		if !ok {
			c.find(e, want)
			next = learn(c.state, &e.Op)
		} else if e.Wrote != 0 && c.last != nil && e.Wrote != c.h.calls[c.last.call].slot {
			c.r.find("results: {%s} reports slot %d as the last write, but the last write was {%s}", c.h.name(e), e.Wrote, c.h.name(c.last))
		}
		c.advance(e, next)
		return
	}
	// Some versions are missing. Writes with an unknown outcome may have created them.
	ret := c.h.calls[e.call].ret
	could := uint64(sort.Search(len(c.open), func(i int) bool { return c.open[i] >= ret }))
	if c.missing += gap; c.missing > could {
		c.missing = could
		_, want, _ := step(c.state, &e.Op)
		c.find(e, want)
	} else if pre := (state{version: had}); !possible(&e.Op) || !c.explained(e) {
		_, want, _ := step(pre, &e.Op)
		c.find(e, want)
	}
	c.advance(e, learn(c.state, &e.Op))
	if !wrote(&e.Op) {
		c.last = nil // the last write is one of the missing versions
	}
}

func (c *replay) advance(e *event, next state) {
	c.state = next
	if wrote(&e.Op) {
		c.last = e
	}
}

// explained reports whether the value that e read after missing versions could come from a write with an unknown
// outcome.
func (c *replay) explained(e *event) bool {
	if e.Kind != kv.OpGet {
		return true
	}
	got := result(&e.Op)
	return slices.ContainsFunc(c.maybe, func(m *event) bool { return could(&m.Op, got) })
}

func (c *replay) find(e *event, want outcome) {
	after := "the beginning"
	if c.last != nil {
		after = "{" + c.h.name(c.last) + "}"
	}
	if c.state.known {
		c.r.find("results: {%s} after %s, which left %v: expected (%v)", c.h.name(e), after, c.state, want)
		return
	}
	c.r.find("results: {%s} after %s, which left version %d: this result is impossible", c.h.name(e), after, c.state.version)
}
