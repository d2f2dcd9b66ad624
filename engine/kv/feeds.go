package kv

import (
	"bytes"
	"slices"
	"sort"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// feeds holds the recent changes under each prefix that is being watched. It is no part of the replicated state, and
// may forget anything at any time, because a watch can list the keys instead. See package protocol.
type feeds struct {
	all    []*feed        // ordered by prefix
	linked bool           // every feed's parent is set
	bytes  budget.Account // of all rows

	swept     time.Time
	sweptSlot wire.Slot
}

// Limits of one store's feeds.
const (
	feedsMax     = 1 << 14
	feedBytesMax = 16 << 20
	feedKeep     = 10 * time.Second // a change is kept for one or two of these
	feedIdle     = time.Minute      // a feed that no watch reads is kept this long

	// feedAbandoned replaces feedIdle when a new feed needs the space. An open watch reads more often, and a refused one
	// keeps trying for longer.
	feedAbandoned = upkeep.NewsWait + time.Second
)

type feed struct {
	prefix []byte
	parent *feed // the feed with the longest prefix of prefix; nil if there is none

	from  wire.Slot // rows has every change after this slot
	rows  []byte
	marks []mark // one for each slot in rows

	read time.Time
	news chan struct{} // closed by the next change; nil if no watch waits for it

	checkAt uint64 // when expireAwaited must look at the key that equals prefix, on the store's clock
}

// A mark is the offset of a slot's first row.
type mark struct {
	slot wire.Slot
	at   int
}

// search returns the index of the first feed whose prefix is greater than key.
func (fs *feeds) search(key []byte) int {
	return sort.Search(len(fs.all), func(i int) bool { return bytes.Compare(fs.all[i].prefix, key) > 0 })
}

// longest returns the feed with the longest prefix of key, among the first n. The last of those must not be greater
// than key. It starts with every prefix of key that precedes it, so they are among its parents.
func (fs *feeds) longest(key []byte, n int) (f *feed) {
	if n > 0 {
		f = fs.all[n-1]
	}
	for f != nil && !bytes.HasPrefix(key, f.prefix) {
		f = f.parent
	}
	return f
}

// open returns the feed of prefix, which it starts after the slot now if there is none. It returns nil if there are too
// many.
func (fs *feeds) open(prefix []byte, now wire.Slot) *feed {
	fs.sweep(now)
	i := fs.search(prefix)
	if i == 0 || !bytes.Equal(fs.all[i-1].prefix, prefix) {
		if len(fs.all) == feedsMax {
			if fs.dropIdle(feedAbandoned); len(fs.all) == feedsMax {
				return nil
			}
			i = fs.search(prefix)
		}
		fs.all, fs.linked = slices.Insert(fs.all, i, &feed{prefix: bytes.Clone(prefix), from: now}), false
		i++
	}
	fs.all[i-1].read = time.Now()
	return fs.all[i-1]
}

// add passes a change to the feeds of its key.
func (fs *feeds) add(it *item) {
	if _, _, ok := parseQueueKey(it.key); ok {
		return
	}
	if !fs.linked {
		for i, f := range fs.all {
			f.parent = fs.longest(f.prefix, i)
		}
		fs.linked = true
	}
	for f := fs.longest(it.key, fs.search(it.key)); f != nil && !holdsReceipts(it.key); f = f.parent {
		if len(f.prefix) == len(it.key) {
			f.checkAt = 0
		}
		f.wake()
		if it.slot <= f.from { // the slot's first changes were dropped
			continue
		}
		if n := len(f.marks); n == 0 || f.marks[n-1].slot != it.slot {
			f.marks = append(f.marks, mark{it.slot, len(f.rows)})
		}
		before := len(f.rows)
		f.rows = appendRow(f.rows, *it, true)
		fs.bytes.Add(int64(len(f.rows) - before))
		if fs.bytes.Used() > fs.limit() {
			fs.shrink(it.slot)
		}
	}
}

// UseWatchMemory is for the engine, which limits the memory for the changes that watches have yet to read.
func (x *executor) UseWatchMemory(p *budget.Part) { x.feeds.bytes.Part = p }

// limit returns how many bytes of changes the feeds may keep now.
func (fs *feeds) limit() int64 { return min(fs.bytes.Allowance(), feedBytesMax) }

// shrink drops the oldest changes until half of the space is free.
func (fs *feeds) shrink(now wire.Slot) {
	upTo := now
	for _, f := range fs.all {
		if len(f.marks) > 0 {
			upTo = min(upTo, f.marks[0].slot)
		}
	}
	for fs.bytes.Used() > fs.limit()/2 {
		upTo += (now - upTo + 1) / 2
		fs.drop(upTo)
	}
}

// sweep drops old changes and idle feeds, if that is due.
func (fs *feeds) sweep(now wire.Slot) {
	if time.Since(fs.swept) < feedKeep {
		return
	}
	fs.drop(fs.sweptSlot)
	fs.swept, fs.sweptSlot = time.Now(), now
	fs.dropIdle(feedIdle)
}

// dropIdle drops the feeds that no watch has read for longer than limit.
func (fs *feeds) dropIdle(limit time.Duration) {
	before := time.Now().Add(-limit)
	fs.all = slices.DeleteFunc(fs.all, func(f *feed) bool {
		idle := f.read.Before(before)
		if idle {
			f.wake()
			fs.bytes.Release(int64(len(f.rows)))
			fs.linked = false
		}
		return idle
	})
}

// drop drops the changes up to a slot.
func (fs *feeds) drop(upTo wire.Slot) {
	for _, f := range fs.all {
		n, at := f.after(upTo)
		if n == 0 {
			continue
		}
		f.from, f.rows, f.marks = f.marks[n-1].slot, append([]byte(nil), f.rows[at:]...), append([]mark(nil), f.marks[n:]...)
		for i := range f.marks {
			f.marks[i].at -= at
		}
		fs.bytes.Release(int64(at))
	}
}

// reset drops all feeds, because the state was replaced.
func (fs *feeds) reset() {
	for _, f := range fs.all {
		f.wake()
	}
	fs.bytes.Set(0)
	*fs = feeds{bytes: budget.Account{Part: fs.bytes.Part}}
}

// after returns the index of the first mark, and the offset of the first row, that follow slot s.
func (f *feed) after(s wire.Slot) (mark, at int) {
	mark = sort.Search(len(f.marks), func(i int) bool { return f.marks[i].slot > s })
	if mark == len(f.marks) {
		return mark, len(f.rows)
	}
	return mark, f.marks[mark].at
}

func (f *feed) wake() {
	if f.news != nil {
		close(f.news)
		f.news = nil
	}
}
