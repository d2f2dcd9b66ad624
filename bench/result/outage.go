package result

import "time"

// noticeable is the shortest silence that counts as an outage although writes succeeded after the fault. It is above
// the usual hiccups of a disk, and below the time that any system needs to notice a silent leader.
const noticeable = int64(200 * time.Millisecond)

// Outage returns when the outage caused by one of the run's faults began and ended. end is Never if the outage lasted
// until the end of the run.
//
// The outage normally lasts from the fault for f.Unavailable. But writes may slip through while a fault takes hold, so
// a longer silence counts instead if it is noticeable and began before the repair.
func (r *Result) Outage(f *Fault) (begin, end int64) {
	if f.Unavailable == Never {
		return f.At, Never
	}
	begin, end = f.At, f.At+f.Unavailable
	consider := func(from, to int64) {
		from = max(from, f.At)
		if to-from >= noticeable && to-from > end-begin && (f.Healed == Never || from < f.Healed) {
			begin, end = from, to
		}
	}
	if f.LongestGap > f.Unavailable && f.GapAt+f.LongestGap > end+noticeable/2 { // not the same silence again
		consider(f.GapAt, f.GapAt+f.LongestGap)
	}
	// The longest gap may have come after the repair. The intervals show the others, rounded down.
	for i := 0; i < len(r.Intervals); i++ {
		from, to := r.Intervals[i].Start, int64(0)
		for ; i < len(r.Intervals) && r.Intervals[i].Ops == 0; i++ {
			to = r.Intervals[i].Start + r.Intervals[i].Length
		}
		consider(from, min(to, r.Throughput.Window))
	}
	if end != f.At+f.Unavailable && end >= r.Throughput.Window {
		return begin, Never
	}
	return begin, end
}
