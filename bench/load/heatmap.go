package load

import (
	"math"
	"time"

	hdrhistogram "github.com/HdrHistogram/hdrhistogram-go"
)

// Heatmap counts operations by their kind, the time at which they ended, and their response time to within 1%. It gives
// the percentiles of periods that are known only after the run, such as a fault's.
type Heatmap struct {
	Start, Width int64             // column i begins at Start + i x Width, in nanoseconds from the start of measurement
	Cells        map[uint64]uint32 // read them with Phase
}

// The key of a cell is column<<32 | latency<<2 | flags. The latency is a float32 without its low bits.
const (
	cellRead    = 1
	cellFailed  = 2
	cellUnsent  = 1 << 31 // such an operation has no kind and no latency, and is in the column in which it was due
	droppedBits = 17      // leaves 6 bits of the mantissa
	columnsMax  = 1 << 14
)

func newHeatmap(c *Config) *Heatmap {
	if !c.Heatmap {
		return nil
	}
	length := c.Duration
	if length == 0 {
		length = time.Minute // only Config.Ops limits the load, which adds columns if it takes longer
	}
	return &Heatmap{Width: int64(max(length/columnsMax, time.Millisecond)), Cells: map[uint64]uint32{}}
}

func (h *Heatmap) add(read bool, done, latency int64, n int, acked bool) {
	if h == nil {
		return
	}
	key := uint64(done/h.Width)<<32 | uint64(math.Float32bits(float32(max(latency, 0)))>>droppedBits)<<2
	if read {
		key |= cellRead
	}
	if !acked {
		key |= cellFailed
	}
	h.Cells[key] += uint32(n)
}

// recordUnsent adds n operations that were never sent to the heatmap.
func (r *run) recordUnsent(due int64, n uint64) {
	if h := r.heatmap; h != nil && n > 0 {
		r.ledgerMu.Lock()
		defer r.ledgerMu.Unlock()
		h.Cells[uint64(due/h.Width)<<32|cellFailed|cellUnsent] += uint32(n)
	}
}

// merged adds o to h, and returns the sum. Either may be nil.
func (h *Heatmap) merged(o *Heatmap) *Heatmap {
	if h == nil || len(h.Cells) == 0 {
		return o
	}
	if o != nil {
		for key, n := range o.Cells {
			h.Cells[key] += n
		}
	}
	return h
}

// Phase holds the reads or the writes of a period.
type Phase struct {
	Acked    uint64                  // operations acknowledged within the period
	Failed   uint64                  // selected operations that failed or have an unknown outcome
	Response *hdrhistogram.Histogram // of the other selected operations
	// Unsent counts the selected operations that were never sent. They have no kind, so reads and writes both count them.
	Unsent uint64
}

// Phase returns the writes and the reads of the period [from, to). It selects the operations for which selected, given
// the times at which one was due and ended, returns true.
func (h *Heatmap) Phase(from, to int64, selected func(due, done int64) bool) (writes, reads Phase) {
	both := [2]Phase{{Response: NewHistogram()}, {Response: NewHistogram()}}
	for key, n := range h.Cells {
		p := &both[key&cellRead]
		done := h.Start + int64(key>>32)*h.Width + h.Width/2
		latency := int64(math.Float32frombits(uint32(key)>>2<<droppedBits | 1<<(droppedBits-1)))
		if key&cellFailed == 0 && done >= from && done < to {
			p.Acked += uint64(n)
		}
		switch {
		case !selected(done-latency, done):
		case key&cellUnsent != 0:
			both[0].Unsent += uint64(n)
			both[1].Unsent += uint64(n)
		case key&cellFailed != 0:
			p.Failed += uint64(n)
		default:
			put(p.Response, latency, int(n))
		}
	}
	return both[0], both[1]
}
