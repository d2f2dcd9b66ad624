package report

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// outageName returns the name of the distribution of the outages. An old record has only the first silence of each.
func outageName(all []experiment.Distribution) string {
	if slices.ContainsFunc(all, func(d experiment.Distribution) bool { return d.Name == "outage" }) {
		return "outage"
	}
	return "cut"
}

// outageFigures returns the headline numbers of a failover experiment, or nil if it measured no outage.
func outageFigures(r *experiment.FailoverRecord) []figure {
	name := outageName(r.Distributions)
	i := slices.IndexFunc(r.Distributions, func(d experiment.Distribution) bool { return d.Name == name && d.Count > 0 })
	if i < 0 || r.Run.Violates() {
		return nil
	}
	d := &r.Distributions[i]
	all := []figure{duration("median outage", d.P50), duration("p90 outage", d.P90), duration("longest outage", d.Max),
		{"failures", result.Count(float64(d.Count)), "", fmt.Sprintf("%d without recovery", d.Never)}}
	all[0].Note = "interval: " + d.Interval()
	all[1].Note, all[2].Note = "time without a write", "shortest: "+result.Duration(d.Min)
	return all
}

// outagePlots returns the distribution of the outages, and close-ups of the median one.
func outagePlots(r *experiment.FailoverRecord) (all []plot) {
	if r.Run.Violates() {
		return nil
	}
	if c := outageDistribution(r.Distributions); c != nil {
		all = append(all, c.plot("The share of the outages that were at most this long, with a dot for each. "+
			"A line ends below 100% if the cluster did not always recover."))
	}
	length := r.Run.OutageLength
	faults := slices.DeleteFunc(slices.Clone(r.Run.Faults), func(f result.Fault) bool { return length(&f) <= 0 })
	if len(faults) == 0 {
		return all
	}
	slices.SortStableFunc(faults, func(a, b result.Fault) int { return cmp.Compare(length(&a), length(&b)) })
	f := &faults[(len(faults)-1)/2]
	for _, c := range closeUps(r.Run, f) {
		all = append(all, c.plot(fmt.Sprintf("The failure at %s, whose outage is the median. "+
			"The outage is shaded; the lines have one value per %s.", result.Duration(f.At),
			nanos.short(float64(r.Run.Intervals[0].Length)))))
	}
	if len(all) == 3 {
		all[0].Wide = true // the close-ups share the next row
	}
	return all
}

// outageDistribution returns the cumulative distributions of the outages after the faults and after the repairs.
func outageDistribution(all []experiment.Distribution) *chart {
	c := &chart{title: "Distribution of outages", xLabel: "length of the outage"}
	names := map[string]string{outageName(all): "after the fault", "heal": "after the repair"}
	var outages []float64
	for _, d := range all {
		l := line{name: names[d.Name], color: len(c.lines), dots: true}
		for i, v := range d.Values {
			if v != result.Never && l.name != "" {
				l.points = append(l.points, point{float64(max(v, 1)), float64(i+1) / float64(len(d.Values))})
				outages = append(outages, float64(max(v, 1)))
			}
		}
		c.addLine(l)
	}
	if outages == nil {
		return nil
	}
	c.x, c.y = fit(nanos, true, slices.Min(outages), slices.Max(outages)), fit(fraction, false, 0, 1)
	return c
}

// closeUps returns the charts of throughput and response time around one fault, with the time counted from the fault.
func closeUps(r *result.Result, f *result.Fault) (all []*chart) {
	if len(r.Intervals) == 0 {
		return nil
	}
	begin, end := r.Outage(f)
	after := max(2*max(end-f.At, f.Recovered), 6*r.Intervals[0].Length)
	near := &result.Result{}
	for _, v := range r.Intervals {
		if v.Start -= f.At; v.Start+v.Length > -after/3 && v.Start < after {
			near.Intervals = append(near.Intervals, v)
		}
	}
	runs := []Run{{Result: near}}
	for i, c := range []*chart{throughput(runs), latencies(runs)} {
		if c == nil {
			continue
		}
		c.title, c.xLabel = "One outage: "+[]string{"throughput", "response time"}[i], "time since the fault"
		c.x.min = min(float64(near.Intervals[0].Start), 0)
		c.bands = []band{{from: float64(begin - f.At), to: float64(end - f.At), label: "outage of " + result.Duration(end-begin),
			color: bandColor}}
		all = append(all, c)
	}
	return all
}
