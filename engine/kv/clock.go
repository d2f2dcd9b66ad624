package kv

import (
	"encoding/binary"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// Keys expire by the store's own clock, head.now. A wall clock could jump ahead, or differ on the next leader. This one
// moves only by tick commands, which the leader proposes while any key has a deadline, for time that it has measured
// with its monotonic clock. The clock stands still without a leader, so a key may expire late, but never early:
//
//   - A write cannot know how long ago the last tick was. Its deadline is therefore tickMax later than now plus its time
//     to live, as if the next tick had already moved the clock as far as any tick can.
//   - Beyond that point, later ticks count only time that has passed since that next tick was answered.
//   - A tick names the time that it moves the clock from, so a repeated tick, or one of a former leader, has no effect.
const (
	tickInterval = 100 * time.Millisecond
	tickMax      = 250 // milliseconds
)

func appendTick(dst []byte, from, step uint64) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(appendKey(dst, opTick, nil), from), step)
}

// tick advances the clock and deletes some expired keys. The result is a step that holds the time.
func (x *executor) tick(dst []byte, from, step uint64) []byte {
	if from != x.now {
		return appendResult(dst, StatusMismatch, x.now)
	}
	x.now += step
	_, next := x.step(x.store.expiring(), x.expired, func(key []byte) { x.current(key) })
	return appendStep(dst, x.now, next != nil)
}

// Upkeep is plumbing for package engine, which runs the store's clock with it.
func (x *executor) Upkeep() upkeep.Job {
	if x.timed == 0 {
		return nil
	}
	return runClock
}

// runClock proposes ticks until h returns an error.
func runClock(h upkeep.Host) error {
	// The clock shows now, and may count the time since anchor. The first tick only finds out what it shows.
	now, anchor, step := uint64(0), time.Duration(0), uint64(0)
	for first := true; ; first = false {
		p, err := h.Propose(appendTick(nil, now, step))
		if err != nil {
			return err
		}
		r, err := DecodeResult(p)
		if err != nil {
			return err
		}
		if answered := h.Now(); first || r.Status != StatusOK {
			anchor = answered
		} else if step > 0 {
			anchor = max(anchor+time.Duration(step)*time.Millisecond, answered-time.Duration(tickMax-step)*time.Millisecond)
		}
		if s, _ := DecodeStep(r); !s.More {
			if err := h.Sleep(anchor + tickInterval - h.Now()); err != nil {
				return err
			}
		}
		now, step = r.Version, uint64(min(max(h.Now()-anchor, 0).Milliseconds(), tickMax))
	}
}
