package bench

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/result"
)

// TestAssessMachine checks that a busy machine or a non-durable disk produces a note or invalidates the run, and that a
// run on a healthy machine gets neither.
func TestAssessMachine(t *testing.T) {
	t.Parallel()
	share := func(percent int) time.Duration { return 4 * time.Second * time.Duration(percent) / 100 }
	for name, c := range map[string]struct {
		change        func(r *run)
		invalid, note string
	}{
		"quiet":                       {func(r *run) { r.span.Idle = share(40) }, "", ""},
		"others, no idle time":        {func(r *run) { r.span.Others = share(45) }, "other processes used 45%", ""},
		"others, idle time left":      {func(r *run) { r.span.Others, r.span.Idle = share(25), share(50) }, "", "other processes used 25%"},
		"a little":                    {func(r *run) { r.span.Others = share(3) }, "", ""},
		"remote nodes do not count":   {func(r *run) { r.config.Cluster, r.span.Others, r.spent.cpu = Remote, share(70), uint64(share(69)) }, "", ""},
		"stolen":                      {func(r *run) { r.span.Stolen = share(11) }, "the hypervisor gave 11%", ""},
		"some stolen":                 {func(r *run) { r.span.Stolen = share(5) }, "", "the hypervisor gave 5.0%"},
		"quota":                       {func(r *run) { r.env.CPUQuota, r.span.Throttled = 1.5, 300*time.Millisecond }, "", "1.5 of 2 cores; it throttled processes for 300ms"},
		"quota of more than there is": {func(r *run) { r.env.CPUQuota = 3 }, "", ""},
		"volatile":                    {func(r *run) { r.env.Disk.Volatile = true }, "volatile", ""},
		"volatile, accepted":          {func(r *run) { r.env.Disk.Volatile, r.config.AllowMemory = true, true }, "", "volatile"},
		"volatile, never synced":      {func(r *run) { r.env.Disk.Volatile, r.config.Engine.Fsync = true, "never" }, "", ""},
		"syncs that take no time":     {func(r *run) { r.syncs = env.Times{P50: 500, Count: 9} }, "too fast to be real", ""},
	} {
		config := DefaultConfig()
		r := &run{config: &config, cluster: &cluster.Cluster{}, env: env.Info{Cores: 2, Disk: env.Disk{Type: "ext4"}}}
		r.span = env.Span{Length: 2 * time.Second, Cores: 2}
		c.change(r)
		var notes []string
		note := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
		out := &result.Result{Validity: result.Validity{Verdict: result.Valid}}
		r.assessCPU(out, note)
		r.assessDisk(out, note)
		reasons := strings.Join(out.Validity.Reasons, "; ")
		if (out.Validity.Verdict == result.Invalid) != (c.invalid != "") || !strings.Contains(reasons, c.invalid) {
			t.Errorf("%s: %s, %q", name, out.Validity.Verdict, reasons)
		}
		if all := strings.Join(notes, "; "); (len(notes) > 0) != (c.note != "") || !strings.Contains(all, c.note) {
			t.Errorf("%s: notes %q", name, all)
		}
	}
}
