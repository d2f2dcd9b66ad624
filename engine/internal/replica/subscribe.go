package replica

import (
	"slices"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// Limits on how much is passed to a subscriber at a time. The first slot is passed regardless of its size.
const (
	feedSlots = 64
	feedBytes = 1 << 20
)

// feedAll serves the subscribers whose next slot has been applied. The others keep waiting.
func (l *Loop) feedAll() {
	if len(l.feeds) == 0 {
		return
	}
	// Ask for a report before loading the applied slot, so that the applier nudges the loop for any later slot.
	l.applier.ReportProgress()
	l.notices()
	l.reloads.keep = keepTicks
	last := l.core.Last()
	l.feeds = slices.DeleteFunc(l.feeds, func(f *request.Feed) bool {
		if f.Next > l.applied && f.Next <= last {
			return f.Abandoned()
		}
		if f.Next > l.installed && f.Next <= last && l.core.Evicted(f.Next, f.Next) != 0 {
			l.reload(f.Next, false)
			return f.Abandoned()
		}
		if !f.Claim() {
			return true
		}
		if f.Next > last {
			f.Err = api.ErrRemoved
		} else {
			l.fill(f)
		}
		f.End()
		return true
	})
}

// fill copies applied slots, starting at f.Next, into the subscriber's request f. Slots covered by a snapshot from a
// peer are reported as trimmed, even if they are still in memory. This replica did not execute those slots, so it
// cannot tell which of their commands are duplicates.
func (l *Loop) fill(f *request.Feed) {
	bytes, unknown := 0, wire.Slot(0)
	f.Skipped, unknown = l.applier.Skips.Of(f.Next, feedSlots)
	for s := f.Next; s > unknown && s <= l.applied && len(f.Held) < feedSlots && bytes < feedBytes; s++ {
		c, ok := l.core.ChosenAt(s)
		if !ok {
			break
		}
		c.Frame.Retain()
		bytes += c.Frame.Len()
		f.Held = append(f.Held, c)
	}
	if len(f.Held) == 0 {
		f.Err = &api.TrimmedError{Asked: f.Next, Oldest: max(l.core.Status().Trimmed, unknown) + 1}
	}
}

// failFeeds ends all subscriptions.
func (l *Loop) failFeeds() {
	for _, f := range l.feeds {
		if f.Claim() {
			f.Err = api.ErrClosed
			f.End()
		}
	}
	l.feeds = nil
}
