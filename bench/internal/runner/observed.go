package runner

import (
	"cmp"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// This file finds the faults that a running cluster suffered during a load, for example in a failover drill.

// Downtime is a period in which a node did not answer. Times count from the start of measurement.
type Downtime struct {
	Node     int
	From, To time.Duration // of the first reading that failed, and of the next that did not
	Slack    time.Duration // the time between two readings
}

const (
	// A time without an acknowledgement is an outage if it lasts outageMin, and outageFactor times as long as both a
	// fast operation and the time between two operations.
	outageMin    = 250 * time.Millisecond
	outageFactor = 20
	// observedMax limits the faults in a record. The longest ones are kept.
	observedMax = 32
)

// period is an outage, the downtime of some nodes, or both.
type period struct {
	from, to int64
	nodes    []int
}

func (r *Session) observedFaults(l *load.Result) []result.Fault {
	if !r.config.Running || l.Timeline == nil || l.Ops == 0 || r.lost() != nil {
		return nil
	}
	s, ok := r.subject.(Degraded)
	if !ok {
		return faultsIn(l, nil) // the stalls are all that is known about this system
	}
	faults := faultsIn(l, s.Downtimes())
	if s.Elected() {
		return faults
	}
	// While all nodes answer and the leaders stay, a stall is the service's own, and the nodes' stages explain it.
	return slices.DeleteFunc(faults, isStall)
}

// disruptions returns the periods in which the run's faults may have kept the cluster from its rate. Of mere stalls, only
// the last one counts: an overloaded cluster stalls too, and one that keeps up has worked off the earlier ones.
func disruptions(r *result.Result) (all []load.Stall) {
	for i, f := range r.Faults {
		if isStall(f) && i < len(r.Faults)-1 {
			continue
		}
		_, served := r.Outage(&f)
		end := max(served, f.Healed+f.UnavailableAfterHeal)
		if slices.Contains([]int64{served, f.Healed, f.UnavailableAfterHeal}, result.Never) {
			end = r.Throughput.Window
			if i+1 < len(r.Faults) && f.Healed != result.Never {
				end = max(f.Healed, r.Faults[i+1].At)
			}
		}
		leftForGood := f.Kind == result.Observed && !isStall(f) && f.Healed == result.Never
		if leftForGood && served != result.Never {
			end = served // the remaining nodes must sustain the rate
		}
		all = append(all, load.Stall{Begin: f.At, End: end})
	}
	return all
}

func isStall(f result.Fault) bool { return f.Kind == result.Observed && f.Nodes == nil }

// faultsIn returns the times and nodes of the load's faults, in order. result.MeasureFaults adds their effects.
func faultsIn(l *load.Result, down []Downtime) (faults []result.Fault) {
	silent := outages(l)
	all := slices.Clone(silent)
	for _, d := range down {
		if d.From < l.Window {
			all = append(all, d.period(l, silent))
		}
	}
	all = joined(all)
	slices.SortStableFunc(all, func(a, b period) int { return cmp.Compare(b.to-b.from, a.to-a.from) })
	for _, p := range joined(all[:min(len(all), observedMax)]) {
		f := result.Fault{Kind: result.Observed, Target: "stall", At: p.from, Healed: p.to}
		if p.nodes != nil {
			f.Target = "downtime"
			f.Nodes = slices.Compact(slices.Sorted(slices.Values(p.nodes)))
		}
		if p.to >= int64(l.Window) {
			f.Healed = result.Never
		}
		faults = append(faults, f)
	}
	return faults
}

// period narrows the coarse times of the readings down to the gaps in the load's acknowledgements.
func (d Downtime) period(l *load.Result, outages []period) period {
	earliest := int64(max(d.From-d.Slack, 0))
	p := period{earliest, int64(min(d.To, l.Window)), []int{d.Node}}
	if length, at := l.Timeline.LongestGap(earliest, int64(d.From)); length > 0 {
		p.from = max(at, earliest)
	}
	for _, o := range outages {
		if d.To < l.Window && o.to > max(p.from, int64(d.To-d.Slack)) {
			p.to = min(p.to, o.to)
		}
	}
	return p
}

// outages returns the long periods in which no operation, or none of one stream, was acknowledged.
func outages(l *load.Result) (all []period) {
	fast := max(l.Response.ValueAtQuantile(10), l.Writes.ValueAtQuantile(10), l.Reads.ValueAtQuantile(10))
	if l.Config.Rate > 0 {
		fast = max(fast, int64(1e9/l.Config.Rate))
	}
	shortest := max(int64(outageMin), outageFactor*fast, 2*l.OwnLag.Max()) // the generator itself may have paused
	add := func(from, to int64) {
		if p := (period{from: max(from, 0), to: min(to, int64(l.Window))}); p.to-p.from >= shortest {
			all = append(all, p)
		}
	}
	t := l.Timeline
	since := t.Start
	for i, n := range t.Done {
		if at := t.Start + int64(i)*t.Width; n > 0 {
			add(since, at)
			since = at + t.Width
		}
	}
	add(since, int64(l.Window))
	for i := range l.Streams {
		for _, s := range l.Streams[i].Stalls() {
			add(s.Begin, s.End)
		}
	}
	return all
}

// joined sorts the periods, and joins those that overlap.
func joined(all []period) (apart []period) {
	slices.SortFunc(all, func(a, b period) int { return cmp.Compare(a.from, b.from) })
	for _, p := range all {
		if len(apart) == 0 || p.from > apart[len(apart)-1].to {
			apart = append(apart, p)
			continue
		}
		last := &apart[len(apart)-1]
		last.to = max(last.to, p.to)
		last.nodes = append(last.nodes, p.nodes...)
	}
	return apart
}
