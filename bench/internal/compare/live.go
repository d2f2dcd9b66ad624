package compare

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/child"
)

// Answer is one line of output from `paxbench slices`: either a slice or the final verdict.
type Answer struct {
	Slice  *bench.Slice   `json:"slice,omitempty"`
	Safety *result.Safety `json:"safety,omitempty"`
}

// Session is the running cluster of one side.
type Session interface {
	Slice() (bench.Slice, error)
	End() (*result.Safety, error) // audits the acknowledged writes
	Kill()                        // stops the cluster without an audit; safe to call after End
}

// Opener starts the cluster for a side.
type Opener func(ctx context.Context, side int, seed uint64) (Session, error)

// live runs one round. Both clusters are up at the same time, and the load alternates between them one slice at a time:
// A B, B A, and so on. The first pair of slices is a warm-up and is discarded. Each of the two returned
// results pools the slices of its side. A round counts as a single observation, because all its slices share
// the same memory layout and leader.
//
// If d.Stop is closed, live finishes the current pair of slices and uses the slices measured so far.
func (d *driver) live(ctx context.Context, name string, round int, seed uint64) (pair [2]*result.Result, err error) {
	opening, release := bench.UntilStopped(ctx, d.Stop)
	defer release()
	var sessions [2]Session
	for side := range sessions {
		if sessions[side], err = d.Live(opening, side, seed); err != nil {
			return pair, d.failed(opening, side, err)
		}
		defer sessions[side].Kill()
	}
	// Until the first slices have been measured there is nothing to report, so a stop aborts at once.
	disarm := context.AfterFunc(opening, func() { abort(sessions) })
	defer disarm()
	ctx, release = bench.AfterStop(ctx, d.Stop, stopLimit)
	defer release()
	defer context.AfterFunc(ctx, func() { abort(sessions) })()
	var all [2][]bench.Slice
	var both [2]bench.Slice
	measure := func(t rounds.Turn[int]) (err error) {
		if both[t.Case], err = sessions[t.Case].Slice(); err != nil {
			return d.failed(opening, t.Case, err)
		}
		if t.Last && t.Round > round {
			disarm()
			all[0] = append(all[0], both[0])
			all[1] = append(all[1], both[1])
		}
		return nil
	}
	err = rounds.Plan[int]{Cases: sides, First: round, Rounds: 1 + d.Slices, Measure: measure, Enough: d.stopped}.Run(ctx)
	if err != nil {
		return pair, err
	}
	if n := len(all[0]); n < d.Slices {
		if n == 0 || 2*n < d.Slices && len(d.sets.A) > 0 { // a short round is noisier but would get the same weight
			return pair, bench.ErrInterrupted
		}
		d.notes = append(d.notes, fmt.Sprintf("the last pair was cut short: %d of %d slices", n, d.Slices))
	}
	safety, err := d.endBoth(opening, sessions)
	if err != nil {
		return pair, err
	}
	if pair, err = d.combine(all); err != nil {
		return pair, err
	}
	d.shortfall = max(shortfall(all[0]), shortfall(all[1]))
	for side, r := range pair {
		r.Safety, r.Seed = *safety[side], seed
	}
	if err := d.violated(name, pair); err != nil {
		return pair, err
	}
	if pair[0].Throughput.OpsPerSec == 0 || pair[0].Cost.CPU == 0 {
		d.log("%s: the slices have no figures to compare", name)
		return pair, nil
	}
	d.logPair(name, pair)
	return pair, nil
}

// stopLimit is how long a pair may take to finish after d.Stop is closed.
const stopLimit = 15 * time.Second

func (d *driver) stopped() bool { return await.Closed(d.Stop) }

// abort terminates the sessions, which unblocks any goroutine waiting for them.
func abort(sessions [2]Session) {
	for _, s := range sessions {
		if s, ok := s.(interface{ abort() }); ok {
			s.abort()
		}
	}
}

func (d *driver) failed(ctx context.Context, side int, err error) error {
	if ctx.Err() != nil {
		return bench.ErrInterrupted
	}
	return d.sideError(side, err)
}

// endBoth ends and audits both sessions concurrently.
func (d *driver) endBoth(ctx context.Context, sessions [2]Session) (safety [2]*result.Safety, err error) {
	errs := await.Each(sessions[:], func(side int, s Session) (err error) {
		safety[side], err = s.End()
		return err
	})
	for side, err := range errs {
		if err != nil {
			return safety, d.failed(ctx, side, err)
		}
	}
	return safety, nil
}

// shortfall returns the factor by which a side's slices must be longer, or 0 if enough of them have enough samples.
func shortfall(all []bench.Slice) float64 {
	var short []float64
	for _, s := range all {
		if s.Code == reason.TooFewSamples {
			short = append(short, bench.SliceSamplesMin/float64(min(max(s.Ops, 1), bench.SliceSamplesMin-1)))
		}
	}
	if 3*len(short) <= len(all) {
		return 0
	}
	return median(short)
}

// judge judges the timings of a slice. Its own Code is all that a Session without records reports.
func judge(s bench.Slice) result.Judgement {
	var v result.Validity
	if s.Run != nil {
		v = s.Run.Validity
	}
	if s.Code != "" {
		v.Add(reason.Reason{Code: s.Code, Text: s.Invalid})
	}
	return v.Judge(rate, metricNamed("p50"))
}

// pooledValidity returns the validity of a side's slices as one run. A failed load or a disturbance counts if over a
// third of the slices had it.
func pooledValidity(all []bench.Slice) result.Validity {
	v := result.Validity{Verdict: result.Valid}
	byCause := map[result.Cause][]reason.Reason{}
	busy := 0
	for _, s := range all {
		j := judge(s)
		byCause[j.Cause] = append(byCause[j.Cause], j.Why)
		if j.Busy {
			busy++
		}
	}
	v.Busy = 3*busy > len(all)
	for _, cause := range []result.Cause{result.BySystem, result.ByMachine} {
		if why := byCause[cause]; 3*len(why) > len(all) {
			widest := slices.MaxFunc(why, func(a, b reason.Reason) int { return cmp.Compare(a.Code.Disturbs(), b.Code.Disturbs()) })
			v.Add(widest.Code.New("in %d of %d slices: %s", len(why), len(all), widest.Text))
		}
	}
	return v
}

// behind counts the slices of an open loop in which a side completed a much smaller share of its load than the other
// side. A slice is too short for the generator to notice that by itself, unless the side is far too slow. The count
// includes disturbed slices, so that a busy machine cannot hide a side that does not keep up.
func (d *driver) behind(all [2][]bench.Slice, side int) (n int) {
	if d.Rates[0] == 0 || d.Rates[1] == 0 {
		return 0
	}
	for i, s := range all[side] {
		if s.OpsPerSec/d.Rates[side] < 0.8*min(all[1-side][i].OpsPerSec/d.Rates[1-side], 1) {
			n++
		}
	}
	return n
}

// combine turns the slices into one result per side. A slice that fell behind or completed few operations counts like
// any other, because that is what a stall looks like. A slice that shows nothing is left out with its counterpart.
func (d *driver) combine(all [2][]bench.Slice) (pair [2]*result.Result, err error) {
	var kept [2][]bench.Slice
	var why reason.Reason
	for i, a := range all[0] {
		b := all[1][i]
		switch ofA, ofB := judge(a), judge(b); {
		case ofA.Cause == result.BySetup:
			why = ofA.Why
		case ofB.Cause == result.BySetup:
			why = ofB.Why
		default:
			kept[0] = append(kept[0], a)
			kept[1] = append(kept[1], b)
		}
	}
	for side, own := range all {
		r := &result.Result{SchemaVersion: result.SchemaVersion, Validity: pooledValidity(own)}
		if n := d.behind(all, side); 3*n > 2*len(own) {
			r.Validity.Add(reason.RateNotSustained.New("the rate was not sustained: in %d of %d slices, the other side "+
				"completed over a quarter more of its load", n, len(own)))
		}
		if n := len(own) - len(kept[side]); 3*n > len(own) {
			r.Validity.Add(why.Code.New("%d of %d slices are invalid: %s", n, len(own), why.Text))
		}
		pair[side] = r
		err = errors.Join(err, pool(r, kept[side]))
	}
	return pair, err
}

// Open starts `binary slices args...` as the cluster of a side.
func Open(binary string, args, env []string) (Session, error) {
	s, cmd := &spawned{binary: named(binary)}, command(binary, append([]string{"slices"}, args...))
	cmd.Stderr, cmd.Env = &s.stderr, env
	var err error
	if s.Process, err = child.StartPiped(cmd, child.Single); err != nil {
		return nil, crashError{fmt.Errorf("compare: %w", err)}
	}
	s.answers = bufio.NewReader(s.Out())
	return s, nil
}

// spawned is a Session backed by a child process.
type spawned struct {
	*child.Process
	binary  string
	answers *bufio.Reader
	stderr  strings.Builder // valid once the process has exited
}

// crashed returns the error for a process that has exited with err.
func (s *spawned) crashed(err error) error {
	return crashError{fmt.Errorf("compare: %s slices: %w\n%s", s.binary, err, strings.TrimSpace(s.stderr.String()))}
}

func (s *spawned) Slice() (bench.Slice, error) {
	// A failed write surfaces below as a missing answer.
	_, _ = io.WriteString(s.In(), "go\n")
	a, err := s.answer()
	if err == nil && a.Slice == nil {
		err = errors.New("compare: expected a slice, got a verdict")
	}
	if err != nil {
		return bench.Slice{}, err
	}
	return *a.Slice, nil
}

func (s *spawned) End() (*result.Safety, error) {
	_ = s.In().Close()
	a, err := s.answer()
	if err != nil {
		return nil, err
	}
	if a.Safety == nil {
		return nil, errors.New("compare: expected a verdict, got a slice")
	}
	if err := s.Wait(); err != nil {
		return nil, s.crashed(err)
	}
	return a.Safety, nil
}

func (s *spawned) answer() (a Answer, err error) {
	line, err := s.answers.ReadBytes('\n')
	if err != nil { // the process has exited
		return a, s.crashed(errors.Join(s.Wait(), errNoResult))
	}
	if err := json.Unmarshal(line, &a); err != nil {
		return a, crashError{fmt.Errorf("compare: %s slices: %w", s.binary, err)}
	}
	return a, nil
}

// Kill stops the process. The process removes its own data, and its nodes die with it.
func (s *spawned) Kill() {
	defer s.Out().Close()
	if await.Closed(s.Exited()) {
		return
	}
	s.abort()
	_ = s.In().Close()
	_, _ = io.Copy(io.Discard, s.answers)
	<-s.Exited()
}

// abort terminates the process, which unblocks a pending read of its answer. It may be called at any time.
func (s *spawned) abort() { go end(s.Process) }
