package linearizability

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// History holds a history in memory. It uses about 70 bytes per call and 100 bytes per operation on a sampled key.
type History struct {
	fresh    bool // whether all keys start out unwritten
	cut      int64
	maxCalls int // limit on len(calls)
	calls    []call
	ops      int // number of events in keys
	keys     map[uint64][]event

	// Key returns the name of a key for use in findings. If it is nil, keys are printed as numbers.
	Key func(key uint64) string
}

// call is a history.Call without its operations.
type call struct {
	invoke, ret    int64
	slot           uint64
	session, first uint64
	stamp          uint64
	count, client  uint32
	index, reads   uint32
	group          wire.GroupID // 0 if the cluster has only one group
	kind           history.Kind
	unknown        bool
}

// event is an operation together with a reference to its call.
type event struct {
	call int32 // index in History.calls
	history.Op
}

// CallsMax is the maximum number of calls that a History holds.
const CallsMax = 1 << 22

// opsMax limits the operations that a history keeps in memory. A recording stops at a quarter of that by default, but a
// small compressed file can hold far more.
const opsMax = 1 << 22

// New returns an empty History. Set fresh if no key was written before the history began.
func New(fresh bool) *History {
	return &History{fresh: fresh, cut: history.Never, maxCalls: CallsMax, keys: map[uint64][]event{}}
}

// Add adds a call. It returns false if the history is full, in which case operations sent from that call onward are not
// checked.
func (h *History) Add(c *history.Call) bool {
	if h.ops+len(c.Ops) > opsMax {
		h.maxCalls = len(h.calls) // reject this call and all later ones
	}
	if len(h.calls) >= h.maxCalls {
		if len(c.Ops) > 0 {
			h.Cut(c.Invoke)
		}
		return false
	}
	h.calls = append(h.calls, call{
		invoke: c.Invoke, ret: c.Return, slot: c.Slot, session: c.Session, first: c.First, stamp: c.Stamp,
		count:  c.Count,
		client: c.Client, index: c.Index, reads: c.Reads, group: c.Group, kind: c.Kind, unknown: c.Unknown,
	})
	h.ops += len(c.Ops)
	for i := range c.Ops {
		o := &c.Ops[i]
		h.keys[o.Key] = append(h.keys[o.Key], event{int32(len(h.calls) - 1), *o})
	}
	return true
}

// Cut records that operations sent at or after t may be missing.
func (h *History) Cut(t int64) { h.cut = min(h.cut, t) }

// Until returns the time up to which operations are complete and therefore checked. It returns history.Never if none
// are missing.
func (h *History) Until() int64 { return h.cut }

// Block is an acknowledged block of commands.
type Block struct {
	Group          wire.GroupID // 0 if the cluster has only one group
	Slot           uint64
	Index          uint32
	Session, First uint64
	Count, Reads   uint32
	Stamp          uint64
}

// Blocks returns the acknowledged blocks, sorted by group and log position.
func (h *History) Blocks() []Block {
	var out []Block
	for i := range h.calls {
		if c := &h.calls[i]; c.kind == history.Commands && !c.unknown {
			out = append(out, Block{c.group, c.slot, c.index, c.session, c.first, c.count, c.reads, c.stamp})
		}
	}
	slices.SortFunc(out, func(a, b Block) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Index, b.Index))
	})
	return out
}

// Report is the result of one checker.
type Report struct {
	Calls      int // calls whose order was checked
	Ops        int // operations that were replayed or passed to porcupine
	Keys       int // keys that were fully checked
	Undecided  int // keys whose check ran out of time
	Untried    int // keys that were skipped because no time was left
	Stale      int // stale queries
	Behind     int // stale queries that missed a slot that was known when they were sent
	Violations int
	Findings   []string // descriptions of the first few violations
}

const findingsMax = 20

func (r *Report) find(format string, args ...any) {
	r.Violations++
	if len(r.Findings) < findingsMax {
		r.Findings = append(r.Findings, fmt.Sprintf(format, args...))
	}
}

// place is a call's position in the log. A query sorts after all blocks of its slot.
type place struct {
	slot  uint64
	index uint32
}

func (a place) compare(b place) int {
	return cmp.Or(cmp.Compare(a.slot, b.slot), cmp.Compare(a.index, b.index))
}

func (c *call) place() place {
	if c.kind != history.Commands {
		return place{c.slot, math.MaxUint32}
	}
	return place{c.slot, c.index}
}

// uncertain reports whether a call's results cannot be used to check a key, because its outcome is unknown or it
// returned after the cut.
func (h *History) uncertain(c *call) bool { return c.unknown || c.ret > h.cut }

func seconds(nanos int64) string { return fmt.Sprintf("%.6fs", time.Duration(nanos).Seconds()) }

// name describes a call for use in findings.
func (c *call) name() string {
	what := ""
	switch {
	case c.kind != history.Commands:
		what = "query"
		if c.kind == history.Stale {
			what = "stale query"
		}
	case c.session == 0:
		what = fmt.Sprintf("block of %d commands", c.count)
	case c.count == 1:
		what = fmt.Sprintf("command %d of session %#x", c.first, c.session)
	default:
		what = fmt.Sprintf("commands %d to %d of session %#x", c.first, c.first+uint64(c.count)-1, c.session)
	}
	s := fmt.Sprintf("client %d, %s, sent %s", c.client, what, seconds(c.invoke))
	if c.group != 0 {
		s += fmt.Sprintf(" to group %d", c.group)
	}
	switch {
	case c.unknown:
		return s + ", outcome unknown"
	case c.kind != history.Commands:
		return s + fmt.Sprintf(", answered %s from slot %d", seconds(c.ret), c.slot)
	}
	return s + fmt.Sprintf(", acknowledged %s in slot %d.%d", seconds(c.ret), c.slot, c.index)
}

func (h *History) keyName(key uint64) string {
	if h.Key != nil {
		return h.Key(key)
	}
	return fmt.Sprintf("key %d", key)
}

// name describes an operation for use in findings.
func (h *History) name(e *event) string {
	c := &h.calls[e.call]
	s := h.keyName(e.Key) + ": "
	switch e.Kind {
	case kv.OpGet:
		s += "get"
	case kv.OpPut:
		s += fmt.Sprintf("put %v", e.Arg)
	case kv.OpDelete:
		s += "delete"
	case kv.OpCAS:
		s += fmt.Sprintf("cas %v -> %v", e.Old, e.Arg)
	case kv.OpIncr:
		s += fmt.Sprintf("incr %+d", e.Delta)
	}
	if !c.unknown {
		s += fmt.Sprintf(" = (%v)", result(&e.Op))
	}
	return s + fmt.Sprintf(" [%s, its command %d]", c.name(), e.At)
}
