package load

import (
	"cmp"
	"slices"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Stream is the timeline of the reads or the writes of one group. It shows an outage that Result.Timeline hides, because
// other operations were acknowledged meanwhile. Times are in nanoseconds from the start of measurement.
//
// A stream may get only a few operations, so time without an acknowledgement counts only while an operation waits.
type Stream struct {
	Group wire.GroupID
	Reads bool
	Place int // see Class; each place has its own streams

	// Ops counts the acknowledged operations that were due in the measurement window. Sum and Max describe their
	// response times.
	Ops uint64
	Sum float64
	Max int64

	AfterRead uint64 // the writes among Ops that continued a read, whose time they include
	Failed    uint64 // operations that were due in the window, and failed or have an unknown outcome

	Acked, Unanswered Spans // the operations that were acknowledged, and those with another outcome
}

// Span is a period in which operations ended without a noticeable pause.
type Span struct {
	First, Last    int64 // when the first and the last operation ended
	Oldest, Newest int64 // the earliest and the latest time at which one of them was due
}

// Spans is a list of spans in chronological order. Pauses up to Resolution do not end a span.
type Spans struct {
	List       []Span
	Resolution int64
}

// A load keeps about spansMax spans for all of its streams, and each of them from spansEachMin to spansEachMax. The upper
// limit keeps a compaction too short to delay the load.
const (
	spansMax     = 1 << 21
	spansEachMin = 1 << 8
	spansEachMax = 1 << 14
)

func (s *Span) join(o Span) {
	s.First, s.Last = min(s.First, o.First), max(s.Last, o.Last)
	s.Oldest, s.Newest = min(s.Oldest, o.Oldest), max(s.Newest, o.Newest)
}

// add records a span. If there are more than limit, it gives up the shortest pauses.
func (s *Spans) add(o Span, limit int) {
	s.Resolution = max(s.Resolution, int64(time.Millisecond))
	if n := len(s.List); n > 0 && o.First <= s.List[n-1].Last+s.Resolution && o.Last >= s.List[n-1].First-s.Resolution {
		s.List[n-1].join(o)
		return
	}
	s.List = append(s.List, o)
	if len(s.List) < limit {
		return
	}
	for len(s.List) > limit/2 {
		s.Resolution *= 2
		s.compact()
	}
}

// compact sorts the spans, which workers record slightly out of order, and joins those that are close.
func (s *Spans) compact() {
	slices.SortFunc(s.List, func(a, b Span) int { return cmp.Compare(a.First, b.First) })
	kept := s.List[:0]
	for _, o := range s.List {
		if n := len(kept); n > 0 && o.First <= kept[n-1].Last+s.Resolution {
			kept[n-1].join(o)
		} else {
			kept = append(kept, o)
		}
	}
	s.List = kept
}

// merge adds the spans of o, with their times relative to origin.
func (s *Spans) merge(o *Spans, origin int64) {
	for _, v := range o.List {
		s.List = append(s.List, Span{v.First - origin, v.Last - origin, v.Oldest - origin, v.Newest - origin})
	}
	s.Resolution = max(s.Resolution, o.Resolution)
	s.compact()
}

// newStreams returns the writes and the reads of each group at each place, or nil if the load has only one stream.
func newStreams(c *Config) (all []Stream) {
	if c.Groups <= 1 && !c.mayRead() && len(c.Places) <= 1 {
		return nil
	}
	for i := range max(len(c.Places), 1) {
		for g := range wire.GroupID(max(c.Groups, 1)) {
			all = append(all, Stream{Group: g + 1, Place: c.Place(i)}, Stream{Group: g + 1, Place: c.Place(i), Reads: true})
		}
	}
	return all
}

// mergeStreams adds from to into, which may be nil. It makes the times of from relative to origin.
func mergeStreams(into, from []Stream, origin int64) []Stream {
	for i := range from {
		o := &from[i]
		if i == len(into) {
			into = append(into, Stream{Group: o.Group, Reads: o.Reads, Place: o.Place})
		}
		s := &into[i]
		s.Ops += o.Ops
		s.Failed += o.Failed
		s.AfterRead += o.AfterRead
		s.Sum += o.Sum
		s.Max = max(s.Max, o.Max)
		s.Acked.merge(&o.Acked, origin)
		s.Unanswered.merge(&o.Unanswered, origin)
	}
	return into
}

// Stall is a period in which an operation of a stream was waiting or had failed, and none was acknowledged.
type Stall struct {
	Begin, End int64 // End is noSuccess if no acknowledgement followed
}

// Stalls returns the stream's stalls in chronological order.
func (s *Stream) Stalls() (all []Stall) {
	acked, unanswered := s.Acked.List, s.Unanswered.List
	end, oldest := int64(noSuccess), int64(noSuccess) // oldest is the earliest due time of what ended after span i
	for i := len(acked) - 1; i >= -1; i-- {
		before := Span{Last: -noSuccess}
		if i >= 0 {
			before = acked[i]
		}
		for n := len(unanswered); n > 0 && unanswered[n-1].Last > before.Last; n-- {
			oldest = min(oldest, unanswered[n-1].Oldest)
			unanswered = unanswered[:n-1]
		}
		if oldest < end {
			all = append(all, Stall{max(before.Last, oldest), end})
		}
		end = before.First
		oldest = min(oldest, before.Oldest)
	}
	slices.Reverse(all)
	return all
}

// FirstWait returns the period from the first time after at when an operation was waiting, until one that was due after
// at was acknowledged. The period is empty if there was no such wait.
func (s *Stream) FirstWait(at int64) Stall {
	wait := Stall{noSuccess, noSuccess}
	for _, v := range s.Acked.List {
		if v.Newest >= at {
			wait = Stall{min(wait.Begin, v.Oldest), min(wait.End, v.First)}
		}
	}
	for _, v := range s.Unanswered.List {
		if v.Newest >= at {
			wait.Begin = min(wait.Begin, v.Oldest)
		}
	}
	return Stall{max(wait.Begin, at), max(wait.End, at)}
}

// recordKinds adds a submission that ended at done to the streams and the heatmap. The caller holds ledgerMu, unless the
// workers have returned.
func (r *run) recordKinds(f *submission, done int64, acked bool) {
	if r.streams == nil && r.heatmap == nil {
		return
	}
	measure := r.measure.Load()
	limit := min(max(spansMax/max(len(r.streams), 1), spansEachMin), spansEachMax)
	place := max(slices.Index(r.config.Places, r.config.Place(f.driver.number)), 0)
	pair := place*max(r.config.Groups, 1) + int(f.group-1)
	f.eachDue(func(read bool, due int64, n int) {
		r.heatmap.add(read, done, done-due, n, acked)
		if r.streams == nil {
			return
		}
		s := &r.streams[2*pair+kindIndex(read)]
		if !acked {
			s.Unanswered.add(Span{done, done, due, due}, limit)
			if f.isMeasured(due, measure) {
				s.Failed += uint64(n)
			}
			return
		}
		s.Acked.add(Span{done, done, due, due}, limit)
		if f.isMeasured(due, measure) {
			s.Ops += uint64(n)
			s.Sum += float64(n) * float64(done-due)
			s.Max = max(s.Max, done-due)
			if f.continued {
				s.AfterRead += uint64(n)
			}
		}
	})
}

// kindIndex returns 0 for a write and 1 for a read.
func kindIndex(read bool) int {
	if read {
		return 1
	}
	return 0
}
