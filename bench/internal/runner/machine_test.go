package runner

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// TestAssessMachine checks that a busy machine or a non-durable disk produces a note or invalidates the run, and that a
// run on a healthy machine gets neither.
func TestAssessMachine(t *testing.T) {
	t.Parallel()
	share := func(percent int) time.Duration { return 4 * time.Second * time.Duration(percent) / 100 }
	busyHost := func(quiet bool) func(*Session) {
		return func(r *Session) {
			r.config.Hosts, r.config.QuietHosts = []string{"a", "b"}, quiet
			r.window.hosts = map[string]env.Span{"a": {}, "b": {Length: 2 * time.Second, Cores: 2, Others: share(45)}}
		}
	}
	inPod := func(throttled time.Duration) func(*Session) {
		return func(r *Session) {
			r.config.Running = true
			r.env.CPUQuota = 0.1
			r.window.span.Throttled = throttled
		}
	}
	for name, c := range map[string]struct {
		change        func(r *Session)
		invalid, note string
	}{
		"quiet":                  {func(r *Session) { r.window.span.Idle = share(40) }, "", ""},
		"others, no idle time":   {func(r *Session) { r.window.span.Others = share(45) }, "other processes used 45%", ""},
		"others, idle time left": {func(r *Session) { r.window.span.Others, r.window.span.Idle = share(25), share(50) }, "", "other processes used 25%"},
		"a little":               {func(r *Session) { r.window.span.Others = share(3) }, "", ""},
		"remote nodes do not count": {func(r *Session) {
			r.config.Running, r.window.span.Others, r.window.cost.CPU = true, share(70), float64(share(69))
		}, "", ""},
		"a throttled generator":       {inPod(time.Second), "generator throttled", "0.1 of 2 cores"},
		"hardly throttled":            {inPod(time.Millisecond), "", "0.1 of 2 cores"},
		"a busy host":                 {busyHost(true), "host b: the machine was busy: other processes used 45%", ""},
		"a busy host, tolerated":      {busyHost(false), "", ""},
		"stolen":                      {func(r *Session) { r.window.span.Stolen = share(11) }, "the hypervisor gave 11%", ""},
		"some stolen":                 {func(r *Session) { r.window.span.Stolen = share(5) }, "", "the hypervisor gave 5.0%"},
		"quota":                       {func(r *Session) { r.env.CPUQuota, r.window.span.Throttled = 1.5, 300*time.Millisecond }, "", "1.5 of 2 cores; it throttled processes for 300ms"},
		"quota of more than there is": {func(r *Session) { r.env.CPUQuota = 3 }, "", ""},
		"volatile":                    {func(r *Session) { r.env.Disk.Volatile = true }, "volatile", ""},
		"volatile, accepted":          {func(r *Session) { r.env.Disk.Volatile, r.config.AllowMemory = true, true }, "", "volatile"},
		"volatile, never synced":      {func(r *Session) { r.env.Disk.Volatile, r.system.Durable = true, false }, "", ""},
		"syncs that take no time":     {func(r *Session) { r.syncs = env.Times{P50: 500, Count: 9} }, "too fast to be real", ""},
	} {
		r := &Session{config: &Config{}, system: &result.System{Durable: true}, loaded: &load.Result{Ops: 1},
			env: env.Info{Cores: 2, Disk: env.Disk{Type: "ext4"}}}
		r.window.span = env.Span{Length: 2 * time.Second, Cores: 2}
		c.change(r)
		out := &result.Result{System: r.system, Validity: result.Validity{Verdict: result.Valid}}
		r.assessCPU(out)
		r.assessDisk(out)
		notes := out.Validity.Notes
		reasons := strings.Join(out.Validity.Reasons, "; ")
		if (out.Validity.Verdict == result.Invalid) != (c.invalid != "") || !strings.Contains(reasons, c.invalid) {
			t.Errorf("%s: %s, %q", name, out.Validity.Verdict, reasons)
		}
		if all := strings.Join(notes, "; "); (len(notes) > 0) != (c.note != "") || !strings.Contains(all, c.note) {
			t.Errorf("%s: notes %q", name, all)
		}
	}
}

// TestMemoryDiskRefused checks that a run with fsync is rejected on an in-memory file system, where its results would
// be misleading.
func TestMemoryDiskRefused(t *testing.T) {
	t.Parallel()
	memory, disk := env.Disk{Path: "/x", Type: "tmpfs"}, env.Disk{Path: "/x", Type: "ext4"}
	c := Config{Syncs: true}
	var refused *MemoryDiskError
	if err := checkDisk(&c, memory); !errors.As(err, &refused) || !strings.Contains(err.Error(), "--data-dir") {
		t.Errorf("error %v", err)
	}
	if err := checkDisk(&c, disk); err != nil {
		t.Error(err)
	}
	c.Syncs = false
	if err := checkDisk(&c, memory); err != nil {
		t.Error(err)
	}
}

// TestThrottlingExcusesNoStall checks that a p99 of seconds is the generator's fault only if it had no CPU time to spare.
func TestThrottlingExcusesNoStall(t *testing.T) {
	for used, want := range map[time.Duration]bool{3 * time.Second: false, 10 * time.Second: true} {
		var out result.Result
		out.Latency.Response.P99 = 2e9
		assessGeneratorLimit(&out, env.Span{Length: 10 * time.Second, Throttled: time.Second, Own: used}, 1, 2)
		if out.Validity.Disturbed() != want {
			t.Errorf("with %v of CPU time: %q", used, out.Validity.Reasons)
		}
	}
}

// TestOneStopOnManyCoresExcusesNothing checks that 7 ms on each of 16 cores do not count as a stop of 112 ms.
func TestOneStopOnManyCoresExcusesNothing(t *testing.T) {
	for threads, want := range map[int]bool{1: true, 16: false} {
		var out result.Result
		out.Latency.Response.P99 = 250e6
		assessGeneratorLimit(&out, env.Span{Length: 10 * time.Second, Throttled: 112 * time.Millisecond}, 16, threads)
		if out.Validity.Disturbed() != want {
			t.Errorf("with %d threads: %q", threads, out.Validity.Reasons)
		}
	}
}
