package engine

import (
	"slices"
)

// feedAll serves the subscribers whose next slot has been applied. The others keep waiting.
func (l *loop) feedAll() {
	if len(l.feeds) == 0 {
		return
	}
	// Set Group.wantApplied before loading Group.applied, so that the applier nudges the loop for any later slot.
	l.g.wantApplied.Store(true)
	l.notices()
	l.reloads.keep = keepTicks
	last := l.core.Last()
	l.feeds = slices.DeleteFunc(l.feeds, func(f *feed) bool {
		if f.next > l.applied && f.next <= last {
			return f.state.Load() == feedAbandoned
		}
		if f.next > l.installed && f.next <= last && l.core.Evicted(f.next, f.next) != 0 {
			l.reload(f.next)
			return f.state.Load() == feedAbandoned
		}
		if !f.state.CompareAndSwap(feedWaits, feedServed) {
			return true
		}
		if f.next > last {
			f.err = ErrRemoved
		} else {
			l.fill(f)
		}
		f.end()
		return true
	})
}

// fill copies applied slots, starting at f.next, into the subscriber's request f. Slots covered by a snapshot from a
// peer are reported as trimmed, even if they are still in memory. This replica did not execute those slots, so it
// cannot tell which of their commands are duplicates.
func (l *loop) fill(f *feed) {
	bytes := 0
	for s := f.next; s > l.installed && s <= l.applied && len(f.held) < feedSlots && bytes < feedBytes; s++ {
		c, ok := l.core.ChosenAt(s)
		if !ok {
			break
		}
		c.Frame.Retain()
		bytes += c.Frame.Len()
		f.held = append(f.held, c)
	}
	f.skipped = l.g.skips.of(f.next, len(f.held))
	if len(f.held) == 0 {
		f.err = &TrimmedError{Asked: f.next, Oldest: max(l.core.Status().Trimmed, l.installed) + 1}
	}
}

// failFeeds ends all subscriptions.
func (l *loop) failFeeds() {
	for _, f := range l.feeds {
		if f.state.CompareAndSwap(feedWaits, feedServed) {
			f.err = ErrClosed
			f.end()
		}
	}
	l.feeds = nil
}
