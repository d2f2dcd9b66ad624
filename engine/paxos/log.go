package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// entry is what a replica knows about one slot.
type entry struct {
	// frame is the Accept or Learn frame that holds the slot's value, and the entry owns one reference to it. It is nil
	// if there is no vote, and the placeholder evicted if the value is only on disk.
	frame    *wire.Buffer
	ballot   wire.Ballot // ballot of the vote in frame
	promised wire.Ballot // the promise for this slot only; see promisedUnder
	votes    tally       // nodes that have voted at the highest ballot seen
	sent     uint64      // tick of the last transmission; in ModeBasic and ModeFast, of any activity in the slot
	sentTo   nodeSet     // the peers to which the value has been sent
	sentAt   uint64      // tick at which it was last sent to one of them, also in reply to a Fetch
	chosenAt uint64      // tick at which the slot joined the chosen prefix
	resends  uint8       // how often the timeout for resending the slot has doubled
	chosen   bool
	prefix   bool   // the slot is in the chosen prefix and has been delivered
	told     bool   // another node announced that the slot was chosen at the ballot in the votes field
	own      bool   // the chosen value is the one that Propose put here
	checksum uint32 // log checksum up to this slot (checksum.go), or 0 if unknown

	size      int32  // frame size in bytes
	crc       uint32 // the frame's CRC, set while the frame is evicted
	delivered int64  // value of the byte counter slotLog.delivered just after this slot was delivered

	fast *fastVotes // votes at a fast ballot; nil if there are none or the slot is chosen
}

func (e *entry) value() wire.Batch { return wire.TrustedValue(e.frame) }

// vote returns the vote held in e, which must be the entry for slot s.
func (e *entry) vote(s wire.Slot) wire.Vote {
	return wire.Vote{Slot: s, Ballot: e.ballot, Value: e.value()}
}

// asChosen describes e, the entry for the chosen slot s, whose value is in f.
func (e *entry) asChosen(s wire.Slot, f *wire.Buffer) Chosen {
	return Chosen{Slot: s, Ballot: e.ballot, Own: e.own, Value: wire.TrustedValue(f), Frame: f, Checksum: e.checksum}
}

// slotLog holds the entries for the slots above the snapshot. It is a ring indexed by slot, so lookups need no search
// and trimming moves no entries. Slots that were evicted leave the ring, and are then below its base (log_indexed.go).
//
// Invariant: base >= 1; slots base..base+count-1 are present (possibly without a vote); len(ring) is a power of two.
type slotLog struct {
	ring  []entry
	base  wire.Slot // first slot in the ring
	count int
	bytes int64 // total size of all frames, including evicted ones

	// floats is set in an auxiliary node's log. Other logs start right after the last discarded slot, but this one
	// starts at the first slot that holds a vote, which may be higher.
	floats bool

	// prefixBytes is the total size of the frames in the chosen prefix. Invariant: prefixBytes <= bytes.
	prefixBytes int64

	delivered int64 // total size of all frames added to the chosen prefix since startup
	eviction  eviction
}

// ahead returns the total size of the frames above the chosen prefix.
func (l *slotLog) ahead() int64 { return l.bytes - l.prefixBytes }

// bytesAbove returns the size of the untrimmed chosen slots above s, which must not be above the chosen prefix. It is
// an estimate if s is indexed.
func (l *slotLog) bytesAbove(s wire.Slot) int64 {
	if x := &l.eviction.index; x.has(s) {
		return l.delivered - x.delivered(s)
	}
	if e := l.get(s); e != nil {
		return l.delivered - e.delivered
	}
	return l.prefixBytes
}

// deliver adds e to the chosen prefix.
func (l *slotLog) deliver(e *entry) {
	e.prefix = true
	l.prefixBytes += int64(e.size)
	l.delivered += int64(e.size)
	e.delivered = l.delivered
}

// ringMin is the smallest size of the ring.
const ringMin = 64

func newSlotLog(base wire.Slot) slotLog { return slotLog{ring: make([]entry, ringMin), base: base} }

// last returns the highest slot held, or base-1 if the log is empty.
func (l *slotLog) last() wire.Slot { return l.base + wire.Slot(l.count) - 1 }

// get returns the entry of slot s, or nil if it has none. The pointer is valid until the next ensure.
func (l *slotLog) get(s wire.Slot) *entry {
	if s < l.base {
		return l.eviction.entries[s]
	}
	if s-l.base >= wire.Slot(l.count) {
		return nil
	}
	return &l.ring[int(s)&(len(l.ring)-1)]
}

// ensure returns the entry for slot s, adding empty entries up to it if necessary. s must have an entry or be at least
// l.base, except in an auxiliary's log (l.floats), which can also grow downward.
func (l *slotLog) ensure(s wire.Slot) *entry {
	if l.floats {
		l.float(s)
	}
	if s < l.base {
		if e := l.get(s); e != nil {
			return e
		}
		panic(fmt.Sprintf("BUG: paxos: slot %d is below the log's base %d", s, l.base))
	}
	if need := int(s-l.base) + 1; need > l.count {
		if need > len(l.ring) {
			l.resize(need)
		}
		l.count = need
	}
	return &l.ring[int(s)&(len(l.ring)-1)]
}

// float makes the log start at or below slot s. It moves base to s if the log is empty, and otherwise prepends empty
// entries.
func (l *slotLog) float(s wire.Slot) {
	switch {
	case l.count == 0:
		l.base = s
	case s < l.base:
		below := int(l.base - s)
		if need := below + l.count; need > len(l.ring) {
			l.resize(need)
		}
		// The new entries are already zero, because dropTo and resize leave no stale ones.
		l.base, l.count = s, below+l.count
	}
}

// shrink gives back the memory of a ring that a burst has made far too large.
func (l *slotLog) shrink() {
	if len(l.ring) > 16*max(l.count, ringMin) {
		l.resize(2 * l.count)
	}
}

func (l *slotLog) resize(need int) {
	size := ringMin
	for size < need {
		size *= 2
	}
	ring := make([]entry, size)
	for s := l.base; s <= l.last(); s++ {
		ring[int(s)&(size-1)] = l.ring[int(s)&(len(l.ring)-1)]
	}
	l.ring = ring
}

// put stores f as e's vote at ballot b and takes over one reference to f. It resets a tally of a lower ballot, which
// counted votes for a different proposal.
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

// release releases e's frame, if it has one. The caller must overwrite e.frame and e.size.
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

// fits reports whether f is no larger than the frame that it would replace in e. e may be nil.
func (e *entry) fits(f *wire.Buffer) bool {
	return e != nil && e.frame != nil && f.Len() <= int(e.size)
}

// complete reports whether the log has a vote in every slot up to s.
func (l *slotLog) complete(s wire.Slot) bool {
	for i := l.base; i <= s; i++ {
		if e := l.get(i); e == nil || e.frame == nil {
			return false
		}
	}
	return true
}

// dropTo forgets the slots up to and including s.
func (l *slotLog) dropTo(s wire.Slot) {
	l.dropIndexed(s)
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
