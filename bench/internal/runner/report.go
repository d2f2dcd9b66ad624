package runner

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// result assembles the measurements and the audit's findings.
func (r *Session) result() *result.Result {
	c, w := r.config, &r.window
	degraded, ok := r.subject.(Degraded)
	observed := r.observedFaults(r.loaded)
	nodesDown := ok && degraded.Degraded()
	faulty := len(c.Faults) > 0 || nodesDown || len(observed) > 0
	out := result.New(r.loaded, load.Limits{Faults: faulty})
	out.Faults = observed
	out.Name, out.Env, out.Limits, out.Cost, out.Hosts = c.Name, r.env, r.limits, w.cost, r.site.Report()
	out.Link = w.link
	out.Timeout = int64(c.Timeout)
	out.Throttling = w.throttling
	out.Cost.CPU = math.Round(out.Cost.CPU) // the record format requires whole nanoseconds
	out.Env.StealNanos, out.Env.OthersNanos, out.Env.ThrottledNanos = int64(w.span.Stolen), int64(r.others()),
		int64(w.span.Throttled)
	c.Record(&out.Config)
	if err := r.lost(); err != nil {
		out.Partial = true
		out.Validity.Add(reason.HostLost.New("%v; the report covers the time until then", err))
	}
	r.faults(out)
	if faulty {
		out.Validity.Add(r.loaded.Overload(disruptions(out))...)
	}
	if r.lost() == nil { // a lost load host takes its timeline with it
		out.Validity.Add(out.Contradictions()...)
	}
	r.assessCPU(out)
	r.subject.Report(out)
	r.reportDelay(out)
	r.addChecks(&out.Safety)
	r.assessDisk(out)
	noteThrottling(out)
	r.noteUnmeasured(out)
	if r.unfinished != "" {
		if out.Partial = true; out.Safety.Verdict == result.OK {
			out.Safety.Verdict = result.Unchecked
		}
		Note(out, "the run was interrupted, and not all was checked: %s", r.unfinished)
	}
	r.assessFaults(out)
	r.noteGenerators(out)
	r.addSteadiness(out)
	noteFewOperations(out)
	r.SetBreakdown(out)
	out.Explain()
	return out
}

// addChecks adds the results that the workload rejected to the audit's verdict.
func (r *Session) addChecks(s *result.Safety) {
	if r.config.Load.Scans() {
		s.NotChecked = append(s.NotChecked, "whether scans returned the latest values and inserts")
	}
	if l := r.loaded.Ledger; l != nil && l.Rejected > 0 {
		s.Verdict = result.Violated
		s.Rejected = l.Rejected
		for _, why := range l.Rejections {
			s.Details = append(s.Details, "wrong result for "+why)
		}
	}
}

// Note adds a remark that does not make the run invalid.
func Note(out *result.Result, format string, args ...any) {
	out.Validity.Notes = append(out.Validity.Notes, fmt.Sprintf(format, args...))
}

// Figure records a number that a note states, so that an objective can bound it. It returns v.
func Figure[T ~int | ~int64 | ~uint64 | ~float64](out *result.Result, name string, v T) T {
	if out.Figures == nil {
		out.Figures = map[string][]float64{}
	}
	out.Figures[name] = append(out.Figures[name], float64(v))
	return v
}

// addSteadiness records the figures of the load's notes about its rate.
func (r *Session) addSteadiness(out *result.Result) {
	if first, last := r.loaded.Thirds(); first > 0 {
		Figure(out, "drift_share", math.Abs(last/first-1))
	}
	if r.loaded.Settled > 0 && !r.loaded.Unsettled {
		Figure(out, "settled_ns", r.loaded.Settled)
	}
}

func (r *Session) faults(out *result.Result) {
	if r.loaded.Timeline == nil || len(r.loaded.Timeline.Done) == 0 && r.lost() != nil {
		return // the timeline was lost with the load's host, so no outage can be measured
	}
	since := func(t time.Time) int64 {
		if t.IsZero() {
			return result.Never
		}
		return int64(t.Sub(r.window.start))
	}
	for _, i := range r.window.injected {
		f := result.Fault{
			Kind: string(i.Kind), Target: i.Target, At: since(i.Struck), Healed: since(i.Healed),
			CaughtUp: since(i.CaughtUp), Params: i.Params.String(), LeaderBefore: int(i.LeaderBefore),
			LeaderAfter: int(i.LeaderAfter), Notes: i.Notes,
		}
		for _, node := range i.Nodes {
			f.Nodes = append(f.Nodes, int(node))
		}
		out.Faults = append(out.Faults, f)
	}
	result.MeasureFaults(out.Faults, r.loaded)

}

func (r *Session) assessFaults(out *result.Result) {
	all, injected := r.config.Faults, r.window.injected
	missed := len(all) - len(injected)
	for _, i := range injected {
		if i.Kind == fault.Replace && i.Healed.Sub(r.window.start) > r.loaded.Window { // its length is not known in advance
			missed++
		}
	}
	if missed > 0 && !out.Partial {
		out.Validity.Add(reason.FaultsIncomplete.New("the load ended before %d of %d faults had been injected "+
			"and repaired; run longer", missed, len(all)))
	}
	if fault.NeedVolumes(all) {
		Note(out, "each node's data was on its own loop-mounted ext4, which adds latency")
	}
	for _, i := range injected {
		names := make([]string, len(i.Nodes))
		from := ""
		for k, node := range i.Nodes {
			names[k] = fmt.Sprintf("node %d", node)
		}
		if s, ok := r.subject.(CatchUp); ok {
			from = ", " + s.CaughtUpFrom(&i)
		}
		if i.CaughtUp.IsZero() {
			Figure(out, "catch_up_ns", result.Never)
		}
		if i.CaughtUp.IsZero() && r.window.impatient {
			Note(out, "%s: it is unknown whether %s caught up", i.Fault, strings.Join(names, ", "))
		} else if i.CaughtUp.IsZero() {
			out.Validity.Add(reason.NotCaughtUp.New("after %s %s did not catch up", i.Fault, strings.Join(names, ", ")))
		} else {
			Note(out, "%s: %s had caught up %s after the repair%s", i.Fault, strings.Join(names, ", "),
				Figure(out, "catch_up_ns", i.CaughtUp.Sub(i.Healed)).Round(time.Millisecond), from)
		}
	}
}

func (r *Session) noteGenerators(out *result.Result) {
	c, all := r.config, r.loaded.Generators
	seconds := max(r.loaded.Window.Seconds(), 1e-9)
	if !c.InProcess && len(c.LoadHosts) == 0 && r.loaded.Window > 0 {
		used := r.window.generator
		for _, g := range all {
			used += g.CPU
		}
		out.GeneratorCores = used.Seconds() / max(seconds, (r.window.span.Length-usageAhead).Seconds()) // with the drain
		Note(out, "generator's CPU time: %.2f cores of %d", out.GeneratorCores, r.env.Cores)
	}
	for i, g := range all {
		if len(all) > 1 || len(c.LoadHosts) > 0 {
			Note(out, "generator %d of %d: %d clients, %d operations, %.2f cores, own lag p99 %s", i+1, len(all),
				g.Clients, Figure(out, "generator_ops", g.Ops), Figure(out, "generator_process_cores", g.CPU.Seconds()/seconds),
				Figure(out, "generator_lag_p99_ns", time.Duration(g.OwnLag)).Round(time.Microsecond))
		}
	}
	if len(c.LoadHosts) > 0 {
		Note(out, "each load host timed its own operations; their timelines and the faults' times are aligned by a "+
			"start message, to within %s", Figure(out, "skew_ns", c.skew).Round(10*time.Microsecond))
	}
}

// SetBreakdown sets the breakdown in out, which holds the latencies of the latest load.
func (r *Session) SetBreakdown(out *result.Result) {
	if s, ok := r.subject.(Timed); ok {
		out.SetBreakdown(s.Breakdown())
	}
}
