package batching

import "fmt"

// Window decides how many slots should be in flight. With too few, the disks sit idle. With too many, commands are
// split into smaller batches, and every batch costs each node system calls and wake-ups.
//
// The size follows from Little's law. Let latency be the time from proposing a slot until it is chosen. Let sync be the
// time for one write and fsync on the disk, which is the slowest stage; data that arrives during a sync goes into the
// next one. For full batches the size is
//
//	slots = latency / sync, at least 16
//
// because full batches gain nothing from waiting, and share a sync if they are in flight together. While only some
// batches are full, the minimum is 2.
//
// Partial batches benefit from waiting for more commands. For them the size is
//
//	slots = latency / sync - 2, from 1 to 12
//
// because a slot that queues for the disk is chosen no sooner than if it had waited for more commands, and it costs
// every disk an extra sync. On nodes that share a disk, the open-loop p50 with one slot is 0.8 times the p50 with two
// slots, and a sixth of the p50 with 32. With 12 slots, a command waits latency/24 on average for the next slot, so
// more slots would gain little and cost CPU time.
//
// Both times are recent minima, not averages. Longer samples are mostly due to queueing, which more slots make worse,
// so averages would drive the window to its maximum on a busy machine. If there is no sync to wait for, or no sample
// yet, the window stays at its maximum.
//
// The engine does not use Window, because it leaves one slot in flight once a sync takes a third of a round trip.
//
// A Window is not safe for concurrent use.
type Window struct {
	limit     int
	latency   recentMin // time from proposing a slot until it is chosen, in nanoseconds
	sync      recentMin // duration of one write and fsync, in nanoseconds
	sinceFull int       // number of slots chosen since the last full batch
	size      int
	anyFull   bool // a full batch has been chosen
}

// recentMin tracks the minimum of the most recent values. It covers between recentMinSamples and twice that many
// values, and reports 0 before the first one.
type recentMin struct {
	now, before int64
	n           int
}

const recentMinSamples = 32

func (s *recentMin) add(v int64) {
	if s.n == recentMinSamples {
		s.before, s.now, s.n = s.now, 0, 0
	}
	s.n++
	if s.now == 0 || v < s.now {
		s.now = v
	}
}

func (s *recentMin) value() int64 {
	if s.before == 0 {
		return s.now
	}
	return min(s.now, s.before)
}

// These limits are explained in the comment on Window. The formula for partial batches applies after partialStreak
// consecutive slots without a full batch.
const (
	fullMin         = 16
	mixedMin        = 2 // one slot being written and one on its way to the disks
	partialMax      = 12
	partialDiscount = 2
	partialStreak   = 32
)

// syncMin is the shortest sync time, in nanoseconds, that counts as waiting for a disk.
const syncMin = 20_000

// NewWindow returns a window of at most the given number of slots. It starts at that maximum.
func NewWindow(limit int) Window {
	if limit < 1 {
		panic(fmt.Sprintf("BUG: batching: a window of %d slots", limit))
	}
	return Window{limit: limit, size: limit}
}

// Size returns how many slots should be in flight now.
func (w *Window) Size() int { return w.size }

// Shared is like Size for one of several groups that have slots in flight on the same node. Those groups keep the disks
// busy together, so unless its batches are full, each gets only its share of the slots. More slots would help only if
// the network is slow, so the share is at least one slot per 2 ms of roundTrip, which is in nanoseconds.
func (w *Window) Shared(groups int, roundTrip int64) int {
	if groups <= 1 || w.anyFull && w.sinceFull < partialStreak {
		return w.size
	}
	partial := min(w.size, partialMax)
	return int(min(int64(partial), max(int64(partial/groups), 1+roundTrip/sharedRoundTrip)))
}

// sharedRoundTrip is the round-trip time, in nanoseconds, for which Shared allows one more slot.
const sharedRoundTrip = 2_000_000

// Chosen records that a slot was chosen. latency is the time since the slot was proposed. sync is the time that this
// node's disk takes for one write and fsync, or 0 if nothing waits for the disk. Both are in nanoseconds. full is true
// if the slot's batch was full, which means that more commands were waiting.
func (w *Window) Chosen(latency, sync int64, full bool) {
	if w.sinceFull++; full {
		w.sinceFull, w.anyFull = 0, true
	}
	w.latency.add(max(latency, 1))
	if sync > 0 {
		w.sync.add(sync)
	}
	latency, sync = w.latency.value(), w.sync.value()
	if sync < syncMin || sync > latency {
		w.size = w.limit
		return
	}
	slots := max(latency/sync, mixedMin)
	if full {
		slots = max(slots, fullMin)
	} else if w.sinceFull >= partialStreak {
		slots = min(max(latency/sync-partialDiscount, 1), partialMax)
	}
	w.size = int(min(slots, int64(w.limit)))
}
