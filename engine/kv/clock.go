package kv

import (
	"encoding/binary"
	"sync/atomic"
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
//
// If a commit takes longer than tickInterval, one tick at a time cannot keep up. The leader then queues ticks without
// waiting for their answers, and counts from the moment at which a tick was queued instead. A write that precedes that
// tick in the log has reached the leader by then. The exception is a write of the next leader, if a third one finds the
// queued ticks in later slots; docs/reference/faults.md gives the bound.
const (
	tickInterval = 100 * time.Millisecond
	tickMax      = 250 // milliseconds

	ticksInFlightMax = 32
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

// runClock proposes ticks until h returns an error, or a tick that it did not wait for fails.
func runClock(h upkeep.Host) error {
	var (
		latency  atomic.Int64 // of the last tick that was answered
		inFlight atomic.Int64
		failed   atomic.Bool
	)
	// The clock shows now, and may count the time since anchor. The first tick only finds out what it shows.
	now, anchor, step := uint64(0), time.Duration(0), uint64(0)
	for first := true; !failed.Load(); first = false {
		cmd, sent := appendTick(nil, now, step), h.Now()
		r := Result{Version: now + step} // the result of a tick that succeeds
		var err error
		if h.Ordered() && time.Duration(latency.Load()) > tickInterval {
			inFlight.Add(1)
			err = h.Go(cmd, func(p []byte, err error) {
				if r, bad := DecodeResult(p); err != nil || bad != nil || r.Status != StatusOK {
					failed.Store(true)
				}
				latency.Store(int64(h.Now() - sent))
				inFlight.Add(-1)
			})
		} else if cmd, err = h.Propose(cmd); err == nil {
			latency.Store(int64(h.Now() - sent))
			r, err = DecodeResult(cmd)
		}
		if err != nil {
			return err
		}
		if ordered := h.Now(); first || r.Status != StatusOK {
			anchor = ordered
		} else if step > 0 {
			anchor = max(anchor+time.Duration(step)*time.Millisecond, ordered-time.Duration(tickMax-step)*time.Millisecond)
		}
		if s, _ := DecodeStep(r); !s.More {
			err = h.Sleep(anchor + tickInterval - h.Now())
		}
		// Ticks must not pile up during a stall, or the keys that were written meanwhile would expire as soon as it ends.
		for err == nil && inFlight.Load() > min(2*latency.Load()/int64(tickInterval), ticksInFlightMax-1) {
			err = h.Sleep(tickInterval / 4)
		}
		if err != nil {
			return err
		}
		now, step = r.Version, uint64(min(max(h.Now()-anchor, 0).Milliseconds(), tickMax))
	}
	return nil
}
