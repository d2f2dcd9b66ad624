package measure

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Summary describes a histogram's values, in nanoseconds. It converts to engine.Latency.
type Summary struct{ P50, P90, P99, P999, Max, Mean, Count int64 }

// Histogram is an HDR histogram. It normally has a single writer, so its lock is contended only during reads. A nil
// histogram records nothing; simulations use that to save memory across thousands of nodes.
type Histogram struct {
	mu    sync.Mutex
	h     *hdrhistogram.Histogram // allocated on first use, because it takes 100 KB
	total Totals
	sum   float64 // of the values in h; an int64 would overflow within weeks
}

// histogramMax is the largest value recorded, in nanoseconds. Larger values are clamped to it.
const histogramMax = int64(time.Minute)

// Record adds one duration in nanoseconds.
func (h *Histogram) Record(nanos int64) { h.RecordMany(nanos, 1) }

// RecordMany adds a duration n times. The totals count it once.
func (h *Histogram) RecordMany(nanos, n int64) {
	if h == nil || n == 0 {
		return
	}
	nanos = min(max(nanos, 0), histogramMax)
	h.mu.Lock()
	if h.h == nil {
		h.h = hdrhistogram.New(1, histogramMax, 3)
	}
	err := h.h.RecordValues(nanos, n)
	h.total.add(nanos)
	h.sum += float64(nanos) * float64(n)
	h.mu.Unlock()
	if err != nil {
		panic("BUG: engine: histogram: " + err.Error())
	}
}

// Read summarizes the histogram, and clears it if reset is set.
func (h *Histogram) Read(reset bool) Summary {
	if h == nil {
		return Summary{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.h == nil || h.h.TotalCount() == 0 {
		return Summary{}
	}
	// The library's Max and Mean each take forty times as long as a quantile, and the writer would wait for them.
	l := Summary{
		P50: h.h.ValueAtQuantile(50), P90: h.h.ValueAtQuantile(90), P99: h.h.ValueAtQuantile(99),
		P999: h.h.ValueAtQuantile(99.9), Max: h.h.ValueAtQuantile(100), Mean: int64(h.sum / float64(h.h.TotalCount())),
		Count: h.h.TotalCount(),
	}
	if reset {
		h.h.Reset()
		h.sum = 0
	}
	return l
}

// SinceStart returns the histogram's totals since the node started.
func (h *Histogram) SinceStart() Totals {
	if h == nil {
		return Totals{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.total
}

// bucketBounds holds the upper bounds of a Distribution's buckets. They range from a fast disk's fsync to a stall.
var bucketBounds = [...]time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond,
	50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond,
	5 * time.Second, 10 * time.Second,
}

// Totals holds a histogram's bucket counts since the node started. Unlike the quantiles in Summary, they are never
// reset.
type Totals struct {
	buckets [len(bucketBounds) + 1]uint64 // not cumulative; the last bucket has no upper bound
	nanos   uint64
}

func (t *Totals) add(nanos int64) {
	i := 0
	for i < len(bucketBounds) && nanos > int64(bucketBounds[i]) {
		i++
	}
	t.buckets[i]++
	t.nanos += uint64(nanos)
}

func (t *Totals) plus(o Totals) {
	for i, n := range o.buckets {
		t.buckets[i] += n
	}
	t.nanos += o.nanos
}

func (t *Totals) distribution() *Distribution {
	d := &Distribution{Sum: time.Duration(t.nanos).Seconds(), Buckets: make(map[float64]uint64, len(bucketBounds))}
	for i, n := range t.buckets {
		d.Count += n
		if i < len(bucketBounds) {
			d.Buckets[bucketBounds[i].Seconds()] = d.Count
		}
	}
	return d
}
