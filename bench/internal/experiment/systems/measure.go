package systems

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/hidden"
)

// A measurement is a Plan that is being carried out.
type measurement struct {
	*Plan
	lab      *experiment.Lab
	stopping context.Context // ends when the user asks to stop

	mu     sync.Mutex
	record *Record
	syncs  []float64 // the disk's sync time before each run
}

// describe records what a run of a system reveals about the system, the load and the machines. The settings of an
// unusual run count only if the system has had no other.
func (m *measurement) describe(system string, run *result.Result, unusual bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.record
	m.syncs = append(m.syncs, float64(run.Env.SyncNanos))
	if known := r.Systems[system]; known == nil && run.System != nil {
		r.Systems[system] = run.System
	} else if run.System != nil && len(run.Faults) > 0 && !unusual {
		// A client may use other timeouts when it expects faults.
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
func (m *measurement) each(cases []string, n int, measure func(name string, round int)) {
	_ = rounds.Plan[string]{Cases: cases, Rounds: n, Measure: func(t rounds.Turn[string]) error {
		measure(t.Case, t.Round+1)
		return nil // a failed run is recorded, and the others continue
	}}.Run(m.stopping)
}

// ownInMemory is the case of the latency part that measures the variant Memory. No system can have this name.
const ownInMemory = Own + " in memory"

// latencies measures the latency part, one cluster at a time.
func (m *measurement) latencies(ctx context.Context) {
	if len(m.Outstanding) == 0 {
		return
	}
	cases := m.Systems
	if m.has(Memory) {
		cases = append(slices.Clip(cases), ownInMemory)
	}
	m.each(cases, m.Rounds, func(name string, round int) {
		c := Curve{Trial: Trial{System: name, Round: round, Safety: result.Unchecked}, Points: []Point{}}
		if name == ownInMemory {
			c.System, c.InMemory = Own, true
		}
		err := m.curve(ctx, &c)
		if m.stopping.Err() != nil && c.Safety != result.Violated && (err != nil || len(c.points()) == 0) {
			return
		}
		c.fail(err)
		m.record.Curves = append(m.record.Curves, c)
		m.lab.Log("round %d/%d, %s: %s", round, m.Rounds, name, c.progress())
	})
}

// curve starts a cluster, runs one slice for each load, and audits the writes.
func (m *measurement) curve(ctx context.Context, c *Curve) (err error) {
	config := m.latencyConfig(m.lab.Config, c.System, c.Round)
	if c.InMemory {
		config.Engine.Store = ""
	}
	testbed, err := bench.OpenTestbed(m.stopping, config)
	if err != nil {
		return err
	}
	var safety *result.Safety
	defer func() { err = testbed.Close(safety, err) }()
	loads := slices.DeleteFunc(m.Loads(), func(l Load) bool { return c.InMemory != (l.Variant == Memory) })
	if warmup := m.warmup(c.System); warmup > 0 {
		reads := 0.0
		if m.has(Reads) {
			reads = 0.2 // a JVM compiles only the code that has run many times
		}
		if _, err := testbed.Measure(ctx, min(config.Load.Clients, Callers), warmupInflight, reads, warmup); err != nil {
			return err
		}
	}
	// The order changes, so that no load always has the least warm-up. Large values come last, because the compactions
	// that they cause would slow the other loads.
	large := slices.IndexFunc(append(loads, Load{Variant: Large}), func(l Load) bool { return l.Variant == Large })
	for i, l := range slices.Concat(rounds.Order(loads[:large], c.Round-1), rounds.Order(loads[large:], c.Round-1)) {
		if m.stopping.Err() != nil {
			break
		}
		if i == large {
			if testbed.SetValueSizes(load.FixedSize(m.LargeValues)); m.Warmup > 0 {
				if _, err := testbed.Measure(ctx, min(config.Load.Clients, Callers), 1, 0, m.Warmup); err != nil {
					return err
				}
			}
		}
		p, err := m.point(ctx, testbed, l)
		if err != nil {
			return err
		}
		if l.Variant == "" {
			c.Points = append(c.Points, p)
		} else {
			c.Variants = append(c.Variants, p)
		}
	}
	if safety, err = testbed.Audit(ctx); err != nil {
		return err
	}
	run := testbed.Describe()
	if run.Safety = *safety; !c.InMemory {
		m.describe(c.System, run, false)
	}
	c.judge(run)
	return nil
}

// warmupInflight is the number of calls that each client has in flight during the warm-up of the latency part.
const warmupInflight = 4

// point measures one slice.
func (m *measurement) point(ctx context.Context, testbed *bench.Testbed, l Load) (Point, error) {
	clients, reads := clientsOf(l.Outstanding), 0.0
	switch l.Variant {
	case Packed:
		clients = 1
	case Reads:
		reads = readShare
	}
	rtt := m.lab.Config.Network.RTT
	length := max(m.Slice, min(120*rtt/time.Duration(l.Outstanding), 10*m.Slice)) // usually saves the second attempt
	measure := func(length time.Duration) (*result.Result, error) {
		if l.Variant == Open {
			return hidden.In(testbed).MeasureRate(ctx, clients, inflightOpen/clients, m.OpenRate, length)
		}
		return testbed.Measure(ctx, clients, l.Outstanding/clients, reads, length)
	}
	run, err := measure(length)
	if err == nil && lengthNeeded(run) > length {
		run, err = measure(min(lengthNeeded(run)*3/2, 10*m.Slice))
	}
	if err != nil {
		return Point{}, err
	}
	if p50 := run.Latency.Response.P50; run.Link != nil && reads == 0 && p50 > 0 && p50 < int64(rtt) {
		run.Validity.Add(reason.Inconsistent.New("writes took %s, less than the round trip between nodes, so they were "+
			"not replicated over the shaped links before their acknowledgement", result.Duration(p50)))
	}
	return pointOf(l, run), nil
}

// pointOf summarizes a load without faults.
func pointOf(l Load, run *result.Result) Point {
	t := &run.Throughput
	if n := t.Failed + t.Unknown; n > 0 {
		run.Validity.Add(reason.OperationsFailed.New("%d operations failed or have an unknown outcome", n))
	}
	why := run.Validity.Judge().Why
	p := Point{Load: l, OpsPerSec: t.OpsPerSec, P50: run.Latency.Response.P50, P99: run.Latency.Response.P99,
		Invalid: why.Text, Code: why.Code, Link: run.Link}
	if run.Unanswered("response") > 0 {
		p.Ranked = run.Ranked("response")
	}
	return p
}

// lengthNeeded estimates how long a slice like run must be. It needs 100 samples to be valid. It must also outlast
// several calls in a row, because it starts idle and the calls that are in flight at its end do not count.
func lengthNeeded(run *result.Result) time.Duration {
	return time.Duration(max(100*run.Throughput.Window/int64(max(run.Throughput.Ops, 1)), 4*run.Latency.Response.P50))
}

// longRuns measures one long run of each system.
func (m *measurement) longRuns(ctx context.Context) {
	if m.Long == 0 {
		return
	}
	m.each(m.Systems, 1, func(system string, round int) {
		m.lab.Log("leaving the machine idle for %s before the long run of %s", m.Idle, system)
		if await.Sleep(m.stopping, m.Idle) != nil {
			return
		}
		l := LongRun{Trial: Trial{System: system, Round: round, Safety: result.Unchecked}}
		run, err := m.lab.Bench(ctx, m.longConfig(m.lab.Config, system))
		if l.fail(err); err == nil {
			m.describe(system, run, false)
			if l.judge(run); !run.Violates() {
				l.Point, l.LongestGap = pointOf(Load{Outstanding: Callers}, run), run.Throughput.LongestGap
				l.WorstSecond = worstSecond(run)
			}
		}
		if m.stopping.Err() == nil || l.Safety == result.Violated {
			m.record.LongRuns = append(m.record.LongRuns, l)
			m.lab.Log("long run, %s: %s", system, l.progress(result.Count(l.OpsPerSec)+"/s"))
		}
	})
}

// worstSecond returns the lowest throughput of any consecutive intervals that just cover a second.
func worstSecond(run *result.Result) float64 {
	worst := run.Throughput.OpsPerSec
	for i, first := range run.Intervals {
		var ops uint64
		for _, v := range run.Intervals[i:] {
			end := v.Start + v.Length
			if ops += v.Ops; end-first.Start >= int64(time.Second) && end <= run.Throughput.Window {
				worst = min(worst, float64(ops)/time.Duration(end-first.Start).Seconds())
				break
			}
		}
	}
	return worst
}

// outages measures the outage part, with up to Parallel clusters at a time.
func (m *measurement) outages(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, m.Parallel)
	n := cmp.Or(m.OutageRounds, m.Rounds)
	m.each(m.AllFaults(), n, func(fault string, round int) {
		for _, system := range rounds.Order(m.Systems, round-1) {
			if !applies(system, fault) {
				continue
			}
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
				m.lab.Log("round %d/%d, %s, %s: %s", round, n, system, fault, o.progress())
			})
		}
	})
}

// outage performs one run with one fault. The run ends early if the system has recovered.
func (m *measurement) outage(ctx context.Context, o *Outage) error {
	c, err := m.outageConfig(m.lab.Config, o.System, o.Fault, o.Round)
	if err != nil {
		return err
	}
	enough := make(chan struct{})
	c.Enough, c.Progress = enough, m.whenRecovered(o.Fault, sync.OnceFunc(func() { close(enough) }))
	// The first run also probes the hosts.
	c.NoProbe = len(c.Hosts) == 0 || o.Round > 1 || o.System != m.Systems[0] || o.Fault != m.AllFaults()[0]
	run, err := m.lab.Bench(ctx, c)
	if err != nil {
		return err
	}
	m.describe(o.System, run, o.Fault == equalPause)
	if o.judge(run); run.Violates() {
		return nil
	}
	// The run ends early by design, so only its validity is judged.
	if j := run.Validity.Judge(result.Metric{Name: "outage", Unit: result.Nanoseconds}); j.Cause != "" {
		o.invalidate(j.Why)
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
	f := &run.Faults[0]
	o.Outage, o.StillFailing = outageOf(run), stillFailing(run)
	o.Ended, o.Failed = m.failures(run)
	switch stalled := f.RateBefore == 0; {
	case o.Outage == result.Never && run.Partial:
		return errors.New("the run ended before the outage did")
	case o.Outage == result.Never && stalled: // the fault may not be the cause
		return errors.New("writes had stalled before the fault; lower --rate or --parallel")
	case stalled:
		o.invalidate(reason.StalledBeforeFault.New("writes had stalled before the fault"))
	}
	return nil
}

// failures counts the operations that ended within Window of the run's fault, and those among them that failed.
func (p *Plan) failures(run *result.Result) (ended, failed uint64) {
	var backlog float64 // operations that were pending when the window began
	var length int64
	for _, v := range run.Intervals {
		pending := float64(v.Outstanding) + float64(v.Waiting)
		if v.Start+v.Length <= run.Faults[0].At {
			backlog = pending
			continue
		}
		ended, failed, length = ended+v.Ops+v.Failed+v.Unknown, failed+v.Failed+v.Unknown, length+v.Length
		if length+v.Length/2 >= int64(p.Window) {
			// No interval counts the operations that timed out before they were sent, so they are the remainder.
			due := backlog + p.Rate*time.Duration(length).Seconds()
			expired := min(uint64(max(due-pending-float64(ended), 0)), run.Throughput.Expired)
			return ended + expired, failed + expired
		}
	}
	return 0, 0
}

// whenRecovered returns a Progress callback that calls stop once all writes have succeeded for recoveredFor after the
// fault, and Window is over. Writes that fail or hang keep the run going, so that the record shows how long they do. A
// system can outlive the start of a stalled disk or a power loss, so those must have interrupted the writes first.
func (p *Plan) whenRecovered(fault string, stop func()) func(load.Interval) {
	earliest := int64(faultAt + p.Window + time.Second) // the fault strikes a little late
	var working, silent time.Duration
	interrupted := fault != stallDisk && fault != powerLoss
	return func(i load.Interval) {
		switch length := time.Duration(i.Length); {
		case i.Start < int64(faultAt):
		case i.Ops == 0:
			working, silent = 0, silent+length
			interrupted = interrupted || silent >= longSilence
		case i.Failed+i.Unknown > 0 || float64(i.Outstanding)+float64(i.Waiting) > max(p.Rate/2, 1):
			working, silent = 0, 0
		default:
			if working, silent = working+length, 0; working >= recoveredFor && interrupted && i.Start+i.Length >= earliest {
				stop()
			}
		}
	}
}

// stillFailing reports whether operations failed in the last second before the repair, although the outage had ended
// long enough before for its own victims to have timed out.
func stillFailing(run *result.Result) bool {
	f := &run.Faults[0]
	_, end := run.Outage(f)
	from := max(f.Healed-int64(time.Second), end+int64(recoveredFor))
	return end != result.Never && slices.ContainsFunc(run.Intervals, func(v result.Interval) bool {
		return v.Failed+v.Unknown > 0 && v.Start+v.Length > from && v.Start < f.Healed
	})
}

// longSilence is the shortest silence after which a run may end early. A shorter one may be a hiccup of the machine
// before the fault strikes. It plays no part in the length of an outage.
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
	case run.NoFailover(f):
		return result.Never
	default:
		return max(end-begin, 1)
	}
}
