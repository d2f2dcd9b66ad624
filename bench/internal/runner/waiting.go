package runner

import (
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/aligned"
)

// A long wait is first logged after waitingFirst, and then every waitingAgain.
const (
	waitingFirst = time.Second
	waitingAgain = 5 * time.Second
)

// Waiting periodically logs what the run is waiting for, until the caller calls over. A short wait logs nothing.
func (c *Config) Waiting(what func() string) (over func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		timer := time.NewTimer(waitingFirst)
		defer timer.Stop()
		for {
			select {
			case <-timer.C:
				c.Log("waiting for %s", what())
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

// Tally counts the keys that a fill or an audit has handled. It is safe for concurrent use.
type Tally struct {
	Done  aligned.Int64
	Total aligned.Int64 // 0 until it is known
}

// Restart begins a new step with total keys.
func (t *Tally) Restart(total int) {
	t.Done.Store(0)
	t.Total.Store(int64(total))
}

// describe returns what, followed by as much of the count as is known.
func (t *Tally) describe(what string) string {
	done := t.Done.Load()
	switch total := t.Total.Load(); {
	case total > 0 && done <= total:
		return fmt.Sprintf("%s: %s of %s keys (%d%%)", what, result.Count(float64(done)), result.Count(float64(total)),
			100*done/total)
	case done > 0:
		return fmt.Sprintf("%s: %s keys so far", what, result.Count(float64(done)))
	}
	return what
}

// Counting is like Waiting, and also logs the returned tally.
func (c *Config) Counting(what string) (t *Tally, over func()) {
	t = &Tally{}
	return t, c.Waiting(func() string { return t.describe(what) })
}
