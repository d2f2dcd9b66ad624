package replica

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// reloads holds the loop's state for reading evicted slots back from disk (see paxos/evict.go). When a peer or a
// subscriber needs values that are no longer in memory, the syncer reads them from the log.
type reloads struct {
	reading   bool
	probeIn   int // ticks until the current read counts as slow
	parked    []parked
	keep      int       // ticks left during which more of the log stays in memory
	failed    wire.Slot // the last slot that could not be read
	pause     int       // ticks to wait before reading slot r.failed, or an earlier slot, again
	warnAfter int64     // nanotime before which further failures are not logged
}

// parked is a peer's frame that is waiting for evicted slots to be reloaded. It holds one reference to the frame.
type parked struct {
	from  wire.NodeID
	kind  wire.Kind
	first bool // for a Fetch: it asks for the slot that the peer needs next
	frame *wire.Buffer
}

// tick runs down the timers, and reports whether the current read has just become slow.
func (r *reloads) tick() (slow bool) {
	slow = r.reading && r.probeIn == 1
	r.probeIn = max(r.probeIn-1, 0)
	r.keep = max(r.keep-1, 0)
	r.pause = max(r.pause-1, 0)
	return slow
}

// reloadsTick reports whether the group still needs ticks to run down the timers of l.reloads.
// The keep timer is ignored while subscribers are waiting, because they restart it in every iteration.
func (l *Loop) reloadsTick() bool {
	r := &l.reloads
	keeps := r.keep > 0 && !l.subscribers.any()
	return r.pause > 0 || r.probeIn > 0 || keeps
}

const (
	// These constants limit the number and total size of the peer frames that wait for slots to be read from disk. One
	// frame may overshoot the size limit. Further frames are dropped, and their senders retransmit them.
	parkedMax      = 64
	parkedBytesMax = 8 << 20

	// For keepTicks after a peer or subscriber has needed older slots, the group keeps readerTails times as much of the
	// log's tail in memory, and as much again of what it has read from disk. A reader that lags by more is served from
	// disk until it is that close.
	keepTicks   = 100
	readerTails = 8

	// parkedNeedsMax is how much of what was read stays in memory while frames wait for more. It covers the largest reply.
	parkedNeedsMax = 64 << 20

	slowReadTicks    = 10 // after these, a leader checks that its disk still writes
	reloadPauseTicks = 10
	reloadWarnPause  = int64(10 * time.Second)
)

// evict drops all but the tail of the log from the core's memory. All records must already have been given to the
// syncer, so that a later read finds them.
func (l *Loop) evict() {
	r := &l.reloads
	allowed := l.memory.cache.Allowance()
	tail := l.c.Budget.Tail(l.c.TailBytes)
	var needed, reloaded int64
	if r.reading || r.keep > 0 {
		tail = readerTails * l.c.TailBytes
		reloaded = min(tail, allowed/2)
	}
	if len(r.parked) > 0 {
		needed = parkedNeedsMax
	}
	l.core.Evict(min(tail, allowed/3), max(reloaded, needed))
	if _, applied := l.core.Memory(); applied > allowed { // the tail ends with a large slot
		l.core.Evict(0, max(reloaded, needed))
	}
}

// park postpones the peer's message m, whose frame is f, until slot s has been read back from disk. If the same
// peer already has a request of the same kind waiting, the new one replaces it, so that the large response is sent only
// once.
func (l *Loop) park(m *wire.Message, f *wire.Buffer, s wire.Slot) {
	l.reload(s, m.Kind == wire.KindPrepare)
	r := &l.reloads
	bytes := 0
	first := m.Kind == wire.KindFetch && m.Slot == m.Chosen+1
	r.parked = slices.DeleteFunc(r.parked, func(p parked) bool {
		if p.from == m.From && p.kind == m.Kind && p.first == first && m.Kind != wire.KindAccept {
			p.frame.Release()
			return true
		}
		bytes += p.frame.Len()
		return false
	})
	if !r.reading || len(r.parked) >= parkedMax || bytes >= parkedBytesMax {
		l.Count.PeerDropped.Inc()
		return
	}
	r.parked = append(r.parked, parked{m.From, m.Kind, first, f.Retain()})
}

// reload asks the syncer to read the evicted slot s and some of the following slots. Only one read runs at a time.
// An urgent read does not wait for memory.
func (l *Loop) reload(s wire.Slot, urgent bool) {
	if r := &l.reloads; r.reading || r.pause > 0 && s <= r.failed {
		return
	}
	// A reply that needs several reads goes on even in a full part, or it might never have all its values at once.
	if m := &l.memory.reload; m.Used() == 0 && m.Full() && !urgent {
		l.reloads.pause = max(l.reloads.pause, 1) // keeps the ticks coming, so that a subscriber tries again
		return
	}
	size := max(min(l.memory.reload.Allowance(), l.memory.cache.Allowance()/2), l.memory.reload.Part.Share()/16)
	last := l.core.EvictedRun(s)
	for last > s && l.core.ChosenBytes(s, last) > size {
		last--
	}
	l.memory.reload.Set(l.core.ChosenBytes(s, last))
	l.reloads.reading = true
	l.reloads.probeIn = slowReadTicks
	l.readLog(s, last, size, eventRead)
}

// readLog asks the syncer for the records of a range of slots, as far as they fit into bytes. They arrive in an event of
// the given kind.
func (l *Loop) readLog(first, last wire.Slot, bytes int64, kind eventKind) {
	w := l.newWork()
	w.Read = &commit.Read{First: first, Last: last, Bytes: bytes, Done: func(read *commit.Read) {
		if !l.put(event{kind: kind, read: read}) {
			read.Release()
		}
	}}
	l.out.submit(w)
}

// reloaded passes the records of a completed read to the core, followed by the frames that were waiting for them.
func (l *Loop) reloaded(read *commit.Read) {
	for i := range read.Records {
		l.core.Reload(&read.Records[i])
	}
	l.Count.Reloaded.Add(uint64(len(read.Records)))
	read.Release()
	if s := l.core.Evicted(read.First, read.Last); s != 0 {
		l.unreadable(s, read.Err)
	}
	r := &l.reloads
	waited := r.parked
	r.reading, r.parked, r.keep = false, nil, keepTicks
	for _, p := range waited {
		l.step(p.frame)
	}
	if !r.reading {
		l.memory.reload.Set(0)
	}
}

// unreadable handles a slot that was evicted from memory and could not be read back from disk. No data is lost, because
// the slot has been applied. The replica replaces its log with a snapshot, and sends that snapshot to any peer that
// needs the slot. Until then, it does not answer a Prepare message that asks about the slot.
func (l *Loop) unreadable(s wire.Slot, err error) {
	if s <= l.trimmed { // a snapshot from a peer has replaced the slot on disk
		l.trim(l.trimmed)
		return
	}
	r := &l.reloads
	r.failed, r.pause = s, reloadPauseTicks
	if fileutil.ShortageOf(err) != fileutil.NoShortage || s > l.applied { // the replay deals with a slot that is not applied yet
		return
	}
	if l.now >= r.warnAfter {
		r.warnAfter = l.now + reloadWarnPause
		l.log.Error("the log on disk is corrupt or unreadable; replacing it with a snapshot: check the disk", "slot",
			uint64(s), "err", err)
	}
	if newest := l.snapshots.Newest(); newest >= s {
		l.trim(min(newest, l.applied))
		return
	}
	r.pause = SnapshotRetryTicks
	l.snapshots.Unreadable(s)
	l.applier.Vacate()
}
