package load

import (
	"sync"
	"time"
)

// Stalling returns targets for c in virtual time. They answer after 2 ms, except that the writes of the last group hang
// from one time to the other. With places, they hang only beside node 3.
func Stalling(c *Config, from, to time.Duration) (all []Target) {
	c.timers = true
	healthy, hung := newFakeCluster(c.SM, 2*time.Millisecond), newFakeCluster(c.SM, 2*time.Millisecond)
	hung.stalled = [][2]time.Duration{{from, to}}
	for i := range c.Own() {
		if place := c.Place(c.Part.First + i); place != 0 && place != 3 {
			all = append(all, healthy.targets(c.Groups)...)
			continue
		}
		all = append(all, healthy.targets(c.Groups-1)...)
		all = append(all, readsElsewhere{hung.targets(1)[0], healthy.targets(1)[0]})
	}
	return all
}

type readsElsewhere struct {
	Target
	reads Target
}

func (t readsElsewhere) Query(req []byte, mode ReadMode, done Completion) error {
	return t.reads.Query(req, mode, done)
}

// Scripted returns targets for c in virtual time. answer says how long an operation takes that is sent at a time since
// the start, and how it ends. Calls of answer do not overlap.
func Scripted(c *Config, answer func(at time.Duration) (time.Duration, Outcome)) (all []Target) {
	c.timers = true
	cluster := newFakeCluster(c.SM, 0)
	var mu sync.Mutex
	for _, t := range cluster.targets(c.Own()) {
		all = append(all, scripted{t.(*fakeTarget), func() (time.Duration, Outcome) {
			mu.Lock()
			defer mu.Unlock()
			return answer(time.Since(cluster.start))
		}})
	}
	return all
}

type scripted struct {
	*fakeTarget
	answer func() (time.Duration, Outcome)
}

func (t scripted) Call(_ []byte, done Completion) error {
	delay, outcome := t.answer()
	t.seq++
	reply := &Reply{Outcome: outcome, Session: t.session, First: t.seq}
	if outcome != Done {
		reply.Err = errFake
	}
	t.later(delay, done, reply)
	return nil
}
