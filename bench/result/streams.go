package result

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/internal/render"
)

// This file derives the figures for each kind of operation and each group.

// Stream describes the reads or the writes of one group that were due in the measurement window.
type Stream struct {
	Kind       string `json:"kind"` // "reads" or "writes"
	Group      int    `json:"group"`
	Ops        uint64 `json:"ops"`
	Mean       int64  `json:"mean_ns"`
	Max        int64  `json:"max_ns"`
	LongestGap int64  `json:"longest_gap_ns"` // without an acknowledgement, while an operation was waiting

	Place     int    `json:"place,omitempty"`      // the node beside which the clients were placed
	AfterRead uint64 `json:"after_read,omitempty"` // writes that continued a read, whose time they include
	Failed    uint64 `json:"failed,omitempty"`     // including those with an unknown outcome
}

func atPlace(place int) string {
	if place == 0 {
		return ""
	}
	return fmt.Sprintf(" at node %d", place)
}

func kindOf(s *load.Stream) string {
	if s.Reads {
		return "reads"
	}
	return "writes"
}

// timeline is a stream with its name and its stalls.
type timeline struct {
	*load.Stream
	name   string
	stalls []load.Stall
}

// timelinesOf returns the streams that had operations.
func timelinesOf(l *load.Result) (all []timeline) {
	for i := range l.Streams {
		s := &l.Streams[i]
		t := timeline{s, kindOf(s), s.Stalls()}
		if l.Config.Groups > 1 {
			t.name += fmt.Sprintf(" of group %d", s.Group)
		}
		t.name += atPlace(s.Place)
		if len(s.Acked.List)+len(s.Unanswered.List) > 0 {
			all = append(all, t)
		}
	}
	return all
}

// blame returns the stream's name if its gap was clearly longer than the one that all operations had together.
func (t *timeline) blame(gap, all int64) string {
	if gap-all > min(all/10, int64(load.RateWindow)) {
		return t.name
	}
	return ""
}

// longest returns the stall with the longest part between from and until, and the length of that part. The stall is cut
// off at from, but not at until.
func longest(stalls []load.Stall, from, until int64) (stall load.Stall, length int64) {
	for _, s := range stalls {
		s.Begin = max(s.Begin, from)
		if end := min(s.End, until); s.Begin < end && end-s.Begin > length {
			stall, length = s, end-s.Begin
		}
	}
	return stall, length
}

// setStreams fills in r.Streams, and raises the longest gap to the worst stream's.
func (r *Result) setStreams(l *load.Result) {
	all := r.Throughput.LongestGap
	for _, t := range timelinesOf(l) {
		stall, gap := longest(t.stalls, 0, int64(l.Window))
		r.Streams = append(r.Streams, Stream{kindOf(t.Stream), int(t.Group), t.Ops, int64(t.Sum / float64(max(t.Ops, 1))),
			t.Max, gap, t.Place, t.AfterRead, t.Failed})
		if t.Reads {
			r.Throughput.FailedReads += t.Failed
		} else {
			r.Throughput.FailedWrites += t.Failed
		}
		if gap > r.Throughput.LongestGap {
			r.Throughput.LongestGap = gap
			r.Throughput.GapAt = stall.Begin
			r.Throughput.GapOf = t.blame(gap, all)
		}
	}
}

// unavailable raises sofar to the time for which the stream's first operation after at had to wait.
func (t *timeline) unavailable(sofar, at, until int64) int64 {
	switch wait, length := longest([]load.Stall{t.FirstWait(at)}, at, until); {
	case sofar == Never || length <= sofar:
		return sofar
	case wait.End >= until:
		return Never
	default:
		return length
	}
}

// include raises the fault's figures to a stream's, where these are worse. all is the outage of all operations.
func (f *Fault) include(t *timeline, all, repaired, until int64) {
	f.Unavailable = t.unavailable(f.Unavailable, f.At, until)
	f.UnavailableAfterHeal = t.unavailable(f.UnavailableAfterHeal, f.Healed, until)
	if stall, gap := longest(t.stalls, f.At, until); gap > f.LongestGap {
		f.LongestGap, f.GapAt = gap, stall.Begin
	}
	stall, _ := longest(t.stalls, f.At, repaired)
	if first := t.FirstWait(f.At); first.Begin < repaired {
		stall, _ = longest([]load.Stall{stall, first}, f.At, until)
	}
	if f.Outage == Never || min(stall.End, until)-stall.Begin <= f.Outage {
		return
	}
	f.OutageOf = t.blame(min(stall.End, until)-stall.Begin, all)
	f.OutageAt = stall.Begin
	f.Outage = stall.End - stall.Begin
	// The other streams may keep the total above 95%, which is no recovery.
	switch {
	case stall.End >= until:
		f.Outage, f.Recovered = Never, Never
	case f.Recovered != Never && f.Outage >= int64(load.RateWindow) && stall.Begin < f.At+int64(load.FallWithin):
		f.Recovered = max(f.Recovered, stall.End-f.At)
	}
}

// streamsShown is the number of rows in the table of groups.
const streamsShown = 12

// groups adds a table of the groups' operations, if there are several groups.
func (r *Result) groups(p *render.Page) {
	if r.Config.Groups <= 1 {
		return
	}
	all, words := slices.Clone(r.Streams), "response times"
	for i, s := range all {
		all[i] = s.ranked()
	}
	if len(all) > streamsShown {
		slices.SortStableFunc(all, func(a, b Stream) int { return cmp.Compare(b.Mean, a.Mean) })
		all = all[:streamsShown]
		words += fmt.Sprintf(" of the slowest %d; the record has all %d", streamsShown, len(r.Streams))
	}
	t := render.Table{Head: []string{"", "count", "mean", "max", "longest gap"}}
	for _, s := range all {
		t.Add(fmt.Sprintf("group %d %s", s.Group, s.Kind)+atPlace(s.Place), Count(float64(s.Ops)), Duration(s.Mean),
			Duration(s.Max), Duration(s.LongestGap))
	}
	p.Add("GROUPS", words, t)
}
