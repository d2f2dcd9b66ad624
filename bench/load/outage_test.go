package load

import (
	"testing"
	"time"
)

const ms = int64(time.Millisecond)

// series builds a timeline in which perMs(i) operations are due in millisecond i. Each hole is an outage, given as
// [start, end) in milliseconds. An operation that is due during an outage is acknowledged when the outage ends, and all
// others are acknowledged immediately.
func series(length int64, perMs func(i int64) uint32, holes ...[2]int64) *Timeline {
	t := &Timeline{Width: ms, Done: make([]uint32, length), First: make([]int64, length)}
	for i := range length {
		t.First[i] = noSuccess
	}
	for i := range length {
		at := i
		for _, h := range holes {
			if at >= h[0] && at < h[1] {
				at = h[1]
			}
		}
		n := perMs(i)
		if n == 0 || at >= length {
			continue
		}
		t.Done[at] += n
		t.First[i] = at * ms
	}
	return t
}

func constant(n uint32) func(int64) uint32 { return func(int64) uint32 { return n } }

// within checks a duration, allowing for rounding: got may be up to two buckets longer than want, but never shorter.
func within(t *testing.T, what string, got, want int64) {
	t.Helper()
	if got < want || got > want+2*ms {
		t.Errorf("%s = %v, want %v", what, time.Duration(got), time.Duration(want))
	}
}

// TestOutageOfLeaderLoss checks the unavailability after a simple outage. This is the main result of the failover
// benchmark, so it must never be understated.
func TestOutageOfLeaderLoss(t *testing.T) {
	o := series(20_000, constant(3), [2]int64{5000, 5700}).Outage(5000*ms, 20_000*ms)
	within(t, "first success", o.FirstSuccess, 700*ms)
	within(t, "longest gap", o.LongestGap, 700*ms)
	if o.GapAt != 4999*ms {
		t.Errorf("gap at %v", time.Duration(o.GapAt))
	}
	// The entire backlog is acknowledged at 5700 ms. Windows that begin up to 100 ms earlier include that burst, but
	// the throughput cannot be back before the first acknowledgement.
	within(t, "recovered", o.Recovered, 700*ms)
	if o.RateBefore != 3000 {
		t.Errorf("rate before %g", o.RateBefore)
	}
}

// TestOutageIgnoresRepliesInFlight checks that a late reply to an operation sent before the fault does not count as the
// first success after it.
func TestOutageIgnoresRepliesInFlight(t *testing.T) {
	tl := series(10_000, constant(1), [2]int64{5000, 5500})
	tl.Done[5003] += 5 // replies to operations that were due at 4999 ms
	o := tl.Outage(5000*ms, 10_000*ms)
	within(t, "first success", o.FirstSuccess, 500*ms)
	within(t, "longest gap", o.LongestGap, 497*ms)
}

// TestOutageThatComesLate checks a fault with a delayed effect. FirstSuccess misses the outage, but LongestGap shows
// it.
func TestOutageThatComesLate(t *testing.T) {
	o := series(10_000, constant(2), [2]int64{5300, 5800}).Outage(5000*ms, 10_000*ms)
	within(t, "first success", o.FirstSuccess, 0)
	within(t, "longest gap", o.LongestGap, 500*ms)
	within(t, "recovered", o.Recovered, 800*ms)
}

// TestRecoveryFollowsOutage checks that the reported recovery time is the end of the outage, for outages of various
// lengths and at various rates.
func TestRecoveryFollowsOutage(t *testing.T) {
	sparse := func(i int64) uint32 { return map[bool]uint32{true: 1}[i%200 == 0] }
	for _, c := range []struct {
		name  string
		perMs func(int64) uint32
		holes [][2]int64
		want  int64
	}{
		{"shorter than the window", constant(3), [][2]int64{{5000, 5014}}, 14},
		{"short, and after a few successes", constant(3), [][2]int64{{5003, 5030}}, 30},
		{"twice", constant(3), [][2]int64{{5000, 5060}, {5500, 5900}}, 900},
		{"five operations per second", sparse, [][2]int64{{5000, 6000}}, 1000},
	} {
		within(t, c.name, series(20_000, c.perMs, c.holes...).Outage(5000*ms, 20_000*ms).Recovered, c.want*ms)
	}
}

func TestOutageWithoutEffect(t *testing.T) {
	o := series(10_000, constant(2)).Outage(5000*ms, 10_000*ms)
	if o.Recovered != 0 || o.FirstSuccess > ms || o.LongestGap != 0 {
		t.Errorf("%+v", o)
	}
}

// TestOutageIgnoresLateDips checks that a drop in throughput long after a harmless fault is not attributed to that
// fault. Otherwise the report would claim that recovery took half a minute.
func TestOutageIgnoresLateDips(t *testing.T) {
	o := series(40_000, func(i int64) uint32 {
		if i >= 35_000 && i < 35_150 {
			return 0
		}
		return 10
	}).Outage(5000*ms, 36_000*ms)
	if o.Recovered != 0 {
		t.Errorf("recovered = %v, want 0: the rate did not fall", time.Duration(o.Recovered))
	}
}

// TestOutageRecoversLater checks that a cluster that is available again but still slow does not count as recovered.
func TestOutageRecoversLater(t *testing.T) {
	o := series(20_000, func(i int64) uint32 {
		switch {
		case i >= 5000 && i < 6000:
			return 0
		case i >= 6000 && i < 9000:
			return 7
		}
		return 10
	}).Outage(5000*ms, 20_000*ms)
	within(t, "first success", o.FirstSuccess, 1000*ms)
	if o.Recovered < 3900*ms || o.Recovered > 4000*ms {
		t.Errorf("recovered = %v, want nearly 4 s", time.Duration(o.Recovered))
	}
}

func TestOutageWithoutEnd(t *testing.T) {
	o := series(10_000, constant(2), [2]int64{5000, 1 << 40}).Outage(5000*ms, 10_000*ms)
	if o.FirstSuccess != Never || o.Recovered != Never {
		t.Errorf("%+v", o)
	}
	within(t, "longest gap", o.LongestGap, 5000*ms)
	// Here until comes before the outage ends, so later acknowledgements must be ignored.
	o = series(10_000, constant(2), [2]int64{5000, 7500}).Outage(5000*ms, 7000*ms)
	if o.FirstSuccess != Never {
		t.Errorf("%+v", o)
	}
	within(t, "longest gap", o.LongestGap, 2000*ms)
}

// TestOutageAtTheEdges checks that a fault before, at the start of, or after the timeline causes neither a panic nor a
// false outage.
func TestOutageAtTheEdges(t *testing.T) {
	for _, at := range []int64{-5, 0, 1, 50, 99, 100, 1000} {
		for _, until := range []int64{-5, 0, 60, 1000} {
			o := series(100, constant(1)).Outage(at*ms, until*ms)
			if o.LongestGap > 2*ms || o.FirstSuccess > 10*ms {
				t.Errorf("at %d until %d: %+v", at, until, o)
			}
		}
	}
	empty := &Timeline{Width: ms}
	if o := empty.Outage(0, 100); o.FirstSuccess != Never || o.Recovered != Never {
		t.Errorf("%+v", o)
	}
}

// TestTimelineCollects checks that the collector keeps counts across chunk boundaries, and keeps the earliest
// acknowledgement for each bucket.
func TestTimelineCollects(t *testing.T) {
	tl := newTimeline(time.Minute)
	at := int64(timelineChunk-1)*ms + 5
	tl.add(at, 3)
	tl.add(at+ms, 4)
	tl.due(at, at+9*ms)
	tl.due(at, at+2*ms)
	tl.due(at, at+5*ms)
	out := tl.export(10 * ms)
	n := timelineChunk - 1
	if out.Done[n] != 3 || out.Done[n+1] != 4 || out.First[n] != at+2*ms-10*ms || out.First[n+1] != noSuccess ||
		out.Start != -10*ms {
		t.Errorf("%d %d %d", out.Done[n], out.Done[n+1], out.First[n])
	}
	if w := newTimeline(24 * time.Hour).width; w != 10*ms {
		t.Errorf("a day in buckets of %d ns", w)
	}
	tl.add(1<<62, 1) // a time beyond the end goes into the last bucket
	if tl.last.Load() != timelineChunk*timelineChunks-1 {
		t.Errorf("last bucket %d", tl.last.Load())
	}
}

// TestGapWithoutEnd checks that the gap after the last acknowledgement is reported when the target never comes back.
// That gap would be missed if the timeline ended at the last acknowledgement.
func TestGapWithoutEnd(t *testing.T) {
	tl := newTimeline(time.Minute)
	tl.add(1000*ms, 1)
	tl.add(1004*ms, 1)
	tl.extendTo(5000 * ms)
	gap, at := tl.export(1000*ms).LongestGap(0, 4000*ms)
	within(t, "longest gap", gap, 3996*ms)
	if at != 4*ms {
		t.Errorf("it began at %v", time.Duration(at))
	}
}

// TestSilence checks that no silence during a fault is too short to be its outage, and that none after the repair is
// taken for it. The fault lasts from 1 s to 3 s.
func TestSilence(t *testing.T) {
	for name, c := range map[string]struct {
		silences   [][2]int64
		begin, end int64
	}{
		"failover":                 {[][2]int64{{1000, 1040}}, 1000, 1040},
		"a short, late silence":    {[][2]int64{{1600, 1630}}, 1600, 1630},
		"the longer of two":        {[][2]int64{{1000, 1040}, {1100, 1220}}, 1100, 1220},
		"a longer one afterwards":  {[][2]int64{{1100, 1220}, {3100, 3900}}, 1100, 1220},
		"one caused by the repair": {[][2]int64{{1100, 1220}, {2990, 3900}}, 1100, 1220},
		"until after the repair":   {[][2]int64{{1500, 3200}}, 1500, 3200},
	} {
		begin, end := series(5000, constant(2), c.silences...).Silence(1000*ms, 3000*ms, 5000*ms)
		if max(begin-c.begin*ms, c.begin*ms-begin, end-c.end*ms, c.end*ms-end) > 2*ms {
			t.Errorf("%s: from %v to %v", name, time.Duration(begin), time.Duration(end))
		}
	}
	if _, end := series(5000, constant(2), [2]int64{1500, 1 << 40}).Silence(1000*ms, 3000*ms, 5000*ms); end != Never {
		t.Errorf("an outage without an end ended at %v", time.Duration(end))
	}
}
