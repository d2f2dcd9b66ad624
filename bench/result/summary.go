package result

import (
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/render"
)

// pageWidth is the number of columns of a run's text report.
const pageWidth = 120

// headline adds the lines with which a report begins.
func (r *Result) headline(p *render.Page) {
	if r.Voided {
		return
	}
	t, l := &r.Throughput, r.Ranked("response")
	outcomes := Count(float64(t.Failed)) + " failed, " + Count(float64(t.Unknown)) + " with unknown outcome"
	if unsent := t.Unsent + t.Expired; unsent > 0 {
		outcomes += ", " + Count(float64(unsent)) + " never sent"
	}
	if n := r.Unanswered("response"); n > 0 {
		outcomes += "; " + percent(float64(n)/float64(due(r))) + " unanswered"
	}
	p.Say("RATE", "%s operations/s; %s", Count(t.OpsPerSec), outcomes)
	if n := t.WarmupUnanswered; n > 0 {
		p.Say("WARM-UP", "%s operations got no answer in the warm-up, which the figures leave out", Count(float64(n)))
	}
	if l.Count > 0 {
		p.Say("LATENCY", "p50 %s, p99 %s, max %s", Duration(l.P50), Duration(l.P99), Duration(l.Max))
	}
	if words := r.pauseWords(); words != "" {
		p.Say("PAUSES", "%s", words)
	}
	for i := range r.Faults {
		f, of := &r.Faults[i], ""
		if f.OutageOf != "" {
			of = " for the " + f.OutageOf
		}
		length := "did not end"
		if n := r.OutageLength(f); n != Never {
			length = Duration(n)
		}
		p.Say("OUTAGE", "%s%s, after %s", length, of, r.faultRow(f)[0])
	}
	if g, ok := r.otherOutage(); ok && r.isNotable(g) {
		length, of := "did not end", ""
		if g.Length != Never {
			length = Duration(g.Length)
		}
		if t.GapOf != "" && g.At == t.GapAt {
			of = " for the " + t.GapOf
		}
		since := "the warm-up"
		if g.At >= 0 {
			since = Duration(g.At)
		}
		p.Say("OUTAGE", "%s%s, from %s on", length, of, since)
	}
}

// histogram draws the response times. Its rows grow by a constant factor, so that the tail does not squeeze the rest into
// one row.
func (r *Result) histogram(p *render.Page) {
	const rows, width = 10, 40
	h, err := r.Distribution("response")
	if h == nil || err != nil || h.TotalCount() <= 0 {
		return
	}
	lowest, highest := float64(max(h.Min(), 1)), float64(h.Max())
	step := math.Log(max(highest/lowest, 1.1)) / rows
	var counts [rows]int64
	for _, bar := range h.Distribution() {
		if bar.Count > 0 {
			counts[min(max(int(math.Log(float64(max(bar.From, 1))/lowest)/step), 0), rows-1)] += bar.Count
		}
	}
	t := render.Table{Head: []string{"up to", "count", "cumulative", ""}, Left: map[int]bool{3: true}, Drawn: map[int]bool{3: true}}
	unanswered := r.Unanswered("response")
	tallest := max(slices.Max(counts[:]), unanswered)
	var below int64
	add := func(label string, n int64) {
		below += n
		bar := strings.Repeat("■", min(max(int(width*float64(n)/float64(tallest)), 0), width))
		if bar == "" && n > 0 {
			bar = "·"
		}
		t.Add(label, Count(float64(n)), percent(float64(below)/float64(h.TotalCount()+unanswered)), bar)
	}
	for i, n := range counts {
		if below < h.TotalCount() {
			add(Duration(int64(lowest*math.Exp(step*float64(i+1)))), n)
		}
	}
	if unanswered > 0 {
		add(Duration(NoAnswer), unanswered)
	}
	p.Add("HISTOGRAM", "of the response times", t)
}

// activity adds a table of how busy each node's serial resources were.
func (r *Result) activity(p *render.Page) {
	t := render.Table{Head: []string{"", "group", "event loop", "log", "state machine", "mostly with", "batches waited for"},
		Left: map[int]bool{5: true, 6: true}}
	for _, n := range r.Nodes {
		if a := n.Activity; a.Elapsed > 0 {
			call, busy := longestCall(a.Applier)
			wait, _ := longestWait(a.Waits)
			t.Add("node "+Count(float64(n.Node)), Count(float64(a.Group)), shareOf(a.Loop, a.Elapsed), shareOf(a.Log, a.Elapsed),
				shareOf(busy, a.Elapsed), call.name, wait.name)
		}
	}
	p.Add("BUSY TIME", "of each resource that does one thing at a time", t)
}
