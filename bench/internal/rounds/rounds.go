// Package rounds is the loop of every experiment that measures more than once. Each round measures every case once, so
// that a slow period of the machine affects all cases alike, and a ratio can compare measurements of the same round.
package rounds

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/await"
)

// ScenarioMax is the most rounds of faults that a scenario injects.
const ScenarioMax = 50

// ErrInterrupted reports that the user stopped a measurement.
var ErrInterrupted = errors.New("bench: interrupted")

// ErrDisturbed is what Plan.Measure returns to ask for a repetition. The measurement must keep its result until then,
// because there may be no time to repeat it.
var ErrDisturbed = errors.New("the machine disturbed the measurement")

// RetriesMax is how often one measurement is repeated at most. Some configurations disturb themselves on a small
// machine, and would use up any amount of time.
const RetriesMax = 2

// Plan describes the rounds of an experiment. C is what it compares, such as configurations or systems.
type Plan[C any] struct {
	Cases  []C
	Rounds int // the most rounds to run
	First  int // the number of the first round, if it continues earlier rounds

	// Measure measures one case. Any error but ErrDisturbed ends the experiment, so an experiment that goes on after a
	// failed measurement records the failure and returns nil.
	Measure func(Turn[C]) error
	// Enough, if set, is called before each round, and ends the experiment by returning true.
	Enough func() bool
	// Stop ends the experiment before the next measurement when it is closed.
	Stop <-chan struct{}
	// RetryFor is the total time for repeating disturbed measurements, which happens at the end of their round. Each
	// round may use its share, and what earlier rounds left over.
	RetryFor time.Duration
}

// Turn is one measurement.
type Turn[C any] struct {
	Case  C
	Round int  // counts from 0
	Last  bool // the round's other cases have been measured
	Retry bool // the case was already measured in this round, and was disturbed
}

// Run performs the rounds. It returns the error of Measure, or ErrInterrupted if Stop or ctx ended them early.
func (p Plan[C]) Run(ctx context.Context) error {
	var spent time.Duration
	for n := 0; n < p.Rounds && (p.Enough == nil || !p.Enough()); n++ {
		allowed := p.RetryFor / time.Duration(p.Rounds) * time.Duration(n+1)
		cases := Order(p.Cases, p.First+n)
		for try := 0; try <= RetriesMax; try++ {
			var disturbed []C
			for i, c := range cases {
				if try > 0 && spent >= allowed {
					break
				}
				if await.Closed(p.Stop) || ctx.Err() != nil {
					return ErrInterrupted
				}
				begin := time.Now()
				err := p.Measure(Turn[C]{c, p.First + n, i == len(cases)-1, try > 0})
				if errors.Is(err, ErrDisturbed) {
					disturbed = append(disturbed, c)
				} else if err != nil {
					return err
				}
				if try > 0 {
					spent += time.Since(begin)
				}
			}
			cases = disturbed
		}
	}
	return nil
}

// Order returns the cases in their order for a round. An odd round runs the previous one backwards, which cancels a
// steady drift of the machine. Each such pair of rounds starts two cases later, so that every case takes every position
// equally often. Two cases run as A B, B A, A B and so on.
func Order[C any](cases []C, round int) []C {
	first := (round - round%2) % max(len(cases), 1)
	cases = slices.Concat(cases[first:], cases[:first])
	if round%2 == 1 {
		slices.Reverse(cases)
	}
	return cases
}

// Ratios returns value(a)/value(b) for all samples a and b that are paired, which usually means two given cases in the
// same round. It leaves out a pair in which value(b) is 0, because b was then not measured.
func Ratios[S any](samples []S, value func(S) float64, paired func(a, b S) bool) (ratios []float64) {
	for _, a := range samples {
		for _, b := range samples {
			if paired(a, b) && value(b) > 0 {
				ratios = append(ratios, value(a)/value(b))
			}
		}
	}
	return ratios
}
