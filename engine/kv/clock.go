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
//   - A write cannot know how long ago the last tick was. Its deadline is therefore stepMax later than now plus its time
//     to live, as if the next tick had already moved the clock as far as it can.
//   - Beyond that point, later ticks count only time that has passed since that next tick was answered.
//   - A tick names the time that it moves the clock from, so a repeated tick, or one of a former leader, has no effect.
//
// If commits are slow, steps of tickMax cannot keep up. A tick therefore sets head.slack, which the next
// step may take in addition. Only a tick that moves the clock does so, and all writes at one time have the same stepMax.
const (
	tickInterval = 100 * time.Millisecond
	tickMax      = 250 // milliseconds
	slackMax     = 8000
)

// stepMax returns how many milliseconds the next tick may move the clock.
func (h *head) stepMax() uint64 { return tickMax + h.slack }

// deadlineIn returns the deadline for a time to live in milliseconds.
func (h *head) deadlineIn(ttl uint64) uint64 { return h.now + h.stepMax() + ttl }

func appendTick(dst []byte, from, step uint64) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(appendKey(dst, opTick, nil), from), step)
}

// tick advances the clock and deletes some expired keys. The result is a step that holds the time, followed by
// stepMax.
func (x *executor) tick(dst []byte, c *Command) []byte {
	if c.version != x.now || c.number > x.stepMax() {
		return appendResult(dst, StatusMismatch, x.now)
	}
	if c.number > 0 {
		x.now, x.slack = x.now+c.number, c.slack
	}
	_, next := x.step(x.store.expiring(), x.expired, x.expire)
	if next != nil {
		x.expireAwaited()
	}
	dst = appendStep(dst, x.now, next != nil)
	if x.hasSlack() {
		dst = binary.AppendUvarint(dst, x.stepMax())
	}
	return dst
}

// expire deletes a key whose deadline has passed.
func (x *executor) expire(key []byte) {
	if lock, id, ok := parseQueueKey(key); ok && x.hasLockQueues() {
		x.queueOf(lock).remove(id)
	} else {
		x.peekCurrent(key)
	}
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
	var now, step uint64
	var anchor, latency, before time.Duration // before is the latency of the tick before the last
	stepMax := uint64(tickMax)
	pacer := upkeep.Pacer{Now: h.Now}
	for first := true; ; first = false {
		// A step covers one commit, and the next must fit in as well. One stall must not delay later keys.
		wanted := 3 * min(latency, before).Milliseconds()
		cmd := binary.AppendUvarint(appendTick(nil, now, step), uint64(min(max(wanted-tickMax, 0), slackMax)))
		sent := h.Now()
		p, err := pacer.Step(cmd, nil, h.Propose)
		if err != nil {
			return err
		}
		r, err := DecodeResult(p)
		if err != nil {
			return err
		}
		answered := h.Now()
		if latency, before = answered-sent, latency; first || r.Status != StatusOK {
			anchor = answered
		} else if step > 0 {
			anchor = max(anchor+time.Duration(step)*time.Millisecond, answered-time.Duration(stepMax-step)*time.Millisecond)
		}
		s, _ := DecodeStep(r)
		told, _ := binary.Uvarint(s.Next)
		stepMax = max(told, tickMax)
		if !s.More {
			if err := h.Sleep(anchor + tickInterval - h.Now()); err != nil {
				return err
			}
		}
		now, step = r.Version, min(uint64(max(h.Now()-anchor, 0).Milliseconds()), stepMax)
	}
}
