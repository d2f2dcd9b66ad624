package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/result"
)

// Order describes one run for a Runner to perform.
type Order struct {
	Side     int // 0 for A, 1 for B
	Lockstep bool
	Seed     uint64 // shared by both runs of a pair
	First    bool   // true for the very first run, which may probe the machine's limits
}

// Runner carries out one run. When stop is closed it ends early, with a partial result or bench.ErrInterrupted.
type Runner func(ctx context.Context, stop <-chan struct{}, o Order) (*result.Result, error)

// Config describes an interleaved comparison.
type Config struct {
	Options
	Rounds int // minimum number of pairs
	// RoundsMax is the maximum number of pairs. After Rounds, pairs are added until some gated timing metric can detect
	// a change of size Detect. If RoundsMax is not above Rounds, none are added. Pairs are also added while
	// a gate looks far worse, but its interval does not show that yet.
	RoundsMax int
	// Limit bounds the time for adding pairs beyond Rounds; 0 means no limit. On a machine too noisy to reach Detect,
	// more pairs take minutes and add little. The report states the sensitivity that was reached.
	Limit    time.Duration
	Detect   float64
	Lockstep int // number of lockstep runs per side
	Seed     uint64
	Labels   [2]string
	Run      Runner
	// Live, if set, is used for the measured pairs instead of Run. The load then alternates between two running
	// clusters, with Slices slices per side.
	Live   Opener
	Slices int
	Rates  [2]float64 // the operations per second that each side's load asks for; 0 for a closed loop
	Stop   <-chan struct{}
	// Extend, if set, is called when a pair had too few samples. It makes the following runs or slices of both sides
	// longer by at least the given factor, and reports whether it could.
	Extend func(shortfall float64) bool
	// Log, if set, receives progress messages.
	Log func(format string, args ...any)
}

// late reports whether the time limit for adding pairs has passed.
func (c *Config) late(begun time.Time) bool { return c.Limit > 0 && time.Since(begun) >= c.Limit }

// roundsMax returns the maximum number of usable pairs. triesMax returns the maximum number of attempts, which is
// higher so that invalid pairs can be repeated.
func (c *Config) roundsMax() int { return max(c.Rounds, c.RoundsMax) }
func (c *Config) triesMax() int  { return c.roundsMax()*3/2 + 2 }

// Run performs the runs in the order A B, B A, A B and so on, so that drift in the machine affects both sides equally,
// and evaluates them. A pair that the machine disturbed is kept. A pair that is invalid for another reason is left out of
// the timings and repeated. It is a regression if B fails the load where A does not, or if B's process crashes or does
// not start. If Run returns an error, there is no report.
func Run(ctx context.Context, c Config) (*Report, error) {
	if c.Live != nil && c.Gates == nil { // slice results do not record whether the load was an open loop
		c.Gates = DefaultGates(c.Rates[0] > 0)
	}
	d := &driver{Config: c}
	err := d.all(ctx)
	if err != nil && (!errors.Is(err, bench.ErrInterrupted) || len(d.sets.A)+len(d.sets.LockA) == 0) {
		return nil, err
	}
	r := Evaluate(d.sets, c.Options)
	r.Paired, r.LabelA, r.LabelB, r.Seed, r.Notes = true, c.Labels[0], c.Labels[1], c.Seed, append(d.notes, r.Notes...)
	r.conclude(d.sets, d.attempts, c.Options)
	r.weighDisturbance(d.sets, c.Detect)
	if d.crash != nil && r.Verdict != Violated {
		r.Cause = ""
		r.fail(Regression, "B crashed or did not start:")
		lines := strings.Split(strings.TrimSpace(strings.TrimPrefix(d.crash.Error(), "compare: ")), "\n")
		r.Reasons = append(r.Reasons, lines[:min(len(lines), crashLinesMax)]...)
	}
	if r.Partial = err != nil; r.Partial {
		r.Notes = append(r.Notes, fmt.Sprintf("interrupted after %d of at least %d pairs", len(d.sets.A), c.Rounds))
	}
	return r, nil
}

// crashLinesMax limits how much of a crashed process's output the report quotes.
const crashLinesMax = 40

type driver struct {
	Config
	attempts  attempts
	crash     error // how B crashed, or nil
	sets      Sets
	notes     []string
	begun     bool
	invalid   [2]int
	shortfall float64 // the factor by which the slices of the latest live pair lacked samples
	why       string  // reason why the most recent invalid run was invalid
}

// errViolated stops the comparison after a safety violation.
var errViolated = errors.New("compare: safety violated")

// sideError names the side in the error of one of its runs. It also records a crash of B, which is a verdict. A crash
// of A remains an error, because there is then no baseline.
func (d *driver) sideError(side int, err error) error {
	if side == 1 && errors.As(err, new(crashError)) {
		if d.stopped() { // the signal may have reached the child too
			return bench.ErrInterrupted
		}
		d.crash = err
	}
	return fmt.Errorf("side %c: %w", 'A'+side, err)
}

func (d *driver) all(ctx context.Context) error {
	d.sets.Paired = true
	err := d.pairs(ctx)
	if d.invalid != [2]int{} {
		d.notes = append(d.notes, fmt.Sprintf("invalid runs left out with their pairs: %d of A, %d of B; last reason: %s",
			d.invalid[0], d.invalid[1], d.why))
	}
	if errors.Is(err, errViolated) || d.crash != nil {
		return nil
	}
	return err
}

func (d *driver) pairs(ctx context.Context) error {
	// Discard the first pair, because an idle machine has cold caches and a low clock speed. Live pairs do their own
	// warm-up.
	if d.Live == nil {
		if _, err := d.pair(ctx, "warm-up", 0, false, d.Seed); err != nil {
			return err
		}
	}
	for i := range d.Lockstep {
		pair, err := d.pair(ctx, fmt.Sprintf("lockstep %d/%d", i+1, d.Lockstep), i, true, d.Seed+uint64(i))
		if err != nil {
			return err
		}
		d.sets.LockA, d.sets.LockB = append(d.sets.LockA, pair[0]), append(d.sets.LockB, pair[1])
	}
	begun, failed := time.Now(), false
	enough := func() bool {
		if failed || d.enough() {
			return true
		}
		late := len(d.sets.A) >= d.Rounds && d.late(begun) && !d.stopped()
		if late {
			d.notes = append(d.notes, fmt.Sprintf("%d pairs were made in %s; the time limit was reached "+
				"before they could detect a change of %.3g%%", len(d.sets.A),
				time.Since(begun).Round(time.Second), 100*d.Detect))
		}
		return late
	}
	// The loop has a single case, the pair, because a live pair starts both sides together.
	measure := func(t rounds.Turn[string]) (err error) {
		var pair [2]*result.Result
		name, seed := fmt.Sprintf("%s %d", t.Case, len(d.sets.A)+1), d.Seed+uint64(t.Round)
		if d.Live != nil {
			pair, err = d.live(ctx, name, t.Round, seed)
		} else {
			pair, err = d.pair(ctx, name, t.Round, false, seed)
		}
		if err != nil {
			return err
		}
		// No longer pair can follow the last try, so the report must account for that one.
		if t.Round+1 < d.triesMax() && d.extended(pair) {
			return nil
		}
		d.attempts = attempts{append(d.attempts[0], pair[0]), append(d.attempts[1], pair[1])}
		if d.admit(pair) {
			d.sets.A, d.sets.B = append(d.sets.A, pair[0]), append(d.sets.B, pair[1])
		} else if n := d.attempts.failedLoad(true); significant(n[0], n[1]) {
			failed = true // B has failed, and more pairs would not change that
		}
		return nil
	}
	return rounds.Plan[string]{Cases: []string{"pair"}, Rounds: d.triesMax(), Measure: measure, Enough: enough,
		Stop: d.Stop}.Run(ctx)
}

// enough reports whether enough pairs have been measured.
func (d *driver) enough() bool {
	n := len(d.sets.A)
	if n < d.Rounds || n >= d.roundsMax() {
		return n >= d.Rounds
	}
	metrics := Evaluate(d.sets, d.Options).Metrics
	sensitive := slices.ContainsFunc(metrics, func(m Metric) bool {
		return m.Gate && m.Detectable != nil && *m.Detectable <= d.Detect
	})
	return sensitive && !slices.ContainsFunc(metrics, suspicious)
}

// suspicious reports whether a gate is undecided although its estimate is at least twice as bad. With few pairs, one
// pause of the machine during A's load is enough to hide any regression of a percentile.
func suspicious(m Metric) bool {
	if !m.isTimedGate() || m.Verdict != Unclear {
		return false
	}
	if m.Better == higher {
		return *m.Ratio <= 0.5
	}
	return *m.Ratio >= 2
}

// violated returns errViolated if either run of the pair violated safety. It adds that run to the sets so that Evaluate
// reports it.
func (d *driver) violated(name string, pair [2]*result.Result) error {
	for side, r := range pair {
		if r == nil || !r.Violates() {
			continue
		}
		d.log("%s: %c violated safety", name, 'A'+side)
		if side == 0 {
			d.sets.LockA = append(d.sets.LockA, r)
		} else {
			d.sets.LockB = append(d.sets.LockB, r)
		}
		return errViolated
	}
	return nil
}

// extended lengthens the following measurements if the pair had too few samples, and reports whether it did. If B has
// failed the load, or is far slower than A, it needs no more samples to be judged.
func (d *driver) extended(pair [2]*result.Result) bool {
	crawls := 2*pair[1].Throughput.OpsPerSec < pair[0].Throughput.OpsPerSec && slices.Contains(d.gates(pair[:1]), throughput)
	if crawls || pair[1].Judge(rate).Cause == result.BySystem {
		return false
	}
	shortfall := max(d.shortfall, pair[0].Shortfall(d.SLOs), pair[1].Shortfall(d.SLOs))
	for _, name := range d.gates(pair[:1]) {
		gate := metricNamed(name)
		shortfall = max(shortfall, gate.Shortfall(pair[0]), gate.Shortfall(pair[1]))
	}
	if shortfall <= 1 || d.Extend == nil || !d.Extend(shortfall) {
		return false
	}
	d.log("  too few samples; the next pairs are measured for longer")
	return true
}

// admit reports whether the pair enters the timings. It counts and logs the runs that do not.
func (d *driver) admit(pair [2]*result.Result) bool {
	ok := true
	for side, r := range pair {
		if j := r.Judge(rate); !j.Usable() {
			ok = false
			d.invalid[side]++
			d.why = j.Why.Text
			d.log("  %c is invalid, the pair is left out: %s", 'A'+side, d.why)
		}
	}
	return ok
}

var sides = []int{0, 1}

// pair runs both sides; in odd rounds B goes first.
func (d *driver) pair(ctx context.Context, name string, round int, lockstep bool, seed uint64) (pair [2]*result.Result, err error) {
	for _, side := range rounds.Order(sides, round) {
		r, err := d.Run(ctx, d.Stop, Order{Side: side, Lockstep: lockstep, Seed: seed, First: !d.begun})
		if err != nil {
			if errors.Is(err, bench.ErrInterrupted) {
				return pair, err
			}
			return pair, d.sideError(side, err)
		}
		d.begun = true
		pair[side] = r
		if err := d.violated(name, pair); err != nil {
			return pair, err
		}
		if r.Partial {
			return pair, bench.ErrInterrupted
		}
	}
	a, b := pair[0], pair[1]
	if lockstep {
		d.log("%s: A %.3g fsyncs and %.4g log bytes per command, B %.3g and %.4g", name, a.Cost.Fsyncs, a.Cost.WALBytes,
			b.Cost.Fsyncs, b.Cost.WALBytes)
	} else {
		d.logPair(name, pair)
	}
	return pair, nil
}

// logPair shows the gated figures of both sides.
func (d *driver) logPair(name string, pair [2]*result.Result) {
	var parts []string
	for _, gate := range d.gates(pair[:1]) {
		if v := measured(metricNamed(gate), pair[:]); len(v) == 2 {
			parts = append(parts, fmt.Sprintf("%s A %s, B %s", gate, show(gate, v[0]), show(gate, v[1])))
		}
	}
	d.log("%s: %s", name, cmp.Or(strings.Join(parts, "; "), "no gate was measured"))
}

func (d *driver) log(format string, args ...any) {
	if d.Log != nil {
		d.Log(format, args...)
	}
}
