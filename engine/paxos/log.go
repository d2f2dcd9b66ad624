package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// entry is what a replica knows of one slot.
type entry struct {
	frame    *wire.Buffer // Accept or Learn frame with the value, one reference held; nil: no vote; or evicted
	ballot   wire.Ballot  // of the vote
	promised wire.Ballot  // for this slot alone; see promisedUnder
	votes    tally        // nodes that have voted, at the highest ballot heard of
	sent     uint64       // tick of the last transmission; where any node proposes: of the last sign of life in the slot
	chosen   bool
	prefix   bool   // in the chosen prefix, and delivered
	told     bool   // others said that it was chosen at votes.ballot
	own      bool   // the chosen value is the one that Propose put here
	sum      uint32 // of the values up to here (chain.go); 0: not known

	size      int32  // of the frame, in bytes
	crc       uint32 // of the frame, while it is evicted
	delivered int64  // slotLog.delivered when this slot had joined the prefix

	fast *fastVotes // votes at a fast ballot; nil: none were heard of, or the slot is chosen
}

func (e *entry) value() wire.Batch { return wire.TrustedValue(e.frame) }

// vote is the vote in e, which is the entry of slot s.
func (e *entry) vote(s wire.Slot) wire.Vote {
	return wire.Vote{Slot: s, Ballot: e.ballot, Value: e.value()}
}

// slotLog holds the entries of the slots above the snapshot: a ring indexed by slot, so that a slot is found without a
// search and trimming moves nothing.
//
// Invariant: base >= 1; slots base..base+count-1 are present (possibly without a vote); len(ring) is a power of two.
type slotLog struct {
	ring  []entry
	base  wire.Slot // first slot held
	count int
	bytes int64 // of all frames, evicted or not

	// In an auxiliary's log, base is where its votes begin, which may be above the slots that it has forgotten.
	floats bool

	// Invariant: prefixBytes is the sum over the entries in the chosen prefix, prefixBytes <= bytes.
	prefixBytes int64

	delivered int64 // bytes that have joined the chosen prefix since the start
	eviction  eviction
}

// ahead is the bytes of the frames above the chosen prefix.
func (l *slotLog) ahead() int64 { return l.bytes - l.prefixBytes }

// deliver adds e to the chosen prefix.
func (l *slotLog) deliver(e *entry) {
	e.prefix = true
	l.prefixBytes += int64(e.size)
	l.delivered += int64(e.size)
	e.delivered = l.delivered
}

func newSlotLog(base wire.Slot) slotLog { return slotLog{ring: make([]entry, 64), base: base} }

// last is the highest slot held; base-1 if there is none.
func (l *slotLog) last() wire.Slot { return l.base + wire.Slot(l.count) - 1 }

// get returns the entry of slot s, or nil if s is not held. The pointer is valid until the next ensure.
func (l *slotLog) get(s wire.Slot) *entry {
	if s < l.base || s-l.base >= wire.Slot(l.count) {
		return nil
	}
	return &l.ring[int(s)&(len(l.ring)-1)]
}

// ensure returns the entry of slot s, which is at least base, and adds empty entries up to it. A log that floats also
// grows below base.
func (l *slotLog) ensure(s wire.Slot) *entry {
	if l.floats {
		l.float(s)
	}
	if s < l.base {
		panic(fmt.Sprintf("BUG: paxos: slot %d is below the log's base %d", s, l.base))
	}
	if need := int(s-l.base) + 1; need > l.count {
		if need > len(l.ring) {
			l.grow(need)
		}
		l.count = need
	}
	return &l.ring[int(s)&(len(l.ring)-1)]
}

// float moves base to slot s if nothing is held, or adds empty entries from s on.
func (l *slotLog) float(s wire.Slot) {
	switch {
	case l.count == 0:
		l.base = s
	case s < l.base:
		below := int(l.base - s)
		if need := below + l.count; need > len(l.ring) {
			l.grow(need)
		}
		l.base, l.count = s, below+l.count // the entries below were empty: dropTo and grow leave none behind
	}
}

func (l *slotLog) grow(need int) {
	size := len(l.ring)
	for size < need {
		size *= 2
	}
	ring := make([]entry, size)
	for s := l.base; s <= l.last(); s++ {
		ring[int(s)&(size-1)] = l.ring[int(s)&(len(l.ring)-1)]
	}
	l.ring = ring
}

// put makes f the value of e, with one reference. A tally of a lower ballot ends, because it was for another vote.
func (l *slotLog) put(e *entry, f *wire.Buffer, b wire.Ballot) {
	l.release(e)
	e.frame, e.ballot, e.size = f, b, int32(f.Len())
	if b > e.votes.ballot {
		e.votes.reset(b)
	}
	l.bytes += int64(e.size)
	if e.prefix {
		l.prefixBytes += int64(e.size)
	}
}

// release gives up e's frame, if it has one. The caller overwrites frame and size.
func (l *slotLog) release(e *entry) {
	l.bytes -= int64(e.size)
	if e.prefix {
		l.prefixBytes -= int64(e.size)
	}
	if e.frame == evicted {
		l.eviction.bytes -= int64(e.size)
	} else {
		e.frame.Release()
	}
}

// fits reports whether f takes no more room in slot e than the frame it would replace. e may be nil.
func (e *entry) fits(f *wire.Buffer) bool {
	return e != nil && e.frame != nil && f.Len() <= int(e.size)
}

// whole reports whether there is a vote in every slot up to s.
func (l *slotLog) whole(s wire.Slot) bool {
	for i := l.base; i <= s; i++ {
		if e := l.get(i); e == nil || e.frame == nil {
			return false
		}
	}
	return true
}

// dropTo forgets the slots up to and including s.
func (l *slotLog) dropTo(s wire.Slot) {
	for l.count > 0 && l.base <= s {
		e := &l.ring[int(l.base)&(len(l.ring)-1)]
		l.release(e)
		*e = entry{}
		l.base++
		l.count--
	}
	if l.base <= s {
		l.base = s + 1
	}
}
