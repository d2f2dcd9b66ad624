package systems

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/rounds"
)

// A measurement is a Plan that is being carried out.
type measurement struct {
	*Plan
	lab      *experiment.Lab
	stopping context.Context // ends when the user asks to stop

	mu     sync.Mutex
	record *Record
}

// describe records what a run of a system reveals about the system, the load and the machines.
func (m *measurement) describe(system string, run *result.Result) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.record
	if known := r.Systems[system]; known == nil && run.System != nil {
		r.Systems[system] = run.System
	} else if run.System != nil && len(run.Faults) > 0 { // a client may use other timeouts when it expects faults
		for _, s := range run.System.Settings {
			if other := s + " in outage runs"; !slices.Contains(known.Settings, s) && !slices.Contains(known.Settings, other) {
				known.Settings = append(known.Settings, other)
			}
		}
	}
	if r.Env.Cores == 0 {
		r.Config, r.Env = run.Config, run.Env
		r.Config.Keys = m.lab.Config.Load.Keys     // a power loss has its own number
		r.Env.Disk.Path, r.Env.Disk.Mount = "", "" // records get published
	}
	// Prefer hosts with probes. Their CPU use belongs to a single run, and would mislead.
	if run.Config.Extra["hosts"] != "" && (r.Hosts == nil || r.Hosts[0].FsyncP50 == 0) {
		r.Hosts = slices.Clone(run.Hosts)
		for i := range r.Hosts {
			h := &r.Hosts[i]
			h.RunCores, h.BusyCores, h.Failed, h.Info.Disk.Path, h.Info.Disk.Mount = 0, 0, "", "", ""
		}
	}
}

// each measures the cases in rounds, until the user asks to stop. The record numbers the rounds from 1.
func (m *measurement) each(cases []string, measure func(name string, round int)) {
	_ = rounds.Plan[string]{Cases: cases, Rounds: m.Rounds, Measure: func(t rounds.Turn[string]) error {
		measure(t.Case, t.Round+1)
		return nil // a failed run is recorded, and the others continue
	}}.Run(m.stopping)
}

// latencies measures the latency part, one cluster at a time.
func (m *measurement) latencies(ctx context.Context) {
	if len(m.Outstanding) == 0 {
		return
	}
	m.each(m.Systems, func(system string, round int) {
		c := Curve{Trial: Trial{System: system, Round: round, Safety: result.Unchecked}}
		err := m.curve(ctx, &c)
		if m.stopping.Err() != nil && c.Safety != result.Violated && (err != nil || len(c.Points) == 0) {
			return
		}
		c.fail(err)
		m.record.Curves = append(m.record.Curves, c)
		m.lab.Log("round %d/%d, %s: %s", round, m.Rounds, system, c.progress())
	})
}

// curve starts a cluster, runs one slice for each number of outstanding calls, and audits the writes.
func (m *measurement) curve(ctx context.Context, c *Curve) (err error) {
	testbed, err := bench.OpenTestbed(m.stopping, m.latencyConfig(m.lab.Config, c.System, c.Round))
	if err != nil {
		return err
	}
	var safety *result.Safety
	defer func() { err = testbed.Close(safety, err) }()
	if m.Warmup > 0 { // a JVM compiles its hot code only after many calls
		if _, err := testbed.SliceOf(ctx, min(slices.Max(m.Outstanding), warmupInflight), m.Warmup); err != nil {
			return err
		}
	}
	for _, n := range rounds.Order(m.Outstanding, c.Round-1) { // so that no point always has the least warm-up
		if m.stopping.Err() != nil {
			break
		}
		s, err := testbed.SliceOf(ctx, n, m.Slice)
		if need := lengthNeeded(s, m.Slice); err == nil && need > m.Slice {
			s, err = testbed.SliceOf(ctx, n, min(need*3/2, 10*m.Slice))
		}
		if err != nil {
			return err
		}
		c.Points = append(c.Points, Point{n, s.OpsPerSec, s.P50, s.P99, s.Invalid, s.Code})
	}
	if safety, err = testbed.Audit(ctx); err != nil {
		return err
	}
	run := testbed.Describe()
	run.Safety = *safety
	m.describe(c.System, run)
	c.judge(run)
	return nil
}

// lengthNeeded estimates how long a slice like s must be. It needs 100 samples to be valid. It must also outlast several
// calls in a row, because it starts idle and the calls that are in flight at its end do not count.
func lengthNeeded(s bench.Slice, length time.Duration) time.Duration {
	return max(100*length/time.Duration(max(s.Ops, 1)), 4*time.Duration(s.P50))
}

// warmupInflight is the number of calls in flight during the warm-up of the latency part.
const warmupInflight = 256

// outages measures the outage part, with up to Parallel clusters at a time.
func (m *measurement) outages(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, m.Parallel)
	m.each(m.Faults, func(fault string, round int) {
		for _, system := range rounds.Order(m.Systems, round-1) {
			if slots <- struct{}{}; m.stopping.Err() != nil {
				return
			}
			wg.Go(func() {
				defer func() { <-slots }()
				o := Outage{Trial: Trial{System: system, Round: round, Safety: result.Unchecked}, Fault: fault}
				o.fail(m.outage(ctx, &o))
				if m.stopping.Err() != nil && o.Safety != result.Violated {
					return // the stop may have cut the outage short
				}
				m.mu.Lock()
				defer m.mu.Unlock()
				m.record.Outages = append(m.record.Outages, o)
				m.lab.Log("round %d/%d, %s, %s: %s", round, m.Rounds, system, fault, o.progress())
			})
		}
	})
}

// outage performs one run with one fault. The run ends as soon as the system has recovered.
func (m *measurement) outage(ctx context.Context, o *Outage) error {
	c, err := m.outageConfig(m.lab.Config, o.System, o.Fault, o.Round)
	if err != nil {
		return err
	}
	enough := make(chan struct{})
	c.Enough, c.Progress = enough, whenRecovered(o.Fault, sync.OnceFunc(func() { close(enough) }))
	// The first run also probes the hosts.
	c.NoProbe = len(c.Hosts) == 0 || o.Round > 1 || o.System != m.Systems[0] || o.Fault != m.Faults[0]
	run, err := m.lab.Bench(ctx, c)
	if err != nil {
		return err
	}
	m.describe(o.System, run)
	if o.judge(run); run.Violates() {
		return nil
	}
	for _, why := range run.Validity.All() {
		if why.Code != reason.TooFewSamples { // percentiles need many samples, but an outage does not
			o.invalidate(why)
		}
	}
	for _, h := range run.Hosts {
		if h.Failed != "" {
			return errors.New("lost host " + h.Name + ": " + h.Failed)
		}
	}
	if len(run.Faults) == 0 {
		return errors.New("the fault was not injected: " + cmp.Or(run.Validity.Reason(result.BySystem),
			run.Validity.Reason(result.BySetup), "the run ended first"))
	}
	o.Outage = outageOf(run)
	switch stalled := run.Faults[0].RateBefore == 0; {
	case o.Outage == result.Never && run.Partial:
		return errors.New("the run ended before the outage did")
	case o.Outage == result.Never && stalled: // the fault may not be the cause
		return errors.New("writes had stalled before the fault; lower --rate or --parallel")
	case stalled:
		o.invalidate(reason.StalledBeforeFault.New("writes had stalled before the fault"))
	}
	return nil
}

// whenRecovered returns a Progress callback that calls stop once writes have succeeded for recoveredFor after the fault.
// A system can outlive the start of a stalled disk or a power loss, so those must have interrupted the writes first.
func whenRecovered(fault string, stop func()) func(load.Interval) {
	var working, silent time.Duration
	interrupted := fault != stallDisk && fault != powerLoss
	return func(i load.Interval) {
		switch {
		case i.Start < int64(faultAt):
		case i.Ops == 0:
			working, silent = 0, silent+time.Duration(i.Length)
			interrupted = interrupted || silent >= longSilence
		default:
			if working, silent = working+time.Duration(i.Length), 0; working >= recoveredFor && interrupted {
				stop()
			}
		}
	}
}

// longSilence is the shortest silence that shows that a fault has struck, and not just a hiccup of the machine.
const longSilence = 700 * time.Millisecond

// outageOf returns the length of the outage that the run's fault caused. It returns result.Never if the outage lasted
// until the repair, because it would then measure the fault and not the system. A power loss always lasts until its
// repair, so its outage counts from then.
func outageOf(run *result.Result) int64 {
	f := &run.Faults[0]
	switch begin, end := run.Outage(f); {
	case end == result.Never:
		return result.Never
	case f.Kind == powerLoss:
		return max(end-f.At-int64(powerOff), 1)
	case f.Healed != result.Never && end >= f.Healed:
		return result.Never
	default:
		return max(end-begin, 1)
	}
}
