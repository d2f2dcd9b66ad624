package enginetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/clock"
)

// clockChecksMax limits the replays of one cluster that check the clock, because each can take a second.
const clockChecksMax = 4

// checkClock executes the commands before and after the clock has advanced. A query may read the clock, so both runs ask
// theirs at the later time. This must be the last check, because it discards what the others expect.
func (r *replay) checkClock() error {
	r.steps = slices.Clone(r.steps)
	for i := range r.steps {
		r.steps[i].queries = nil
	}
	clear(r.want)
	err := r.run(func() {
		r.play(len(r.steps))
		r.advanceClock()
		r.examine()
	})
	if err != nil {
		return err
	}
	err = r.run(func() {
		r.play(len(r.steps))
		r.examine()
	})
	if err != nil {
		return fmt.Errorf("the state machine is not deterministic, because a later replay differs: %w: "+
			"Apply must not call time.Now; implement engine.Clocked, or put the time in the command", err)
	}
	return nil
}

// advanceClock waits for the next second. In virtual time it waits for over a year, unless the test's tickers make that slow.
func (r *replay) advanceClock() {
	r.sleeping.Lock()
	defer r.sleeping.Unlock()
	defer r.played.Add(1)
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	const year = 365 * 24 * time.Hour
	slow := 0 // a busy machine can delay a step too, but hardly several in a row
	for pause := time.Second; clock.Virtual() && pause < year && slow < 4; pause *= 2 {
		start := realTime()
		time.Sleep(pause)
		slow++
		if realTime()-start < 10*time.Millisecond {
			slow = 0
		}
	}
}
