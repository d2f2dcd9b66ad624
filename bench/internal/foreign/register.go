package foreign

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/paxbench/paxbench/bench/load"
)

// This file checks the history of one key.
//
// Every write has a unique value, so each read identifies its write. In any valid order, a write and its reads come
// together, with the write first. Call such a group a zone. Zone A must come before zone B if one of A's operations
// returned before one of B's was sent. The history is linearizable unless a read precedes its own write, or two zones
// must each come before the other (Gibbons and Korach, "Testing Shared Memories", 1997). That takes O(n log n) time to
// decide, however many writes have an unknown outcome.

// zone is a write together with the reads that returned its value.
type zone struct {
	write       op
	firstReturn int64 // the value had been written by this time
	lastInvoke  int64 // the value was still there after this time
}

// register is the history of one key.
type register struct {
	zones  []*zone // ordered by firstReturn
	values map[load.Stamp]*zone
	reads  []op // the reads that belong to a zone
	wrong  []string
}

func newRegister(ops []op) *register {
	const before = math.MinInt64
	initial := &zone{op{Invoke: before, Return: before, Stamp: absent}, before, before}
	r := &register{zones: []*zone{initial}, values: map[load.Stamp]*zone{absent: initial}}
	for _, o := range ops {
		if o.Kind == read {
			continue
		}
		z := &zone{o, o.Return, o.Invoke}
		if r.values[o.Stamp] = z; o.Kind != failed {
			r.zones = append(r.zones, z)
		}
	}
	for _, o := range ops {
		if o.Kind != read {
			continue
		}
		if why := r.impossible(o); why != "" {
			r.wrong = append(r.wrong, why)
			continue
		}
		z := r.values[o.Stamp]
		z.firstReturn, z.lastInvoke = min(z.firstReturn, o.Return), max(z.lastInvoke, o.Invoke)
		r.reads = append(r.reads, o)
	}
	slices.SortFunc(r.zones, func(a, b *zone) int { return cmp.Compare(a.firstReturn, b.firstReturn) })
	return r
}

// impossible explains why not even a stale read may return what o returned. It returns "" if one may.
func (r *register) impossible(o op) string {
	switch z := r.values[o.Stamp]; {
	case z == nil:
		return "a read returned a value that was never written to this key"
	case z.write.Kind == failed:
		return fmt.Sprintf("a read returned %s, which the client had reported as not executed", valueName(o.Stamp))
	case o.Return < z.write.Invoke:
		return fmt.Sprintf("a read returned %s before that write was sent", valueName(o.Stamp))
	}
	return ""
}

// latest returns a function that finds, among the zones whose value had been written before a given time, the one with
// the greatest rank.
func (r *register) latest(rank func(*zone) int64) func(before int64) *zone {
	best := slices.Clone(r.zones)
	for i := 1; i < len(best); i++ {
		if rank(best[i]) <= rank(best[i-1]) {
			best[i] = best[i-1]
		}
	}
	return func(before int64) *zone {
		n := sort.Search(len(r.zones), func(i int) bool { return r.zones[i].firstReturn >= before })
		return best[max(n-1, 0)] // the initial zone precedes everything
	}
}

// conflict returns two zones that must each come before the other, or nil if there are none.
func (r *register) conflict() (a, b *zone) {
	latest := r.latest(func(z *zone) int64 { return z.lastInvoke })
	// Looking only at the zones that sort before b finds each pair once, and never pairs b with itself.
	var best *zone
	for _, b := range r.zones {
		a := best
		if b.lastInvoke <= b.firstReturn {
			a = latest(b.lastInvoke)
		}
		if a != nil && a.firstReturn < b.lastInvoke && b.firstReturn < a.lastInvoke {
			return a, b
		}
		if best == nil || b.lastInvoke > best.lastInvoke {
			best = b
		}
	}
	return nil, nil
}

// stale returns the number of reads that contradict linearizability, and describes the first one. The count is a lower
// bound, but it is 0 only if the reads are linearizable.
func (r *register) stale() (n int, example string) {
	a, b := r.conflict()
	if a == nil {
		return 0, ""
	}
	latest := r.latest(func(z *zone) int64 { return z.write.Invoke })
	for _, o := range r.reads {
		if newer := latest(o.Invoke); newer.write.Invoke > r.values[o.Stamp].firstReturn {
			if n++; n == 1 {
				example = fmt.Sprintf("a read returned %s, although %s had replaced it %s before the read was sent",
					valueName(o.Stamp), valueName(newer.write.Stamp), time.Duration(o.Invoke-newer.firstReturn))
			}
		}
	}
	if n == 0 {
		return 1, fmt.Sprintf("reads disagree about the order of %s and %s", valueName(a.write.Stamp),
			valueName(b.write.Stamp))
	}
	return n, example
}

// lost returns the number of acknowledged writes that were sent after the key's final value had been written, and the
// last of them. If the history lacks the final value, it was pruned because a later write replaced it.
func (r *register) lost(final load.Stamp) (n int, last op) {
	held := r.values[final]
	for _, z := range r.zones {
		if w := z.write; w.Kind == acked && w.Stamp != absent && (held == nil || w.Invoke > held.firstReturn) {
			if n++; n == 1 || w.Invoke > last.Invoke {
				last = w
			}
		}
	}
	if held == nil {
		n = min(n, 1)
	}
	return n, last
}

// valueName names a value in messages.
func valueName(s load.Stamp) string {
	switch {
	case s == absent:
		return "no value"
	case s.Client() == load.ClientsMax:
		return "the value that filled the store"
	}
	return fmt.Sprintf("write %d of client %d", s.Number()+1, s.Client()+1)
}
