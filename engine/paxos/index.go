package paxos

import (
	"slices"
	"sort"

	"github.com/paxbench/paxbench/wire"
)

// sparseIndex describes chosen slots that are only on disk, without memory for each of them. It knows every slot's ballot,
// which identifies the slot's record, because a ballot proposes only one value. It knows sizes and checksums only at marks.
type sparseIndex struct {
	runs  []ballotRun // in slot order; only State.Load leaves gaps between them
	marks []indexMark // in slot order: the slot before the first run, some slots within the runs, and their last slot
}

// ballotRun is a range of slots whose votes have the same ballot.
type ballotRun struct {
	first, last wire.Slot
	ballot      wire.Ballot
}

// indexMark keeps some fields of a slot's entry.
type indexMark struct {
	slot      wire.Slot
	delivered int64
	chosenAt  uint64 // for the first slot after the previous mark
	checksum  uint32
}

// The slots between two marks take at most 1/markShare of the indexed bytes, within the limits below. That bounds the
// error of an estimated size. Each checksum interval also ends with a mark, because that is where peers compare.
const (
	markShare    = 32
	markBytesMin = 1 << 10
	markBytesMax = 4 << 20
)

func (x *sparseIndex) empty() bool { return len(x.runs) == 0 }

// has reports whether s is between the first and the last slot.
func (x *sparseIndex) has(s wire.Slot) bool {
	return !x.empty() && x.runs[0].first <= s && s <= x.runs[len(x.runs)-1].last
}

// bytes returns the size of all slots.
func (x *sparseIndex) bytes() int64 {
	if x.empty() {
		return 0
	}
	return x.marks[len(x.marks)-1].delivered - x.marks[0].delivered
}

// runAt returns the position of the first run that ends at or after s.
func (x *sparseIndex) runAt(s wire.Slot) int {
	return sort.Search(len(x.runs), func(i int) bool { return x.runs[i].last >= s })
}

// markAt returns the position of the first mark at or after s.
func (x *sparseIndex) markAt(s wire.Slot) int {
	return sort.Search(len(x.marks), func(i int) bool { return x.marks[i].slot >= s })
}

// ballot returns the ballot of the vote in slot s, or 0 if s is not indexed.
func (x *sparseIndex) ballot(s wire.Slot) wire.Ballot {
	if i := x.runAt(s); i < len(x.runs) && x.runs[i].first <= s {
		return x.runs[i].ballot
	}
	return 0
}

// setBallot notes that the vote in slot s has ballot b.
func (x *sparseIndex) setBallot(s wire.Slot, b wire.Ballot) {
	i := x.runAt(s)
	if i == len(x.runs) || x.runs[i].first > s {
		x.runs = slices.Insert(x.runs, i, ballotRun{s, s, b})
	} else if old := x.runs[i]; old.ballot != b {
		x.runs[i] = ballotRun{s, s, b}
		if s < old.last {
			x.runs = slices.Insert(x.runs, i+1, ballotRun{s + 1, old.last, old.ballot})
		}
		if s > old.first {
			x.runs = slices.Insert(x.runs, i, ballotRun{old.first, s - 1, old.ballot})
			i++
		}
	}
	x.joinRuns(i + 1)
	x.joinRuns(i)
}

// joinRuns merges run i into the run before it, if it continues that one.
func (x *sparseIndex) joinRuns(i int) {
	if i == 0 || i == len(x.runs) {
		return
	}
	if a, b := &x.runs[i-1], x.runs[i]; a.last+1 == b.first && a.ballot == b.ballot {
		a.last = b.last
		x.runs = slices.Delete(x.runs, i, i+1)
	}
}

// add indexes slot s, whose entry is e. If the slot is indexed already, only its ballot changes.
func (x *sparseIndex) add(s wire.Slot, e *entry) {
	size := int64(e.size)
	if x.empty() {
		x.marks = append(x.marks[:0], indexMark{slot: s - 1, delivered: e.delivered - size})
	}
	if last := &x.marks[len(x.marks)-1]; s > last.slot {
		next := indexMark{s, last.delivered + size, e.chosenAt, e.checksum}
		if x.keepsLastMark(next) {
			x.marks = append(x.marks, next)
		} else {
			next.chosenAt = last.chosenAt
			*last = next
		}
	} else if x.ballot(s) == 0 {
		x.marks[0].slot = min(x.marks[0].slot, s-1)
		for i := x.markAt(s); i < len(x.marks); i++ {
			x.marks[i].delivered += size
		}
	}
	x.setBallot(s, e.ballot)
}

// keepsLastMark reports whether next must follow the last mark instead of replacing it.
func (x *sparseIndex) keepsLastMark(next indexMark) bool {
	n := len(x.marks)
	if n == 1 || x.marks[n-1].slot%wire.ChainLength == 0 {
		return true
	}
	before := x.marks[n-2]
	firstChecksum := before.checksum == 0 && x.marks[n-1].checksum != 0
	return firstChecksum || next.delivered-before.delivered > min(max(x.bytes()/markShare, markBytesMin), markBytesMax)
}

// delivered estimates entry.delivered for slot s, which must be within the marks.
func (x *sparseIndex) delivered(s wire.Slot) int64 {
	i := x.markAt(s)
	after := x.marks[i]
	if after.slot == s {
		return after.delivered
	}
	before := x.marks[i-1]
	return before.delivered + (after.delivered-before.delivered)*int64(s-before.slot)/int64(after.slot-before.slot)
}

// dropTo forgets the slots up to and including s.
func (x *sparseIndex) dropTo(s wire.Slot) {
	if x.empty() || s <= x.marks[0].slot {
		return
	}
	x.runs = slices.Delete(x.runs, 0, x.runAt(s+1))
	if x.empty() {
		return
	}
	x.runs[0].first = max(x.runs[0].first, s+1)
	i := x.markAt(s+1) - 1
	if x.marks[i].slot != s {
		x.marks[i] = indexMark{slot: s, delivered: x.delivered(s)}
	}
	x.marks = slices.Delete(x.marks, 0, i)
}

// gapBefore returns the highest slot up to s that is not indexed. No indexed slot may be above s.
func (x *sparseIndex) gapBefore(s wire.Slot) wire.Slot {
	for i := len(x.runs) - 1; i >= 0 && x.runs[i].last == s; i-- {
		s = x.runs[i].first - 1
	}
	return s
}

// prepend takes over the slots of older. They must end at the snapshot from which the replica started, just before x.
func (x *sparseIndex) prepend(older sparseIndex) {
	if older.empty() {
		return
	}
	end := older.marks[len(older.marks)-1].delivered
	for i := range older.marks {
		older.marks[i].delivered -= end
	}
	if !x.empty() {
		older.runs = append(older.runs, x.runs...)
		older.marks = append(older.marks, x.marks[1:]...)
	}
	*x = older
}
