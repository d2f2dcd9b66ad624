package report_test

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/bench/internal/report"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestEveryFigure guards against any figure of the load being computed or printed wrongly. It runs loads in virtual
// time against a store that keeps its own record of each operation, computes the figures from that record without
// histograms, and looks for them in every output format.
func TestEveryFigure(t *testing.T) {
	cases := []struct {
		name       string
		config     load.Config
		generators int
		fill       bool
	}{
		{"closed, writes", load.Config{Inflight: 4}, 1, false},
		{"closed, mixed queries, filled", load.Config{Inflight: 4, Blocks: 1, Reads: 0.5}, 1, true},
		{"closed, mixed blocks, 3 generators", load.Config{Inflight: 4, Blocks: 1, Reads: 0.5, ReadMode: load.ReadLog}, 3, false},
		{"open, mixed blocks", load.Config{Rate: 1000, Inflight: 16, Reads: 0.7, ReadMode: load.ReadLog}, 1, false},
		{"open, reads of an empty store", load.Config{Rate: 1000, Inflight: 16, Reads: 1}, 1, false},
		{"open, mixed calls, 2 generators", load.Config{Rate: 1000, Inflight: 16, Reads: 0.3, API: load.APICall}, 2, false},
	}
	if !testutil.LongEnabled() {
		cases = cases[2:4] // a closed and an open loop
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l := c.config
			l.Clients, l.Keys, l.Seed, l.Warmup, l.Duration, l.Interval = 3, 1000, 1, warmup, window, 200*time.Millisecond
			var loaded *load.Result
			var ops knownOps
			synctest.Test(t, func(t *testing.T) { loaded, ops = runKnown(t, l, c.generators, c.fill) })
			r := result.New(loaded, load.Limits{Faults: true})
			r.Faults = []result.Fault{
				{Kind: "pause", At: int64(outageFrom), Healed: int64(outageTo)},
				{Kind: "clients", At: int64(lossFrom), Healed: int64(refuseTo)},
			}
			result.MeasureFaults(r.Faults, loaded)
			var record bytes.Buffer
			if err := r.Encode(&record); err != nil {
				t.Fatal(err)
			}
			r, err := result.Decode(&record) // everything below checks what the JSON holds
			if err != nil {
				t.Fatal(err)
			}
			ops.checkCounts(t, r)
			ops.checkLatencies(t, r)
			ops.checkIntervals(t, r)
			ops.checkFaults(t, r)
			checkFormats(t, r)
			if s := r.Store; c.fill && s.Misses+s.Inserts > 0 {
				t.Errorf("the store was filled, but keys were missing: %+v", *s)
			}
		})
	}
}

// runKnown runs a load against a knownStore, in the given number of parts.
func runKnown(t *testing.T, c load.Config, generators int, fill bool) (*load.Result, knownOps) {
	// Virtual time needs Go's timers. A hook in package load would make go test compile all its dependents again.
	*(*bool)(reflect.ValueOf(&c).Elem().FieldByName("timers").Addr().UnsafePointer()) = true
	c.Begin, c.Workers = time.Now().Add(time.Second), 1
	store := &knownStore{config: &c, measuring: c.Begin.Add(warmup), versions: map[string]byte{}}
	if fill {
		ledger, err := load.Fill(t.Context(), c, []load.Target{&knownClient{store: store}}, nil)
		if err != nil || ledger.Acked != uint64(c.Keys) || len(store.ops) != c.Keys {
			t.Fatalf("fill: %d writes for %d keys, %v", len(store.ops), c.Keys, err)
		}
		store.ops = nil
	}
	var targets []load.Target
	for i := range c.Clients {
		targets = append(targets, &knownClient{store: store, number: i})
	}
	c.Progress = func(i load.Interval) {
		if n := i.Responses().TotalCount(); n != int64(i.Ops) {
			t.Errorf("progress at %d: %d response times for %d operations", i.Start, n, i.Ops)
		}
	}
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	if generators == 1 {
		r, err := load.Run(t.Context(), c, targets)
		must(err)
		return r, store.ops
	}
	parts := c.Parts(generators)
	gather, shares := load.NewGather(c, parts, store.measuring), make([]*load.Share, generators)
	var mu sync.Mutex
	var wait sync.WaitGroup
	for i, part := range parts {
		own := c
		own.Part, own.Progress = part, nil
		own.Pulse = func(p *load.Pulse) {
			mu.Lock()
			defer mu.Unlock()
			must(gather.Pulse(p))
		}
		wait.Go(func() {
			r, err := load.Run(t.Context(), own, targets[part.First:part.First+part.Clients])
			must(err)
			shares[i], err = r.Share(0, 1)
			must(err)
		})
	}
	wait.Wait()
	r, err := gather.End(shares)
	must(err)
	return r, store.ops
}

type knownOps []knownOp

func (all knownOps) where(keep func(knownOp) bool) knownOps {
	return slices.DeleteFunc(slices.Clone(all), func(o knownOp) bool { return !keep(o) })
}

func (all knownOps) with(outcome load.Outcome) knownOps {
	return all.where(func(o knownOp) bool { return o.outcome == outcome })
}

func (all knownOps) dueFrom(at time.Duration) knownOps {
	return all.where(func(o knownOp) bool { return o.due >= at })
}

func (all knownOps) doneIn(from, to time.Duration) knownOps {
	return all.where(func(o knownOp) bool { return o.done >= from && o.done < to })
}

func (all knownOps) count() uint64 { return uint64(len(all)) }

func response(o knownOp) time.Duration { return o.done - o.due }

// summary computes exact percentiles by sorting.
func (all knownOps) summary(of func(knownOp) time.Duration) result.Latency {
	if len(all) == 0 {
		return result.Latency{}
	}
	var sorted []int64
	var sum int64
	for _, o := range all {
		sorted, sum = append(sorted, int64(of(o))), sum+int64(of(o))
	}
	slices.Sort(sorted)
	n := int64(len(sorted))
	at := func(p float64) int64 { return sorted[max(int(p/100*float64(n)+0.5), 1)-1] }
	return result.Latency{P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: sorted[n-1], Mean: sum / n, Count: n}
}

// near checks durations to the three significant digits of the histograms.
func near(t *testing.T, what string, got, want []int64) {
	t.Helper()
	for i := range got {
		if math.Abs(float64(got[i]-want[i])) > 0.001*float64(want[i])+1 {
			t.Errorf("%s = %d, want %d", what, got, want)
			return
		}
	}
}

// rounded checks a time from the timeline, which may be too long by two buckets but never too short.
func rounded(t *testing.T, what string, got int64, want time.Duration) {
	t.Helper()
	if d := time.Duration(got); d < want || d > want+2*time.Millisecond {
		t.Errorf("%s = %v, want %v", what, d, want)
	}
}

func (all knownOps) checkCounts(t *testing.T, r *result.Result) {
	acked, measured := all.with(load.Done).doneIn(0, window).count(), all.dueFrom(0)
	failed, unknown := measured.with(load.Failed).count(), measured.with(load.Unknown).count()
	want := result.Throughput{Ops: acked, OpsPerSec: float64(acked) / window.Seconds(), Failed: failed, Unknown: unknown,
		Window: int64(window), LongestGap: r.Throughput.LongestGap, GapAt: r.Throughput.GapAt,
		Drained: all.with(load.Done).doneIn(window, time.Hour).count()}
	if r.Config.Reads > 0 {
		want.FailedReads = measured.where(func(o knownOp) bool { return o.read && o.outcome != load.Done }).count()
		want.FailedWrites = failed + unknown - want.FailedReads
	}
	if r.Throughput != want || failed == 0 || unknown == 0 {
		t.Errorf("throughput %+v, want %+v", r.Throughput, want)
	}
	if due := uint64(r.Config.Rate * window.Seconds()); due > 0 && measured.count() != due {
		t.Errorf("%d operations arrived, but %d were due", measured.count(), due)
	}
	for _, e := range []result.Error{{Text: errRefused.Error(), Count: failed}, {Text: errLost.Error(), Count: unknown}} {
		if !slices.Contains(r.Errors, e) {
			t.Errorf("errors %v lack %v", r.Errors, e)
		}
	}
	kind := func(read, found bool) uint64 {
		return measured.with(load.Done).where(func(o knownOp) bool { return o.read == read && o.found == found }).count()
	}
	store := result.Store{Hits: kind(true, true), Misses: kind(true, false), Updates: kind(false, true),
		Inserts: kind(false, false)}
	if *r.Store != store {
		t.Errorf("store %+v, want %+v", *r.Store, store)
	}
}

func (all knownOps) checkLatencies(t *testing.T, r *result.Result) {
	acked := all.dueFrom(0).with(load.Done)
	want := map[string]result.Latency{
		"response": acked.summary(response),
		"service":  acked.summary(func(o knownOp) time.Duration { return o.done - o.sent }),
		"reads":    acked.where(func(o knownOp) bool { return o.read }).summary(response),
	}
	if r.Config.Rate > 0 {
		want["lag"] = acked.summary(func(o knownOp) time.Duration { return o.sent - o.due })
	}
	if r.Config.Reads > 0 {
		want["writes"] = acked.where(func(o knownOp) bool { return !o.read }).summary(response)
	}
	times := func(l result.Latency) []int64 { return []int64{l.P50, l.P90, l.P99, l.P999, l.Max, l.Mean} }
	for _, name := range result.Series {
		got := r.LatencyOf(name)
		if near(t, name, times(got), times(want[name])); got.Count != want[name].Count {
			t.Errorf("%s has %d samples, want %d", name, got.Count, want[name].Count)
		}
	}
	for name, read := range map[string]bool{"reads": true, "writes": false} {
		want := all.dueFrom(0).where(func(o knownOp) bool { return o.read == read }).summary(func(o knownOp) time.Duration {
			if o.outcome != load.Done {
				return time.Duration(result.NoAnswer)
			}
			return response(o)
		})
		if !read && r.Config.Reads == 0 {
			name = "response"
		}
		near(t, "ranked "+name, times(r.Ranked(name))[:5], times(want)[:5]) // the sum for the mean overflows
	}
}

func (all knownOps) checkIntervals(t *testing.T, r *result.Result) {
	var next int64
	for k, i := range r.Intervals {
		from, to := time.Duration(i.Start), time.Duration(i.Start+i.Length)
		if k == len(r.Intervals)-1 {
			to++ // the run ends with its last reply
		}
		in := all.doneIn(from, to)
		want := in.with(load.Done).summary(response)
		near(t, fmt.Sprint("interval at ", from), []int64{i.P50, i.P99, i.Max, i.Mean},
			[]int64{want.P50, want.P99, want.Max, want.Mean})
		if i.Start != next || i.Ops != uint64(want.Count) || i.Failed != in.with(load.Failed).count() ||
			i.Unknown != in.with(load.Unknown).count() {
			t.Errorf("interval %+v, want %d of %d operations acknowledged from %d on", i, want.Count, len(in), next)
		}
		next = i.Start + i.Length
	}
	if left := all.doneIn(time.Duration(next+1), time.Hour); len(left) > 0 {
		t.Errorf("%d operations are in no interval", len(left))
	}
}

func (all knownOps) checkFaults(t *testing.T, r *result.Result) {
	acked := all.with(load.Done)
	slices.SortFunc(acked, func(a, b knownOp) int { return int(a.done - b.done) })
	var kinds []knownOps // the figures describe the kind that fared worst
	for _, read := range []bool{false, true} {
		if own := acked.where(func(o knownOp) bool { return o.read == read }); len(own) > 0 {
			kinds = append(kinds, own)
		}
	}
	first := func(from time.Duration) time.Duration {
		wait := acked.dueFrom(from)[0].done - from
		for _, own := range kinds {
			for _, o := range all.dueFrom(from).where(func(o knownOp) bool { return o.read == own[0].read }) {
				wait = max(wait, (own.dueFrom(from)[0].done - o.due).Truncate(time.Millisecond))
			}
		}
		return wait
	}
	before := acked.doneIn(0, outageTo)
	gapAt, back := before[len(before)-1].done, acked.doneIn(outageTo, window)[0].done
	longest := back.Truncate(time.Millisecond) + time.Millisecond - gapAt.Truncate(time.Millisecond) // in whole buckets
	for _, own := range kinds {
		before, after := own.doneIn(0, outageTo), own.doneIn(outageTo, window)
		waiting := slices.MinFunc(after, func(a, b knownOp) int { return int(a.due - b.due) }).due
		if from := max(before[len(before)-1].done, waiting); after[0].done-from > longest {
			gapAt, back, longest = from, after[0].done, after[0].done-from
		}
	}
	pause, clients := &r.Faults[0], &r.Faults[1]

	rounded(t, "longest gap of the run", r.Throughput.LongestGap, back-gapAt)
	rounded(t, "start of that gap", int64(gapAt), time.Duration(r.Throughput.GapAt))
	if pause.LongestGap != r.Throughput.LongestGap || pause.GapAt != r.Throughput.GapAt {
		t.Errorf("the longest gap does not match the pause: %+v", pause)
	}
	if all := r.Contradictions(); all != nil {
		t.Error(all)
	}
	rounded(t, "outage of the pause", pause.Outage, max(first(time.Duration(pause.At)), back-max(gapAt, time.Duration(pause.At))))
	for _, f := range r.Faults {
		rounded(t, f.Kind+": unavailable", f.Unavailable, first(time.Duration(f.At)))
		rounded(t, f.Kind+": unavailable after repair", f.UnavailableAfterHeal, first(time.Duration(f.Healed)))
		if f.Recovered < f.Unavailable || f.RecoveredAfterHeal != max(f.At+f.Recovered-f.Healed, 0) {
			t.Errorf("%s: recovered too early: %+v, %+v", f.Kind, f, f.FaultCost)
		}
	}
	// The throughput is back when the first client is, or at the latest when the slowest one is.
	if d := time.Duration(pause.At + pause.Recovered); d < back || d > outageTo+7*time.Millisecond {
		t.Errorf("recovered at %v, but the replies resumed at %v", d, back)
	}
	steady := acked.doneIn(0, outageFrom)
	if want := float64(len(steady)) / outageFrom.Seconds(); math.Abs(pause.RateBefore/want-1) > 0.02 {
		t.Errorf("rate before the pause = %.0f, want %.0f", pause.RateBefore, want)
	}
	during := acked.doneIn(outageFrom, lossFrom-100*time.Millisecond).summary(response)
	if want := (during.Mean - steady.summary(response).Mean) * during.Count; math.Abs(float64(pause.ExtraLatency)/float64(want)-1) > 0.05 {
		t.Errorf("extra latency = %v, want %v", time.Duration(pause.ExtraLatency), time.Duration(want))
	}
	// The second fault begins within an interval, whose failures must count only once.
	if pause.Failed+pause.Unknown != 0 || clients.Failed != r.Throughput.Failed || clients.Unknown != r.Throughput.Unknown {
		t.Errorf("failures are attributed to the wrong fault: %+v, %+v", pause.FaultCost, clients.FaultCost)
	}
}

// checkFormats checks that each output format shows the figures of r under the right names.
func checkFormats(t *testing.T, r *result.Result) {
	shows := func(format string, write func(io.Writer) error, want ...string) {
		t.Helper()
		var b strings.Builder
		if err := write(&b); err != nil {
			t.Fatal(err)
		}
		got := words(b.String()) + " "
		for _, w := range want {
			if !strings.Contains(got, words(w)+" ") {
				t.Errorf("%s lacks %q", format, w)
			}
		}
	}
	p, s, d := &r.Throughput, r.Store, result.Duration
	n := func(v uint64) string { return result.Count(float64(v)) }
	page := []string{
		fmt.Sprintf("%s operations/s %s acknowledged, %s failed, %s with unknown outcome", result.Count(p.OpsPerSec),
			n(p.Ops), n(p.Failed), n(p.Unknown)),
		fmt.Sprintf("acknowledgement: %s, starting at %s", d(p.LongestGap), d(p.GapAt)),
		n(p.Failed) + " x refused", n(p.Unknown) + " x reply lost",
	}
	lines := []string{fmt.Sprintf("%d %g ns/op %g ops/s", p.Ops, 1e9/p.OpsPerSec, p.OpsPerSec),
		fmt.Sprintf("%g longest-gap-ns %d failed %d unknown", float64(p.LongestGap), p.Failed, p.Unknown)}
	if reads := s.Hits + s.Misses; reads > 0 {
		rate := float64(s.Hits) / float64(reads)
		page = append(page, fmt.Sprintf("hit rate %.3g%%: %s of %s reads found no value", 100*rate, n(s.Misses), n(reads)))
		lines = append(lines, fmt.Sprintf("%g hits/read", rate))
	}
	if s.Inserts > 0 {
		page = append(page, fmt.Sprintf("%s of %s writes created their key", n(s.Inserts), n(s.Inserts+s.Updates)))
	}
	for i, f := range r.Faults {
		page = append(page,
			fmt.Sprintln(f.Kind, d(f.At), d(f.Healed), d(f.Outage), d(f.Recovered), d(f.UnavailableAfterHeal)),
			fmt.Sprintln(f.Kind, d(f.RecoveredAfterHeal), n(f.Failed), n(f.Unknown), "-", d(f.ExtraLatency),
				result.Percent(f.FailedShare())))
		lines = append(lines, fmt.Sprintf("%g fault%d-unavailable-ns", float64(f.Outage), i+1))
	}
	var logged []string
	for _, name := range result.Series {
		l, acked := r.Ranked(name), r.LatencyOf(name)
		if l.Count == 0 {
			continue
		}
		page = append(page, fmt.Sprintln(name, d(l.P50), d(l.P90), d(l.P99), d(l.P999), d(l.Max), d(l.Mean), n(uint64(l.Count))))
		for unit, v := range map[string]int64{"p50": l.P50, "p90": l.P90, "p99": l.P99, "p999": l.P999, "max": l.Max} {
			lines = append(lines, fmt.Sprintf("%g %s-%s-ns", float64(min(v, max(p.Window, r.Latency.Response.Max))), name, unit))
		}
		shows("hgrm of "+name, func(w io.Writer) error { return report.Hgrm(w, r, name) },
			fmt.Sprintf("Max = %.3f, Total count = %d]", float64(acked.Max)/1e6, acked.Count))
		logged = append(logged, "Tag="+name+",")
	}
	runs := []report.Run{{Name: "known", Result: r}}
	shows("text", func(w io.Writer) error { return r.Page().Text(w, false) }, page...)
	shows("markdown", func(w io.Writer) error { return report.Markdown(w, runs) }, page...)
	shows("html", func(w io.Writer) error { return report.HTML(w, runs) }, page...)
	shows("go", r.GoBench, lines...)
	shows("junit", func(w io.Writer) error { return report.JUnit(w, nil, runs) }, `time="2.000"`)
	shows("hlog", func(w io.Writer) error { return report.Hlog(w, r) }, logged...)
}

// markup matches HTML tags and the punctuation that differs between the formats.
var markup = regexp.MustCompile(`</?(t[dhr]|p|li|ul|div|span|br|pre)\b[^>]*>|[|,]`)

// words reduces a report to its words.
func words(text string) string {
	return strings.Join(strings.Fields(markup.ReplaceAllString(strings.ReplaceAll(text, `\`, ""), " ")), " ")
}
