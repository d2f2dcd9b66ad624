package clock

import "time"

// This file provides timers that are accurate to less than a millisecond.

// Alarm calls a function after a delay. Each call to Set replaces the previous delay, and only one goroutine may call
// it. The function may also be called for a delay that was replaced.
type Alarm interface {
	Set(in time.Duration)
	Close()
}

// timer is the portable alarm, built on time.Timer. In an otherwise idle process it can fire up to a millisecond late,
// because the Go scheduler then sleeps in units of one millisecond.
type timer struct{ t *time.Timer }

// NewTimerAlarm returns an Alarm that uses Go timers, which also run in the virtual time of tests.
func NewTimerAlarm(wake func()) Alarm {
	t := time.AfterFunc(time.Hour, wake)
	t.Stop()
	return timer{t}
}

func (a timer) Set(in time.Duration) { a.t.Reset(in) }
func (a timer) Close()               { a.t.Stop() }
