package kv

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/feature"
)

// slowLog is a leader in virtual time. It executes commands in the order of their arrival, after a delay, and a client
// writes keys all the while. It fails the test if one of them expires early.
type slowLog struct {
	t       *testing.T
	m       *KV
	now     time.Duration
	delay   func() time.Duration
	ttl     time.Duration
	queue   []queued
	arrived map[string]time.Duration // the keys that were written, and have not expired yet
	latest  time.Duration            // the longest time for which a key has outlived its time to live
}

type queued struct {
	due  time.Duration
	cmd  []byte
	done func([]byte, error)
}

func (h *slowLog) Now() time.Duration { return h.now }

func (h *slowLog) Go(cmd []byte, done func([]byte, error)) error {
	h.queue = append(h.queue, queued{h.now + h.delay(), cmd, done})
	return nil
}

func (h *slowLog) Propose(cmd []byte) (result []byte, err error) {
	for err = h.Go(cmd, func(p []byte, _ error) { result = p }); result == nil && err == nil; {
		err = h.Sleep(0)
	}
	return result, err
}

func (h *slowLog) Sleep(d time.Duration) error {
	const step = 10 * time.Millisecond
	for end := h.now + max(d, step); h.now < end; {
		if h.now += step; h.now%(33*step) == 0 {
			k, at := fmt.Sprint(h.now), h.now
			_ = h.Go(AppendPutIf(nil, []byte(k), nil, PutOptions{TTL: h.ttl}), func([]byte, error) { h.arrived[k] = at })
		}
		for ; len(h.queue) > 0 && h.queue[0].due <= h.now; h.queue = h.queue[1:] {
			h.queue[0].done(apply(h.t, h.m, h.m.slot+1, batch(h.t, block(1, 1, h.queue[0].cmd)).WithLevel(feature.Lowest))[0], nil)
		}
		for k, at := range h.arrived {
			if h.latest = max(h.latest, h.now-at-h.ttl); !h.m.lookup([]byte(k)).present() {
				if delete(h.arrived, k); h.now-at < h.ttl {
					h.t.Fatalf("a key of %v expires after %v", h.ttl, h.now-at)
				}
			}
		}
	}
	if h.now > time.Minute {
		return context.Canceled
	}
	return nil
}

// Slow commits must delay an expiry by a few commit times, not in proportion to the time to live, and must not hasten it.
func TestExpiryFollowsRealTime(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, delay := range []time.Duration{10, 120, 400, 2000} {
		for _, ttl := range []time.Duration{300 * time.Millisecond, 30 * time.Second} {
			delay := delay * time.Millisecond
			h := &slowLog{t: t, m: New(), ttl: ttl, arrived: map[string]time.Duration{},
				delay: func() time.Duration { return delay/2 + time.Duration(rng.Int64N(int64(delay/2))) }}
			if _ = runClock(h); h.latest == 0 || h.latest > 5*delay+500*time.Millisecond {
				t.Errorf("with commits of up to %v, keys of %v expire up to %v late", delay, ttl, h.latest)
			}
		}
	}
}
