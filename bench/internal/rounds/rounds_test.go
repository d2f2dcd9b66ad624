package rounds

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestOrderIsFair checks that no case is favored by its position. Rotating and reversing can cancel each other, so
// that one of two engines always runs first.
func TestOrderIsFair(t *testing.T) {
	for n := 1; n <= 9; n++ {
		var cases []int
		for c := range n {
			cases = append(cases, c)
		}
		times := map[[2]int]int{}
		for round := range 2 * n {
			for position, c := range Order(cases, round) {
				times[[2]int{c, position}]++
			}
		}
		for at, count := range times {
			if count != 2 {
				t.Errorf("%d cases: case %d has position %d in %d of %d rounds", n, at[0], at[1], count, 2*n)
			}
		}
		if !slices.IsSorted(cases) || !slices.Equal(Order(cases, 0), cases) {
			t.Errorf("%d cases: the first round must keep the given order", n)
		}
	}
}

// TestRun checks what is measured, and in which order, when measurements are disturbed, fail or are stopped. In the
// traces, ' marks a repetition.
func TestRun(t *testing.T) {
	failure := errors.New("no disk")
	for _, c := range []struct {
		at       string // the measurements that answer with err
		err      error
		retryFor time.Duration
		want     string
		wantErr  error
	}{
		{"", nil, 0, "a0 b0 b1 a1 a2 b2", nil},
		{"b1", ErrDisturbed, time.Hour, "a0 b0 b1 a1 b1' a2 b2", nil},
		{"a0 a0'", ErrDisturbed, time.Hour, "a0 b0 a0' a0' b1 a1 a2 b2", nil},
		{"a0", ErrDisturbed, 0, "a0 b0 b1 a1 a2 b2", nil},
		{"b1", failure, time.Hour, "a0 b0 b1", failure},
		{"b1", nil, 0, "a0 b0 b1", ErrInterrupted},
	} {
		var trace []string
		stop := make(chan struct{})
		err := Plan[string]{Cases: []string{"a", "b"}, Rounds: 9, Stop: stop, RetryFor: c.retryFor,
			Enough: func() bool { return slices.Contains(trace, "a2") },
			Measure: func(t Turn[string]) error {
				name := fmt.Sprint(t.Case, t.Round)
				if t.Retry {
					name += "'"
				}
				if trace = append(trace, name); !slices.Contains(strings.Fields(c.at), name) {
					return nil
				}
				if c.err == nil {
					close(stop)
				}
				return c.err
			}}.Run(t.Context())
		if got := strings.Join(trace, " "); got != c.want || err != c.wantErr {
			t.Errorf("%v at %q: measured %s, %v; want %s, %v", c.err, c.at, got, err, c.want, c.wantErr)
		}
	}
}
