package load

import "time"

// alarm wakes a worker after a delay. Each call to set replaces the previous delay, and only one goroutine may call it.
// Spurious wake-ups are harmless.
type alarm interface {
	set(in time.Duration)
	close()
}

// timer is the portable alarm, built on time.Timer. In an otherwise idle process it can fire up to a millisecond late,
// because the Go scheduler then sleeps in units of one millisecond.
type timer struct{ t *time.Timer }

func newTimer(wake func()) alarm {
	t := time.AfterFunc(time.Hour, wake)
	t.Stop()
	return timer{t}
}

func (a timer) set(in time.Duration) { a.t.Reset(in) }
func (a timer) close()               { a.t.Stop() }
