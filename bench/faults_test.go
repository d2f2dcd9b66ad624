package bench

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// closeTimes maps the start of each interval to the time at which it was actually closed. An interval holds everything
// acknowledged since the previous one closed, so on a slow machine it can extend past its nominal end.
type closeTimes map[int64]time.Time

// after returns the close times in nanoseconds since the end of warm-up. It estimates the end of warm-up from the
// interval that was closed with the least delay.
func (c closeTimes) after(all []result.Interval) []int64 {
	first := time.Now()
	for _, i := range all {
		if begin := c[i.Start].Add(-time.Duration(i.Start + i.Length)); begin.Before(first) {
			first = begin
		}
	}
	out := make([]int64, len(all))
	for k, i := range all {
		out[k] = int64(c[i.Start].Sub(first))
	}
	return out
}

// runWithFaults runs real processes with the given faults and checks that each fault was injected, repaired and
// reported.
func runWithFaults(t *testing.T, duration time.Duration, specs ...string) (*result.Result, *launch.Cluster, closeTimes) {
	t.Helper()
	c := quick(t)
	c.Load.Rate, c.Load.Inflight, c.Load.Duration = 300, 4096, duration
	for _, spec := range specs {
		f, err := cluster.ParseFault(spec)
		if err != nil {
			t.Fatal(err)
		}
		c.Faults = append(c.Faults, f)
	}
	var started *launch.Cluster
	c.hooks.Cluster = func(c *launch.Cluster) { started = c }
	closed := closeTimes{}
	c.Progress = func(i load.Interval) { closed[i.Start] = time.Now() }
	r := mustRun(t, c)
	if len(r.Faults) != len(specs) {
		t.Fatalf("%d faults of %d: %+v", len(r.Faults), len(specs), r.Faults)
	}
	for i, f := range r.Faults {
		t.Logf("%s: %+v", c.Faults[i], f)
		if f.Kind != string(c.Faults[i].Kind) || f.Params != c.Faults[i].Params.String() {
			t.Errorf("%s was reported as %+v", c.Faults[i], f)
		}
		if f.Healed < f.At+int64(c.Faults[i].For/2) || f.CaughtUp <= 0 || f.LeaderAfter == 0 {
			t.Errorf("%s was not repaired: %+v", c.Faults[i], f)
		}
		if !cameBack(r, &f) {
			t.Errorf("%s: the service never came back: %+v", c.Faults[i], f)
		}
	}
	return r, started, closed
}

// cameBack reports whether the cluster served operations again after fault f was repaired. The fault's own report only
// looks as far as the next fault or the end of the load. A stalled test machine can delay the recovery past that point,
// so cameBack also checks the rest of the run. It sets no time limit, because the simulator tests recovery times.
func cameBack(r *result.Result, f *result.Fault) bool {
	if f.UnavailableAfterHeal >= 0 || r.Throughput.Failed+r.Throughput.Unknown+r.Throughput.Unsent == 0 ||
		f.Healed >= r.Throughput.Window {
		return true
	}
	return slices.ContainsFunc(r.Intervals, func(i result.Interval) bool { return i.Ops > 0 && i.Start >= f.Healed })
}

// outage returns how long the fault prevented acknowledgements. It also considers the longest gap, because operations
// due just as the fault was injected may still have succeeded.
func outage(f *result.Fault) time.Duration { return time.Duration(max(f.Unavailable, f.LongestGap)) }

// wantFailover checks that a fault on the leader had an effect: either the leader changed, or the service was
// unavailable for at least half of the fault's duration. Half is enough because a fault takes a moment to take effect.
func wantFailover(t *testing.T, f *result.Fault) {
	t.Helper()
	if f.LeaderBefore == 0 || f.LeaderBefore == f.LeaderAfter && outage(f) < time.Duration(f.Healed-f.At)/2 {
		t.Errorf("%s %s had no effect: %+v", f.Kind, f.Target, f)
	}
}

func wantNote(t *testing.T, f *result.Fault, want string) {
	t.Helper()
	if notes := strings.Join(f.Notes, "; "); !strings.Contains(notes, want) {
		t.Errorf("%s: no %q in %q", f.Kind, want, notes)
	}
}

// wantSlower checks that the median latency never fell below least while the fault was active. This lower bound holds
// on any machine. It ignores intervals near the start of the fault, which may contain earlier operations, and intervals
// that closed so late that they may contain operations from after the repair.
func wantSlower(t *testing.T, r *result.Result, closed closeTimes, f *result.Fault, least time.Duration) {
	t.Helper()
	looked, from, late := 0, int64(0), int64(0)
	for k, to := range closed.after(r.Intervals) {
		i, begin := r.Intervals[k], from
		from, late = to, max(late, to-i.Start-i.Length)
		if i.Ops == 0 || begin < f.At+int64(500*time.Millisecond) || to > f.Healed-int64(200*time.Millisecond) {
			continue
		}
		looked++
		if i.P50 < int64(least)*99/100 { // allow for histogram rounding
			t.Errorf("%s: at %s half of the operations took less than %s, at least %s was due", f.Kind,
				time.Duration(i.Start), time.Duration(i.P50), least)
		}
	}
	t.Logf("%s: %d intervals of %d looked at, closed up to %s late", f.Kind, looked, len(r.Intervals),
		time.Duration(late))
	if looked == 0 {
		t.Errorf("%s: nothing was acknowledged meanwhile", f.Kind)
	}
}

// TestRunNetworkFaults checks that each network fault affects the right links and is repaired. A fault without effect
// would make the cluster look more resilient than it is.
func TestRunNetworkFaults(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	r, c, closed := runWithFaults(t, 20*time.Second,
		"partition:leader@300ms+1s", "asym:leader:dir=out,how=swallow@2800ms+1s",
		"asym:leader:dir=in,how=refuse,clients=yes@5300ms+1s",
		"clients:leader@7800ms+700ms", "slow-link:all:latency=20ms,jitter=1ms,bandwidth=1MiB@10s+3s",
		"slow-link:all:reset=50ms@15s+1s")
	for i := range 3 {
		wantFailover(t, &r.Faults[i])
	}
	if f := &r.Faults[3]; outage(f) < 150*time.Millisecond {
		t.Errorf("clients that are cut off from the leader wait 200 ms before they use a follower: %+v", f)
	}
	wantSlower(t, r, closed, &r.Faults[4], 40*time.Millisecond) // a vote needs a round trip of 2 x 20 ms
	wantNote(t, &r.Faults[5], "connections reset")
	for i, addr := range c.ClientAddrs() {
		if addr == c.Addrs()[i] {
			t.Errorf("clients reach node %d directly", i+1)
		}
	}
}

// TestRunDiskFaults checks that a slow disk raises latency, and that a leader with a hung, failing or full disk stops
// serving.
func TestRunDiskFaults(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	r, _, closed := runWithFaults(t, 20*time.Second,
		"slow-fsync:all:latency=30ms@300ms+3s", "stall-fsync:leader@4500ms+2500ms", "fail-fsync:leader@8500ms+1s",
		"disk-full:leader@11s+4s")
	wantSlower(t, r, closed, &r.Faults[0], 30*time.Millisecond)
	wantNote(t, &r.Faults[0], "slowed fsyncs")
	for i := 1; i < 4; i++ {
		wantFailover(t, &r.Faults[i])
	}
	wantNote(t, &r.Faults[1], "hung")
	wantNote(t, &r.Faults[2], "ended: exit status 1")
	wantNote(t, &r.Faults[2], "input/output error")
	wantNote(t, &r.Faults[3], "rejected for lack of space")
}

// TestRunRestarts checks that the power, restart and rolling faults really restart nodes without losing data, and that
// the overload fault really raises the rate.
func TestRunRestarts(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	r, c, _ := runWithFaults(t, 16*time.Second, "power@300ms+500ms", "restart:leader@3300ms", "overload:x=3@5500ms+1s",
		"rolling@9500ms+3s")
	// Expect 300 operations per second for 16 s plus 200 ms of warm-up, and 600 extra from the burst.
	if n := r.Safety.Acked - r.Store.Filled + r.Throughput.Failed + r.Throughput.Unknown + r.Throughput.Unsent; n < 5400 || n > 5500 {
		t.Errorf("%d operations, want about 5460", n)
	}
	if f := &r.Faults[0]; outage(f) < 400*time.Millisecond || len(f.Nodes) != 3 {
		t.Errorf("the power was off: %+v", f)
	}
	wantFailover(t, &r.Faults[1])
	sum := 0
	for _, m := range c.Members() {
		_, starts := m.Running()
		if starts < 4 { // initial start, power loss, rolling restart, and disk audit
			t.Errorf("node %d was started %d times", m.Node(), starts)
		}
		sum += starts
	}
	if sum != 13 {
		t.Errorf("%d starts, want 4 of each node and one more of a leader", sum)
	}
	for i, addr := range c.ClientAddrs() {
		if addr != c.Addrs()[i] {
			t.Errorf("without faults of the network clients reach node %d through a proxy", i+1)
		}
	}
}

// TestPatienceLimitsTheClient checks that this engine's client gives up after Load.Patience, as other systems' clients
// do. With its default timeout it would outwait the pause, and no write would fail.
func TestPatienceLimitsTheClient(t *testing.T) {
	testutil.Long(t)
	c := quick(t)
	f, err := cluster.ParseFault("pause:leader@100ms+2s")
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes, c.Faults = 1, []cluster.Fault{f}
	c.Load.Rate, c.Load.Patience, c.Load.Duration = 100, 300*time.Millisecond, 3*time.Second
	if r := mustRun(t, c); r.Throughput.Failed+r.Throughput.Unknown == 0 {
		t.Errorf("no write timed out: %+v", r.Throughput)
	}
}
