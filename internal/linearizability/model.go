package linearizability

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/kv"
)

// state is the checker's knowledge of a key. The version is always known, but the value may not be.
type state struct {
	version uint64
	known   bool // whether present and value are valid
	present bool
	value   history.Value
}

func (s state) String() string {
	switch {
	case !s.known:
		return fmt.Sprintf("version %d", s.version)
	case !s.present:
		return fmt.Sprintf("version %d, no value", s.version)
	}
	return fmt.Sprintf("version %d, value %v", s.version, s.value)
}

// outcome is an operation's result, normalized for comparison.
type outcome struct {
	status  kv.Status
	version uint64
	value   history.Value
}

func result(o *history.Op) outcome { return outcome{o.Status, o.Version, nonempty(o.Value)} }

// nonempty maps an empty value to None, because results do not distinguish the two.
func nonempty(v history.Value) history.Value {
	if v.Size <= 1 {
		return history.None
	}
	return v
}

func (t outcome) String() string {
	s := fmt.Sprintf("%v, version %d", t.status, t.version)
	if t.value != history.None {
		s += fmt.Sprintf(", value %v", t.value)
	}
	return s
}

// execute applies an operation to a state whose value is known, and returns the next state and the expected result.
func execute(s state, o *history.Op) (state, outcome) {
	write := func(present bool, v history.Value) state { return state{s.version + 1, true, present, v} }
	switch o.Kind {
	case kv.OpPut:
		next := write(true, o.Arg)
		return next, outcome{kv.StatusOK, next.version, history.None}
	case kv.OpGet:
		if !s.present {
			return s, outcome{kv.StatusNotFound, s.version, history.None}
		}
		return s, outcome{kv.StatusOK, s.version, nonempty(s.value)}
	case kv.OpDelete:
		if !s.present {
			return s, outcome{kv.StatusNotFound, s.version, history.None}
		}
		next := write(false, history.None)
		return next, outcome{kv.StatusOK, next.version, history.None}
	case kv.OpCAS:
		expect := o.Old != history.None
		if s.present == expect && (!expect || s.value == o.Old) {
			next := write(true, o.Arg)
			return next, outcome{kv.StatusOK, next.version, history.None}
		}
		return s, outcome{kv.StatusMismatch, s.version, nonempty(s.value)}
	}
	if s.present && s.value.Size != 9 {
		return s, outcome{kv.StatusBadValue, s.version, history.None}
	}
	next := write(true, history.Int(s.value.Bits+uint64(o.Delta)))
	return next, outcome{kv.StatusOK, next.version, next.value}
}

// wrote reports whether an operation's result shows that it changed its key.
func wrote(o *history.Op) bool { return o.Writes() && o.Status == kv.StatusOK }

// restoreJump reports whether a key's version may have gone from one number to the other because the store was restored
// before the history began. A restored value keeps its version, and its first write counts from a much higher one.
func restoreJump(from, to uint64) bool { return to > from && to-from >= 1<<21 }

// before returns the version that the key had before an operation, according to the operation's result.
func before(o *history.Op) uint64 {
	if wrote(o) {
		return o.Version - 1 // an invalid write with version 0 wraps around and matches no state
	}
	return o.Version
}

// step checks an operation's result against the preceding state s and returns the next state. If the result contradicts
// s, ok is false and want holds the expected result, as far as it is known.
func step(s state, o *history.Op) (next state, want outcome, ok bool) {
	got := result(o)
	if !s.known {
		return learn(s, o), outcome{version: s.version}, before(o) == s.version && possible(o)
	}
	next, want = execute(s, o)
	if got.status == kv.StatusTooLarge && want.value != history.None && want.version == s.version {
		got = want // the value was too large for the reply
	}
	return next, want, got == want
}

// possible reports whether the operation's status is valid for its kind in at least one state.
func possible(o *history.Op) bool {
	switch o.Status {
	case kv.StatusOK:
		return true
	case kv.StatusNotFound:
		return o.Kind == kv.OpGet || o.Kind == kv.OpDelete
	case kv.StatusMismatch:
		return o.Kind == kv.OpCAS
	case kv.StatusBadValue:
		return o.Kind == kv.OpIncr
	case kv.StatusTooLarge:
		return o.Kind == kv.OpGet || o.Kind == kv.OpCAS
	}
	return false
}

// learn infers the state after an operation from the operation's result alone.
func learn(s state, o *history.Op) state {
	next := state{version: o.Version, known: true, present: true}
	switch {
	case o.Status == kv.StatusNotFound, o.Kind == kv.OpDelete && o.Status == kv.StatusOK:
		next.present = false
	case o.Status == kv.StatusOK && (o.Kind == kv.OpPut || o.Kind == kv.OpCAS):
		next.value = o.Arg
	case o.Status == kv.StatusOK:
		next.value = o.Value // get or incr
	case o.Status == kv.StatusMismatch && o.Value.Size > 1:
		next.value = o.Value
	default: // after a failed cas, an empty value could also mean that the key is absent
		return state{version: o.Version}
	}
	return next
}

// could reports whether a get that directly follows the write o could return got.
func could(o *history.Op, got outcome) bool {
	switch o.Kind {
	case kv.OpDelete:
		return got.status == kv.StatusNotFound
	case kv.OpIncr:
		return got.status == kv.StatusOK && got.value.Size == 9
	}
	return got.status == kv.StatusTooLarge || got.status == kv.StatusOK && got.value == nonempty(o.Arg)
}
