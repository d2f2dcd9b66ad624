package runner

import (
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/paxbench/paxbench/bench/load"
)

// TestCheckWritesWaited checks that syncs in the background do not vouch for fast writes, and that neither batches nor
// fast reads raise an alarm.
func TestCheckWritesWaited(t *testing.T) {
	const delay = time.Millisecond
	times := func(n int64, d time.Duration) *hdrhistogram.Histogram {
		h := hdrhistogram.New(1, int64(time.Second), 3)
		_ = h.RecordValues(int64(d), n)
		return h
	}
	for name, c := range map[string]struct {
		writes, reads, syncs int64
		latency              time.Duration
		ok                   bool
	}{
		"full batches":     {80, 0, 10, delay, true},
		"too few syncs":    {81, 0, 10, delay, false},
		"background syncs": {80, 0, 100, delay / 2, false},
		"mostly reads":     {80, 800, 10, delay, true},
		"only reads":       {0, 800, 0, delay, true},
	} {
		loaded := &load.Result{Config: load.Config{Clients: 2, Inflight: 4}, Response: times(c.writes, c.latency),
			Writes: times(c.writes, c.latency), Reads: times(c.reads, delay/10)}
		loaded.Response.Merge(loaded.Reads)
		if err := checkWritesWaited(loaded, c.syncs, delay); (err == nil) != c.ok {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
