package engine

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/passing"
	"github.com/paxbench/paxbench/wire"
)

// reloads is the loop's part in eviction (paxos/evict.go). When a peer or a subscriber needs older values, the syncer reads them from the log.
type reloads struct {
	reading     bool
	parked      []*wire.Buffer // peers' frames that wait for the read, one reference each
	parkedBytes int
	keepUntil   int64 // nanotime before which nothing is evicted
	pause       int   // ticks before the next read, because one has failed
	warnAfter   int64 // nanotime before which no further failure is logged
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
	if r := &l.reloads; !r.reading && l.now >= r.keepUntil {
		l.core.Evict(l.node.limits.TailBytes)
	}
}

// keepLog suspends eviction for keepTicks.
func (l *loop) keepLog() { l.reloads.keepUntil = l.now + keepTicks*int64(l.node.c.Tick) }

// park keeps a peer's frame until evicted slot s is reloaded.
func (l *loop) park(f *wire.Buffer, s wire.Slot) {
	l.reload(s)
	r := &l.reloads
	if !r.reading || len(r.parked) >= parkedMax || r.parkedBytes >= parkedBytesMax {
		l.g.count.peerDropped.Inc()
		return
	}
	r.parked, r.parkedBytes = append(r.parked, f.Retain()), r.parkedBytes+f.Len()
}

// reload has the syncer read evicted slot s and some behind it. There is one read at a time.
func (l *loop) reload(s wire.Slot) {
	if r := &l.reloads; r.reading || r.pause > 0 {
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
	l.keepLog()
	if s := l.core.Evicted(read.First, read.Last); s != 0 {
		l.unreadable(s, read.Err)
	}
	r := &l.reloads
	parked := r.parked
	r.reading, r.parked, r.parkedBytes = false, nil, 0
	for _, f := range parked {
		l.step(f)
	}
}

// unreadable handles an evicted slot that could not be read. Nothing is lost, because the slot is applied: a snapshot replaces the log, and whoever
// needs the slot gets that. Until then no promise covers the slot.
func (l *loop) unreadable(s wire.Slot, err error) {
	r := &l.reloads
	r.pause = reloadPauseTicks
	if passing.Of(err) != passing.None {
		return
	}
	if l.now >= r.warnAfter {
		r.warnAfter = l.now + reloadWarnPause
		l.g.log.Error("the log does not read back as it was written: a snapshot replaces it; check the disk", "slot", uint64(s), "err", err)
	}
	l.g.vacate()
}
