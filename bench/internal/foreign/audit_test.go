package foreign

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/system"
)

// TestRegisterAgreesWithPorcupine compares the verdicts on random histories. A wrong comparison in the zones would
// cause false alarms or hide violations. The times are small, so that many are equal.
func TestRegisterAgreesWithPorcupine(t *testing.T) {
	model := porcupine.Model{
		Init: func() any { return absent },
		Step: func(state, input, _ any) (bool, any) {
			o := input.(op)
			return o.Kind != read || o.Stamp == state, o.Stamp
		},
	}
	rng := rand.New(rand.NewPCG(1, 2))
	verdicts := map[bool]int{}
	for range 20_000 {
		var ops []op
		var theirs []porcupine.Operation
		stamps := []load.Stamp{absent}
		writes, span := 1+rng.IntN(4), 3+rng.Int64N(20)
		for i := range writes + 1 + rng.IntN(4) {
			o := op{Invoke: rng.Int64N(span), Kind: read, Stamp: stamps[rng.IntN(len(stamps))]}
			o.Return = o.Invoke + rng.Int64N(8)
			if i < writes {
				o.Stamp, o.Kind = load.Stamp(i), []kind{acked, acked, acked, acked, unknown, unknown, failed}[rng.IntN(7)]
				stamps = append(stamps, o.Stamp)
			}
			if o.Kind == unknown {
				o.Return = never
			}
			if ops = append(ops, o); o.Kind != failed {
				theirs = append(theirs, porcupine.Operation{Input: o, Call: o.Invoke, Return: o.Return})
			}
		}
		r := newRegister(ops)
		stale, _ := r.stale()
		got, want := stale+len(r.wrong) == 0, porcupine.CheckOperations(model, theirs)
		if got != want {
			t.Fatalf("linearizable is %t, but porcupine says %t: %+v", got, want, ops)
		}
		if len(r.wrong) == 0 {
			verdicts[got]++
		}
	}
	if verdicts[true] < 2000 || verdicts[false] < 2000 {
		t.Errorf("the histories are one-sided: %v", verdicts)
	}
}

func put(stamp load.Stamp, from, to int64) op { return op{from, to, stamp, 0, acked} }
func get(stamp load.Stamp, from, to int64) op { return op{from, to, stamp, 0, read} }
func timedOut(stamp load.Stamp, at int64) op  { return op{at, never, stamp, 0, unknown} }

// TestFinalValue checks which final values count as losses. Several legal outcomes look like one.
func TestFinalValue(t *testing.T) {
	for _, c := range []struct {
		name               string
		ops                []op
		final              load.Stamp
		lost, wrong, stale int
	}{
		{"the last write", []op{put(1, 1, 2), put(2, 3, 4)}, 2, 0, 0, 0},
		{"concurrent writes", []op{put(1, 1, 5), put(2, 3, 4)}, 1, 0, 0, 0},
		{"a write lands long after its timeout", []op{timedOut(1, 1), put(2, 3, 4)}, 1, 0, 0, 0},
		{"a write never lands", []op{timedOut(1, 1)}, absent, 0, 0, 0},
		{"two lost", []op{put(1, 1, 2), put(2, 3, 4), put(3, 5, 6)}, 1, 2, 0, 1},
		{"the key is gone", []op{put(1, 1, 2), put(2, 3, 4)}, absent, 2, 0, 1},
		{"a write lands twice", []op{timedOut(1, 1), get(1, 2, 3), put(2, 4, 5)}, 1, 1, 0, 1},
		{"a stale read", []op{put(1, 1, 2), put(2, 3, 4), get(1, 5, 6)}, 2, 0, 0, 1},
		{"a refused write lands", []op{{1, 2, 1, 0, failed}}, 1, 0, 1, 0},
		{"a corrupt value", []op{put(1, 1, 2)}, garbled, 0, 1, 0},
	} {
		var f findings
		f.check(newHistory(opsMax), 0, c.ops, []op{get(c.final, 100, 101)})
		if f.Lost != c.lost || f.Wrong != c.wrong || f.Stale != c.stale {
			t.Errorf("%s: %+v", c.name, f)
		}
	}
}

// TestFullHistory checks that a history past its limit stays small, raises no false alarm, and still finds a loss.
func TestFullHistory(t *testing.T) {
	h := newHistory(10)
	const last = 1000
	record := func(o op) {
		for o.Invoke = h.now(); o.Return <= o.Invoke; {
			o.Return = h.now()
		}
		h.add(o)
	}
	for stamp := range load.Stamp(last + 1) {
		record(put(stamp, 0, 0))
		record(get(stamp, 0, 0))
	}
	ops := h.byKey()[0]
	if len(ops) > 25 {
		t.Fatalf("%d operations are kept", len(ops))
	}
	for final, lost := range map[load.Stamp]bool{last: false, last - 1: true, last / 2: true, 1: true, absent: true} {
		var f findings
		f.check(h, 0, ops, []op{get(final, h.now(), h.now())})
		if f.Lost > 0 != lost || f.Wrong+f.Stale > 0 {
			t.Errorf("final value %d: %+v", final, f)
		}
	}
}

// TestVerdict checks that a system is judged by its promises, and that an unfinished audit is never ok.
func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		f                     findings
		promised              bool
		verdict, linearizable string
	}{
		{findings{}, true, result.OK, result.OK},
		{findings{Stale: 1, Stales: []string{"x"}}, true, result.Violated, result.Violated},
		{findings{Stale: 1, Stales: []string{"x"}}, false, result.OK, result.Stale},
		{findings{Lost: 1}, false, result.Violated, result.Violated},
		{findings{Incomplete: "down"}, true, result.Unchecked, result.Unchecked},
		{findings{Incomplete: "down", Lost: 1}, true, result.Violated, result.Violated},
	} {
		out := &result.Result{System: &result.System{Linearizable: c.promised}}
		c.f.Ops, c.f.Cut = 1, never
		c.f.report(out)
		if out.Safety.Verdict != c.verdict || out.Safety.Linearizable != c.linearizable {
			t.Errorf("%+v, promised %t: %+v", c.f, c.promised, out.Safety)
		}
	}
}

// TestGreeting checks that a program of another version, or no adapter at all, is refused with the remedy.
func TestGreeting(t *testing.T) {
	if err := checkGreeting("p", greeting); err != nil {
		t.Error(err)
	}
	for line, want := range map[string]string{greetingPrefix + "0\n": "make systems", "usage\n": "ServeSystems"} {
		if err := checkGreeting("p", line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", line, err)
		}
	}
}

// scripted is a system whose reads return the given values in turn, and then fail.
type scripted struct {
	system.System
	system.Client
	values [][]byte
}

func (s *scripted) Dial(context.Context, system.Cluster, int) (system.Client, error) { return s, nil }
func (s *scripted) Close() error                                                     { return nil }

func (s *scripted) Get(context.Context, string, bool) (value []byte, err error) {
	if len(s.values) == 0 {
		return nil, errors.New("down")
	}
	value, s.values = s.values[0], s.values[1:]
	return value, nil
}

// TestReadBack checks that one stale read during the audit is not reported as a loss, and that a cluster that is down
// leaves the audit incomplete.
func TestReadBack(t *testing.T) {
	t.Parallel()
	var values load.Values
	written := values.Append(nil, 1)
	for _, c := range []struct {
		reads        [][]byte
		linearizable bool
		lost         int
		incomplete   bool
	}{
		{[][]byte{written}, false, 0, false},
		{[][]byte{nil, written}, false, 0, false},
		{[][]byte{nil, nil}, false, 1, false},
		{[][]byte{nil}, false, 0, true},
		{[][]byte{nil}, true, 1, true},
		{nil, true, 0, true},
	} {
		g := &generator{system: &scripted{values: c.reads}, history: newHistory(opsMax), values: []load.Values{values},
			spec: generatorSpec{GiveUp: time.Millisecond, Linearizable: c.linearizable}}
		g.history.add(put(1, -2, -1))
		if f := g.audit(t.Context(), 0); f.Lost != c.lost || f.Incomplete != "" != c.incomplete {
			t.Errorf("%+v: %+v", c, f)
		}
	}
}
