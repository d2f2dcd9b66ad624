package bench

import (
	"context"
	"time"
)

// When a wait says its reason: first, and then again.
const (
	waitingFirst = time.Second
	waitingAgain = 5 * time.Second
)

// waiting has the log say what the run waits for, if that takes long, until over is called.
func (c *Config) waiting(what func() string) (over func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		timer := time.NewTimer(waitingFirst)
		defer timer.Stop()
		for {
			select {
			case <-timer.C:
				c.log("waiting for %s", what())
				timer.Reset(waitingAgain)
			case <-done:
				return
			}
		}
	}()
	return func() {
		close(done)
		<-ended
	}
}

// pause waits for d. The error is why ctx ended before.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
