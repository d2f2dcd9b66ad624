package result

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/bench/load"
)

// Histogram is a full distribution of nanoseconds in HdrHistogram's exchange format (V2, compressed, base64). It is
// empty if nothing was recorded.
type Histogram string

// Histograms holds the full distributions that Latencies summarizes. Service is omitted when it equals Response, as it
// does in a closed loop.
type Histograms struct {
	Response Histogram `json:"response,omitempty"`
	Service  Histogram `json:"service,omitempty"`
	Lag      Histogram `json:"lag,omitempty"`
	Reads    Histogram `json:"reads,omitempty"`
	Writes   Histogram `json:"writes,omitempty"`

	// Stretches splits the run into consecutive periods. Each holds the response times of the operations acknowledged
	// in that period, regardless of when they were due. Together they cover every acknowledgement in Result.Intervals.
	Stretches []Stretch `json:"stretches,omitempty"`
}

// Stretch is the distribution of response times in one period of the run.
type Stretch struct {
	Start    int64     `json:"start_ns"`
	Length   int64     `json:"length_ns"`
	Response Histogram `json:"response"`
}

// NewHistogram encodes h. It returns "" if h is nil or empty.
func NewHistogram(h *hdrhistogram.Histogram) Histogram {
	if h == nil || h.TotalCount() == 0 {
		return ""
	}
	b, err := h.EncodeV2()
	if err != nil {
		panic("BUG: result: encode histogram: " + err.Error())
	}
	return Histogram(b)
}

// These limits keep a damaged or foreign record from using gigabytes of memory or minutes of CPU time.
const (
	histogramBytesMax = 4 << 20
	digitsMax         = 3
	stretchesMax      = 1024 // a run records at most 64
)

// Decode returns the distribution, or nil if h is empty.
func (h Histogram) Decode() (*hdrhistogram.Histogram, error) {
	if h == "" {
		return nil, nil
	}
	if len(h) > histogramBytesMax {
		return nil, fmt.Errorf("result: the histogram has %d bytes, and the limit is %d", len(h), histogramBytesMax)
	}
	d, err := hdrhistogram.Decode([]byte(h))
	if err != nil {
		return nil, fmt.Errorf("result: histogram: %w", err)
	}
	if d.SignificantFigures() > digitsMax {
		return nil, fmt.Errorf("result: the histogram has %d significant digits, and the limit is %d",
			d.SignificantFigures(), digitsMax)
	}
	return d, nil
}

// histogramsOf encodes the distributions in l. It returns nil if l has no response times.
func histogramsOf(l *load.Result) *Histograms {
	h := &Histograms{
		Response: NewHistogram(l.Response), Service: NewHistogram(l.Service), Lag: NewHistogram(l.Lag),
		Reads: NewHistogram(l.Reads), Writes: NewHistogram(l.Writes),
	}
	if h.Response == "" {
		return nil
	}
	if h.Service == h.Response {
		h.Service = ""
	}
	for _, s := range l.Stretches {
		h.Stretches = append(h.Stretches, Stretch{Start: s.Start, Length: s.Length, Response: NewHistogram(s.Response)})
	}
	return h
}

// Series lists the names of a run's latency distributions.
var Series = []string{"response", "service", "lag", "reads", "writes"}

// series returns the run's latency summaries and histograms, keyed by series name.
func (r *Result) series() (map[string]*Latency, map[string]Histogram) {
	l := &r.Latency
	summaries := map[string]*Latency{"response": &l.Response, "service": &l.Service, "lag": &l.Lag, "reads": l.Reads,
		"writes": l.Writes}
	h := r.Histograms
	if h == nil {
		return summaries, nil
	}
	return summaries, map[string]Histogram{"response": h.Response, "service": cmp.Or(h.Service, h.Response),
		"lag": h.Lag, "reads": h.Reads, "writes": h.Writes}
}

// Distribution returns the distribution with the given name, which must be in Series. It returns nil if that
// distribution was not recorded.
func (r *Result) Distribution(name string) (*hdrhistogram.Histogram, error) {
	if !slices.Contains(Series, name) {
		return nil, fmt.Errorf("result: unknown series %q; want one of %s", name, strings.Join(Series, ", "))
	}
	_, all := r.Shown().series()
	return all[name].Decode()
}

// LatencyOf returns the latency summary of the named series.
func (r *Result) LatencyOf(name string) Latency {
	all, _ := r.Shown().series()
	if l := all[name]; l != nil {
		return *l
	}
	return Latency{}
}

// checkHistograms calls bad if a histogram cannot be decoded or does not match its summary.
func (r *Result) checkHistograms(bad func(format string, args ...any)) {
	if r.Histograms == nil || r.Voided {
		return
	}
	for _, name := range Series {
		d, err := r.Distribution(name)
		if err != nil {
			bad("histograms.%s: %v", name, err)
		} else if d != nil && FromHistogram(d) != r.LatencyOf(name) {
			bad("histograms.%s does not match its summary latency_ns.%s", name, name)
		}
	}
	for i := range r.Faults {
		r.Faults[i].EachPhase(func(name string, p *Phase) {
			if _, err := p.Histogram.Decode(); err != nil {
				bad("faults[%d], %s: %v", i, name, err)
			}
		})
	}
	if n := len(r.Histograms.Stretches); n > stretchesMax {
		bad("histograms.stretches has %d entries, and the limit is %d", n, stretchesMax)
		return
	}
	for i, s := range r.Histograms.Stretches {
		if _, err := s.Response.Decode(); err != nil {
			bad("histograms.stretches[%d]: %v", i, err)
			return
		}
		if i > 0 && s.Start < r.Histograms.Stretches[i-1].Start {
			bad("histograms.stretches[%d] starts before the previous entry", i)
		}
	}
}
