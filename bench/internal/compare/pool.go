package compare

import (
	"cmp"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// pool sets the figures of r as if a side's slices had been one run. It adds up their histograms, counts and times. A
// median over the slices would hide whatever happens in fewer than half of them, such as the stall of a snapshot.
func pool(r *result.Result, all []bench.Slice) error {
	var acked, seconds float64
	for _, s := range all {
		acked += ackedIn(s)
		seconds += lengthOf(s)
		addOutcomes(&r.Throughput, s)
	}
	if acked == 0 || seconds == 0 {
		return nil
	}
	r.Throughput.OpsPerSec = acked / seconds
	r.Throughput.Window = int64(seconds * 1e9)
	mean := func(of func(bench.Slice) float64) (sum float64) {
		for _, s := range all {
			sum += of(s) * ackedIn(s)
		}
		return sum / acked
	}
	for i, cost := range costs(&r.Cost) {
		*cost = mean(func(s bench.Slice) float64 { return *costs(&s.Cost)[i] })
	}
	for i, stage := range r.Breakdown.Each() {
		*stage.Nanos = int64(mean(func(s bench.Slice) float64 { return float64(*s.Breakdown.Each()[i].Nanos) }))
		r.Breakdown.Mean += *stage.Nanos
	}
	if slices.ContainsFunc(all, func(s bench.Slice) bool { return s.Run == nil }) {
		// A program's own Session may have no histograms. A stall still raises the mean of the percentiles.
		r.Latency.Response.Count = int64(acked)
		r.Latency.Response.P50 = int64(mean(func(s bench.Slice) float64 { return float64(s.P50) }))
		r.Latency.Response.P99 = int64(mean(func(s bench.Slice) float64 { return float64(s.P99) }))
		return nil
	}
	r.Name = "slices"
	r.Started = all[0].Run.Started
	r.Config = all[0].Run.Config
	r.Timeout = all[0].Run.Timeout
	r.Env = all[0].Run.Env
	return poolLatencies(r, all)
}

func addOutcomes(sum *result.Throughput, s bench.Slice) {
	t := &result.Throughput{Failed: s.Failed}
	if s.Run != nil {
		t = &s.Run.Throughput
	}
	sum.Ops += uint64(ackedIn(s))
	sum.Failed += t.Failed
	sum.Unknown += t.Unknown
	sum.Unsent += t.Unsent
	sum.Expired += t.Expired
	sum.FailedReads += t.FailedReads
	sum.FailedWrites += t.FailedWrites
}

func costs(c *result.Cost) []*float64 {
	return []*float64{&c.CPU, &c.WALBytes, &c.NetBytes, &c.Fsyncs, &c.Messages, &c.Allocs}
}

// ackedIn returns the number of operations that a slice completed, including those in flight when its load ended.
func ackedIn(s bench.Slice) float64 {
	if s.Run == nil {
		return float64(s.Ops)
	}
	return float64(s.Ops + s.Run.Throughput.Drained)
}

// lengthOf returns the seconds that a slice took. For a closed loop, that includes the wait for its last operations, or
// else the part of a stall that outlasts the slice would cost nothing. An open loop sends at its rate regardless.
func lengthOf(s bench.Slice) float64 {
	if s.Run == nil {
		return float64(s.Ops) / cmp.Or(s.OpsPerSec, 1)
	}
	end := s.Run.Throughput.Window
	if n := len(s.Run.Intervals); n > 0 && s.Run.Config.Rate == 0 {
		last := s.Run.Intervals[n-1]
		end = max(end, last.Start+last.Length)
	}
	return time.Duration(end).Seconds()
}

func poolLatencies(r *result.Result, all []bench.Slice) (err error) {
	merge := func(series string) (result.Latency, result.Histogram) {
		sum := load.NewHistogram()
		for _, s := range all {
			h, damaged := s.Run.Distribution(series)
			err = cmp.Or(err, damaged)
			if h != nil {
				sum.Merge(h)
			}
		}
		return result.FromHistogram(sum), result.NewHistogram(sum)
	}
	r.Histograms = &result.Histograms{}
	l, h := &r.Latency, r.Histograms
	l.Response, h.Response = merge("response")
	l.Service, h.Service = merge("service")
	l.Lag, h.Lag = merge("lag")
	if reads, encoded := merge("reads"); reads.Count > 0 {
		l.Reads = &reads
		h.Reads = encoded
	}
	if writes, encoded := merge("writes"); writes.Count > 0 {
		l.Writes = &writes
		h.Writes = encoded
	}
	return err
}
