package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// A series measures points in interleaved rounds. It is the loop of Sweep, Repeat and Failover.
type series struct {
	points   []Point
	retryFor time.Duration
	store    *Sweep // keeps the runs in files; it is nil if all points are rounds of one configuration
}

// repeated returns the series that measures c several times, each time with the next seed.
func repeated(c bench.Config, times int, retryFor time.Duration) series {
	s := series{retryFor: retryFor}
	for round := range times {
		s.points = append(s.points, Point{Repeat: round + 1, Config: c})
		if c.Load.Seed != 0 {
			c.Load.Seed++
		}
	}
	return s
}

// run returns a row for each point that it reached, in the order of the points. It also returns an error if it ended
// early.
func (s series) run(ctx context.Context, l *Lab) ([]SweepRow, error) {
	// A case is a position among the points of a round. A program may give the rounds different numbers of points.
	var positions []int
	byRound := map[int][]int{}
	for i, p := range s.points {
		byRound[p.Repeat] = append(byRound[p.Repeat], i)
		if len(byRound[p.Repeat]) > len(positions) {
			positions = append(positions, len(positions))
		}
	}
	numbers := slices.Sorted(maps.Keys(byRound))
	rows := make([]SweepRow, len(s.points))
	begun, measured := 0, 0
	started := time.Now()
	measure := func(t rounds.Turn[int]) error {
		points := byRound[numbers[t.Round]]
		if t.Case >= len(points) {
			return nil
		}
		p, row := &s.points[points[t.Case]], &rows[points[t.Case]]
		if t.Retry {
			l.Log("%s: measuring again, because the machine disturbed that run", s.name(p))
		} else if s.store != nil {
			begun++
			name := fmt.Sprintf("%d/%d %s", begun, len(s.points), p)
			if s.store.reuse(ctx, l, p, name, row) {
				return nil
			}
			l.Log("%s%s", name, timeLeft(time.Since(started), measured, len(s.points)-begun+1))
			measured++
		}
		return s.measure(ctx, l, p, t.Retry, row)
	}
	err := rounds.Plan[int]{Cases: positions, Rounds: len(numbers), Measure: measure, Stop: l.Config.Stop,
		RetryFor: s.retryFor}.Run(ctx)
	return slices.DeleteFunc(rows, func(row SweepRow) bool { return row.File == "" }), err
}

func (s series) name(p *Point) string {
	if s.store == nil {
		return fmt.Sprintf("round %d/%d", p.Repeat, len(s.points))
	}
	return p.String()
}

// measure runs a point and fills in its row. If a retry is interrupted or more disturbed, the earlier result stays.
func (s series) measure(ctx context.Context, l *Lab, p *Point, retry bool, row *SweepRow) error {
	c := p.Config
	var programs []string
	if s.store != nil {
		c = s.store.configOf(p, l)
		programs = c.Programs(ctx) // read first, because a rebuild may replace a file during the run
	}
	r, err := l.measure(ctx, c, retry)
	if errors.Is(err, bench.ErrInterrupted) {
		return err
	}
	if retry && err == nil && keepsEarlier(&c, row.Run, r) {
		l.Log("%s: keeping the earlier run, which was less disturbed", s.name(p))
		return rounds.ErrDisturbed
	}
	*row = SweepRow{Settings: p.Settings, Repeat: p.Repeat, File: p.File()}
	if err != nil {
		row.Error = err.Error()
		if s.store == nil && l.runs == 1 {
			return err // the other rounds would fail in the same way
		}
		l.Log("%s: %v", s.name(p), err)
		return nil
	}
	row.set(r)
	if s.store != nil {
		if err := s.store.save(l, row, programs, retry); err != nil {
			row.Error = err.Error()
		}
	}
	l.Log("%s: %s", s.name(p), row.summary())
	if row.Error != "" && !r.Partial {
		return nil // a repetition could not be saved either
	}
	return afterRun(r)
}

// keepsEarlier reports whether a disturbed run stays in place of its repetition. It compares only the disturbances,
// because a choice by throughput or latency would flatter the figures.
func keepsEarlier(c *bench.Config, earlier, repetition *result.Result) bool {
	if !repetition.Judge().Retry {
		return false // it is undisturbed, or has a failure that must not be hidden
	}
	if c.ProfileDir != "" || c.History != "" {
		return false // it may have overwritten the earlier run's files
	}
	if len(c.Hosts)+len(c.LoadHosts) > 0 { // lostCPU covers only this machine
		return disturbedFigures(earlier) < disturbedFigures(repetition)
	}
	return cmp.Or(
		cmp.Compare(disturbedFigures(earlier), disturbedFigures(repetition)),
		cmp.Compare(lostCPU(earlier), lostCPU(repetition)),
	) < 0
}

// disturbedFigures returns how many kinds of figures the machine or the load generator disturbed.
func disturbedFigures(r *result.Result) int {
	var all reason.Figures
	for _, why := range r.Validity.All() {
		all |= why.Code.Disturbs()
	}
	return bits.OnesCount8(uint8(all))
}

// lostCPU returns the share of the CPU time that went to other processes and other guests.
func lostCPU(r *result.Result) (share float64) {
	for _, v := range slices.Concat(r.Figures["others_share"], r.Figures["stolen_share"]) {
		share += v
	}
	return share
}

// runsIn returns the runs among the results of series.run, or else the reason why there are none.
func runsIn(rows []SweepRow, ended error) (runs []*result.Result, err error) {
	for _, row := range rows {
		if row.Run != nil {
			runs = append(runs, row.Run)
		} else if ended == nil {
			ended = errors.New(row.Error)
		}
	}
	if runs == nil {
		return nil, cmp.Or(ended, bench.ErrInterrupted)
	}
	return runs, nil
}

// timeLeft estimates how long the remaining runs will take, from the time that the measured ones took.
func timeLeft(took time.Duration, measured, remaining int) string {
	if measured == 0 {
		return ""
	}
	return fmt.Sprintf(" (about %s left)", (took / time.Duration(measured) * time.Duration(remaining)).Round(time.Second))
}
