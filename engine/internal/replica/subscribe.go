package replica

import (
	"slices"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Limits on how much is passed to a subscriber at a time. The first slot is passed regardless of its size.
const (
	feedSlots = 64
	feedBytes = 1 << 20
)

// subscribers holds the requests of subscribers until their next slot is applied and in memory.
type subscribers struct {
	log     chosenLog
	skips   skippedBlocks
	waiting []*request.Feed
}

// chosenLog is the part of the Paxos core that subscribers use.
type chosenLog interface {
	Last() wire.Slot
	Evicted(first, last wire.Slot) wire.Slot
	ChosenAt(wire.Slot) (paxos.Chosen, bool)
	Status() paxos.Status
}

// skippedBlocks knows which blocks the applier has skipped as duplicates.
type skippedBlocks interface {
	Of(first wire.Slot, slots int) (skipped map[wire.Slot][]uint32, unknown wire.Slot)
}

func (s *subscribers) add(f *request.Feed) { s.waiting = append(s.waiting, f) }

func (s *subscribers) any() bool { return len(s.waiting) > 0 }

// serve answers the requests whose next slot has been applied, and calls reload for such a slot that is only on disk.
// installed is the slot of the last snapshot from a peer.
func (s *subscribers) serve(applied, installed wire.Slot, reload func(wire.Slot)) {
	last := s.log.Last()
	s.waiting = slices.DeleteFunc(s.waiting, func(f *request.Feed) bool {
		if f.Next > applied && f.Next <= last {
			return f.Abandoned()
		}
		if f.Next > installed && f.Next <= last && s.log.Evicted(f.Next, f.Next) != 0 {
			reload(f.Next)
			return f.Abandoned()
		}
		if !f.Claim() {
			return true
		}
		if f.Next > last {
			f.Err = api.ErrRemoved
		} else {
			s.fill(f, applied)
		}
		f.End()
		return true
	})
}

// fill copies applied slots, starting at f.Next, into the subscriber's request f. Slots covered by a snapshot from a
// peer are reported as trimmed, even if they are still in memory. This replica did not execute those slots, so it
// cannot tell which of their commands are duplicates.
func (s *subscribers) fill(f *request.Feed, applied wire.Slot) {
	var unknown wire.Slot
	f.Skipped, unknown = s.skips.Of(f.Next, feedSlots)
	bytes := 0
	for slot := f.Next; slot > unknown && slot <= applied; slot++ {
		if len(f.Held) >= feedSlots || bytes >= feedBytes {
			break
		}
		c, ok := s.log.ChosenAt(slot)
		if !ok {
			break
		}
		c.Frame.Retain()
		bytes += c.Frame.Len()
		f.Held = append(f.Held, c)
	}
	if len(f.Held) == 0 {
		f.Err = &api.TrimmedError{Asked: f.Next, Oldest: max(s.log.Status().Trimmed, unknown) + 1}
	}
}

// close ends all subscriptions.
func (s *subscribers) close() {
	for _, f := range s.waiting {
		if f.Claim() {
			f.Err = api.ErrClosed
			f.End()
		}
	}
	s.waiting = nil
}

// serveSubscribers gives the subscribers what has been applied.
func (l *Loop) serveSubscribers() {
	if !l.subscribers.any() {
		return
	}
	// Ask for a report before loading the applied slot, so that the applier nudges the loop for any later slot.
	l.applier.ReportProgress()
	l.notices()
	l.reloads.keep = keepTicks
	l.subscribers.serve(l.applied, l.installed, func(s wire.Slot) { l.reload(s, false) })
}
