package load

import (
	"math"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
	"go.uber.org/atomic"
)

// Timeline is a fine-grained record of a run's acknowledgements, used to measure unavailability. Times are in
// nanoseconds from the start of measurement, so they are negative during the warm-up. Bucket i begins at Start + i x
// Width.
type Timeline struct {
	Start int64
	Width int64
	Done  []uint32 // number of operations acknowledged in each bucket
	// First holds, for each bucket, the time of the earliest acknowledgement among the operations that were due in that
	// bucket. It is noSuccess if there is none.
	First []int64
}

// noSuccess is the value of Timeline.First for a bucket in which no operation was due, or none succeeded.
const noSuccess = math.MaxInt64

const (
	timelineChunk  = 1 << 12
	timelineChunks = 1 << 12 // enough for 4.6 hours of 1 ms buckets
)

// timeline collects a Timeline. Workers may call add and due concurrently. Times are relative to the start of the load.
// Buckets take 12 bytes each and are allocated in chunks on first use.
type timeline struct {
	width  int64
	chunks [timelineChunks]atomic.Pointer[timelineBuckets]
	last   aligned.Int64 // highest bucket used
}

type timelineBuckets struct {
	done  [timelineChunk]atomic.Uint32
	first [timelineChunk]aligned.Int64 // earliest acknowledgement time + 1, or 0 if there is none
}

// newTimeline returns a timeline with 1 ms buckets. If those cannot cover length, it widens them by powers of ten.
func newTimeline(length time.Duration) *timeline {
	t := &timeline{width: int64(time.Millisecond)}
	for int64(length) > t.width*timelineChunk*timelineChunks {
		t.width *= 10
	}
	return t
}

// bucket returns the chunk and index of the bucket for time at. Times beyond the end map to the last bucket.
func (t *timeline) bucket(at int64) (b *timelineBuckets, i int) {
	n := min(max(at/t.width, 0), timelineChunk*timelineChunks-1)
	for {
		last := t.last.Load()
		if n <= last || t.last.CompareAndSwap(last, n) {
			break
		}
	}
	p := &t.chunks[n/timelineChunk]
	if b = p.Load(); b == nil {
		p.CompareAndSwap(nil, new(timelineBuckets))
		b = p.Load()
	}
	return b, int(n % timelineChunk)
}

// add counts n operations that were acknowledged at time done.
func (t *timeline) add(done int64, n int) {
	b, i := t.bucket(done)
	b.done[i].Add(uint32(n))
}

// due records that an operation due at time intended was acknowledged at time done.
func (t *timeline) due(intended, done int64) {
	b, i := t.bucket(intended)
	p := &b.first[i]
	for {
		old := p.Load()
		if old != 0 && old <= done+1 || p.CompareAndSwap(old, done+1) {
			return
		}
	}
}

// extendTo extends the timeline to time end. Without it, the timeline would stop at the last acknowledgement and hide
// an outage that lasts until the end of the run.
func (t *timeline) extendTo(end int64) {
	n := min(max(end-1, 0)/t.width, timelineChunk*timelineChunks-1)
	t.last.Store(max(t.last.Load(), n))
}

// sameBucket reports whether two times fall into the same bucket.
func (t *timeline) sameBucket(a, b int64) bool { return a/t.width == b/t.width }

// export returns the collected Timeline, with times relative to measure.
func (t *timeline) export(measure int64) *Timeline {
	n := int(t.last.Load()) + 1
	out := &Timeline{Start: -measure, Width: t.width, Done: make([]uint32, n), First: make([]int64, n)}
	for i := range n {
		out.First[i] = noSuccess
		b := t.chunks[i/timelineChunk].Load()
		if b == nil {
			continue
		}
		out.Done[i] = b.done[i%timelineChunk].Load()
		if at := b.first[i%timelineChunk].Load(); at != 0 {
			out.First[i] = at - 1 - measure
		}
	}
	return out
}
