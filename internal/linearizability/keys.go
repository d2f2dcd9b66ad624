package linearizability

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/paxbench/paxbench/engine/history"
)

// windowOps is the number of operations that porcupine checks at a time. A window grows beyond it rather than split the
// operations of one version. Porcupine keeps a set of operations per step, so memory and time are quadratic in the
// window size.
const windowOps = 2000

// ByKey checks each key's operations with porcupine, without using slot numbers. It spends at most limit on all keys
// together.
func (h *History) ByKey(limit time.Duration) *Report {
	r := &Report{}
	end := time.Now().Add(limit)
	for _, key := range h.sortedKeys() {
		ops := h.opsWithoutSlots(key)
		if len(ops.known) == 0 {
			continue
		}
		if time.Until(end) <= 0 {
			r.Untried++
			continue
		}
		h.realTime(r, &ops)
		decided := true
		for _, w := range ops.windows() {
			decided = h.window(r, &ops, w, time.Until(end)) && decided
		}
		if decided {
			r.Keys++
		} else {
			r.Undecided++
		}
	}
	return r
}

// keyOps holds the operations on one key that can be checked without slot numbers.
type keyOps struct {
	known []*event // operations with a known result, sorted by the version in the result
	maybe []*event // writes whose outcome is unknown
	fresh bool
}

// opsWithoutSlots returns the operations on a key that ByKey checks. It omits stale queries, because real time does not
// constrain their results.
func (h *History) opsWithoutSlots(key uint64) keyOps {
	ops := keyOps{fresh: h.fresh}
	events := h.keys[key]
	for i := range events {
		e := &events[i]
		c := &h.calls[e.call]
		switch {
		case c.kind == history.Stale:
		case h.uncertain(c):
			if e.Writes() {
				ops.maybe = append(ops.maybe, e)
			}
		case c.invoke < h.cut:
			ops.known = append(ops.known, e)
		}
	}
	slices.SortStableFunc(ops.known, func(a, b *event) int { return cmp.Compare(a.Version, b.Version) })
	return ops
}

// realTime checks that version order agrees with real time: an operation that starts after another has ended must not
// see a lower version.
func (h *History) realTime(r *Report, ops *keyOps) {
	// latest is the last operation sent among all lower versions. candidate also considers the current version.
	var latest, candidate *event
	for i, e := range ops.known {
		if i > 0 && e.Version != ops.known[i-1].Version {
			latest = candidate
		}
		if latest != nil && h.calls[e.call].ret < h.calls[latest.call].invoke {
			r.find("versions: {%s} ended before {%s} was sent, but the later operation saw an older version", h.name(e),
				h.name(latest))
		}
		if candidate == nil || h.calls[e.call].invoke > h.calls[candidate.call].invoke {
			candidate = e
		}
	}
}

// windows splits the known operations into windows of consecutive versions.
func (o *keyOps) windows() (out [][]*event) {
	from := 0
	for i, e := range o.known {
		jumps := !o.fresh && from == 0 && i > 0 && o.known[i-1].Version == o.known[0].Version &&
			restoreJump(o.known[0].Version, e.Version) && readsFirst(o.known)
		if jumps || i-from >= windowOps && e.Version != o.known[i-1].Version {
			out = append(out, o.known[from:i])
			from = i
		}
	}
	return append(out, o.known[from:])
}

// input is an operation in the form that the porcupine model takes.
type input struct {
	e       *event
	unknown bool
}

// window checks one window of operations with porcupine. It returns false if time ran out.
func (h *History) window(r *Report, ops *keyOps, known []*event, left time.Duration) (decided bool) {
	if left <= 0 {
		return false
	}
	first := known[0].Version
	start := state{version: first, known: false}
	switch {
	case known[0] == ops.known[0] && ops.fresh:
		start = state{known: true}
	case !readsFirst(known):
		start.version = first - 1
	}
	var list []porcupine.Operation
	until := int64(0)
	for _, e := range known {
		c := &h.calls[e.call]
		until = max(until, c.ret)
		list = append(list, porcupine.Operation{ClientId: int(c.client), Input: input{e: e}, Call: c.invoke,
			Return: c.ret})
	}
	if gaps(known, start.version) {
		for _, e := range ops.maybe {
			if c := &h.calls[e.call]; c.invoke <= until {
				list = append(list, porcupine.Operation{ClientId: int(c.client), Input: input{e, true}, Call: c.invoke,
					Return: math.MaxInt64})
			}
		}
	}
	r.Ops += len(known)
	model := newModel(start, known)
	verdict, info := porcupine.CheckOperationsVerbose(model, list, left)
	switch verdict {
	case porcupine.Ok:
		return true
	case porcupine.Unknown:
		return false
	}
	h.explain(r, model, known, start, info)
	return true
}

// readsFirst reports whether the window's lowest version was only read, not written, by the window's operations.
func readsFirst(known []*event) bool {
	for _, e := range known {
		if e.Version != known[0].Version {
			break
		}
		if wrote(&e.Op) {
			return false
		}
	}
	return true
}

// gaps reports whether some version above from, up to the window's last, was not written by any known operation.
func gaps(known []*event, from uint64) bool {
	written, prior := uint64(0), from
	for _, e := range known {
		if wrote(&e.Op) && e.Version != prior {
			written++
			prior = e.Version
		}
	}
	return known[len(known)-1].Version-from > written
}

// model is the porcupine model of one key within one window.
type model struct {
	last    uint64
	written map[uint64]bool // versions written by known operations
	seen    map[uint64]int  // for each version, the number of known operations that saw it without writing
}

// modelState is the key's state, plus the number of readers of its current version that the search has placed. All of
// those readers must be placed before the next write. Without this rule, porcupine would place the write first,
// backtrack only when a skipped reader's interval ended, and try every combination of such mistakes.
type modelState struct {
	state
	placed int
}

func newModel(start state, known []*event) porcupine.Model {
	m := &model{last: known[len(known)-1].Version, written: map[uint64]bool{}, seen: map[uint64]int{}}
	for _, e := range known {
		if wrote(&e.Op) {
			m.written[e.Version] = true
		} else {
			m.seen[e.Version]++
		}
	}
	return porcupine.Model{
		Init:  func() any { return modelState{state: start} },
		Step:  func(s, in, _ any) (bool, any) { return m.step(s.(modelState), in.(input)) },
		Equal: func(a, b any) bool { return a.(modelState) == b.(modelState) },
		Hash: func(s any) uint64 {
			v := s.(modelState)
			return (v.version*0x9e3779b97f4a7c15^v.value.Bits)*0x9e3779b97f4a7c15 + uint64(v.placed)
		},
	}
}

func (m *model) step(now modelState, op input) (bool, modelState) {
	if op.unknown {
		return m.maybeStep(now, op.e)
	}
	next, _, ok := step(now.state, &op.e.Op)
	if !wrote(&op.e.Op) {
		return ok, modelState{next, now.placed + 1}
	}
	return ok && now.placed == m.seen[now.version], modelState{state: next}
}

// maybeStep applies an operation whose outcome is unknown. The operation may take effect only where a version is
// missing. Once the window's last version is reached, it may also have had no effect.
func (m *model) maybeStep(s modelState, e *event) (bool, modelState) {
	switch {
	case s.version >= m.last:
		return true, s
	case m.written[s.version+1] || s.placed != m.seen[s.version]:
		return false, s
	case s.known:
		next, _ := execute(s.state, &e.Op)
		return next.version != s.version, modelState{state: next}
	}
	next := state{version: s.version + 1}
	if e.Arg != history.None {
		next.known, next.present, next.value = true, true, e.Arg
	}
	return true, modelState{state: next}
}

// explain reports that a window has no linearization. The finding shows how far the longest partial linearization got,
// and the operations that could not follow it.
func (h *History) explain(r *Report, model porcupine.Model, known []*event, start state, info porcupine.LinearizationInfo) {
	var longest []porcupine.Operation
	for _, part := range info.PartialLinearizationsOperations() {
		for _, p := range part {
			if len(p) > len(longest) {
				longest = p
			}
		}
	}
	in := map[*event]bool{}
	s := any(modelState{state: start})
	for _, op := range longest {
		in[op.Input.(input).e] = true
		_, s = model.Step(s, op.Input, nil)
	}
	var rest []*event
	for _, e := range known {
		if !in[e] {
			rest = append(rest, e)
		}
	}
	slices.SortFunc(rest, func(a, b *event) int { return cmp.Compare(h.calls[a.call].ret, h.calls[b.call].ret) })
	var names []string
	for _, e := range rest[:min(3, len(rest))] {
		names = append(names, "{"+h.name(e)+"}")
	}
	behind := "the beginning"
	if n := len(longest); n > 0 {
		behind = fmt.Sprintf("%d operations, the last {%s},", n, h.name(longest[n-1].Input.(input).e))
	}
	r.find("porcupine: no order of the operations on %s agrees with real time and results: "+
		"after %s the key has %v, and none of these can come next: %s",
		h.keyName(known[0].Key), behind, s.(modelState).state, strings.Join(names, ", "))
}
