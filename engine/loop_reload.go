package engine

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/wire"
)

// reloads is the loop's part in eviction (paxos/evict.go). When a peer or a subscriber needs older values, the syncer reads them from the log.
type reloads struct {
	reading   bool
	parked    []parked
	keep      int       // ticks in which nothing is evicted
	failed    wire.Slot // could not be read
	pause     int       // ticks in which no read begins at or below failed
	warnAfter int64     // nanotime before which no further failure is logged
}

// parked is a peer's frame that waits for the read, with one reference.
type parked struct {
	from  wire.NodeID
	kind  wire.Kind
	frame *wire.Buffer
}

func (r *reloads) tick() { r.keep, r.pause = max(r.keep-1, 0), max(r.pause-1, 0) }

// reloadsTick reports whether the reloads wait for ticks. While subscribers wait, nothing would be evicted anyway.
func (l *loop) reloadsTick() bool {
	return l.reloads.pause > 0 || l.reloads.keep > 0 && len(l.feeds) == 0
}

const (
	// Bounds of the parked frames; the last one may exceed the bytes. Others are dropped, and their senders repeat them.
	parkedMax      = 64
	parkedBytesMax = 8 << 20

	// keepTicks is how long the log stays in memory after somebody has needed older values. Whoever catches up reads only the backlog from the
	// disk, and not what is chosen meanwhile.
	keepTicks = 100

	reloadPauseTicks = 10
	reloadWarnPause  = int64(10 * time.Second)
)

// evict lets the core keep only a tail of the log. The syncer must have all records by now, so that a later read finds them.
func (l *loop) evict() {
	if r := &l.reloads; !r.reading && r.keep == 0 {
		l.core.Evict(l.node.limits.TailBytes)
	}
}

// park keeps the frame of l.msg until evicted slot s is reloaded. A request replaces its sender's earlier one, because each answer is large.
func (l *loop) park(f *wire.Buffer, s wire.Slot) {
	l.reload(s)
	r, m, bytes := &l.reloads, &l.msg, 0
	r.parked = slices.DeleteFunc(r.parked, func(p parked) bool {
		if p.from == m.From && p.kind == m.Kind && m.Kind != wire.KindAccept {
			p.frame.Release()
			return true
		}
		bytes += p.frame.Len()
		return false
	})
	if !r.reading || len(r.parked) >= parkedMax || bytes >= parkedBytesMax {
		l.g.count.peerDropped.Inc()
		return
	}
	r.parked = append(r.parked, parked{m.From, m.Kind, f.Retain()})
}

// reload has the syncer read evicted slot s and some behind it. There is one read at a time.
func (l *loop) reload(s wire.Slot) {
	if r := &l.reloads; r.reading || r.pause > 0 && s <= r.failed {
		return
	}
	l.reloads.reading = true
	w := l.g.newWork()
	w.Read = &commit.Read{First: s, Last: l.core.EvictedRun(s), Done: func(read *commit.Read) {
		if !l.g.mailbox.PutUrgent(event{kind: eventRead, read: read}) {
			read.Release()
		}
	}}
	l.node.syncer.Put(w)
}

// reloaded gives the core what was read, and then the frames that have waited for it.
func (l *loop) reloaded(read *commit.Read) {
	for i := range read.Records {
		l.core.Reload(&read.Records[i])
	}
	l.g.count.reloaded.Add(uint64(len(read.Records)))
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
}

// unreadable handles an evicted slot that could not be read. Nothing is lost, because the slot is applied: a snapshot replaces the log, and whoever
// needs the slot gets that. Until then no promise covers the slot.
func (l *loop) unreadable(s wire.Slot, err error) {
	if s <= l.trimmed { // a peer's snapshot has replaced it on the disk
		l.trim(l.trimmed)
		return
	}
	r := &l.reloads
	r.failed, r.pause = s, reloadPauseTicks
	if transient.Of(err) != transient.None {
		return
	}
	if l.now >= r.warnAfter {
		r.warnAfter = l.now + reloadWarnPause
		l.g.log.Error("the log does not read back as it was written: a snapshot replaces it; check the disk", "slot", uint64(s), "err", err)
	}
	if newest := l.g.snapshots.Newest(); newest >= s {
		l.trim(min(newest, l.applied))
		return
	}
	r.pause = snapshotRetryTicks
	l.g.vacate()
}
