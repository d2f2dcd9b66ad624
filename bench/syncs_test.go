package bench

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

func needSeccomp(t *testing.T) *host.SlowDisk {
	disk, err := host.OpenSlowDisk()
	if errors.Is(err, host.ErrSlowDiskRefused) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(disk.Close)
	return disk
}

// TestSyncTime checks that writes wait in both ways of delaying syncs, that a restart does not end the delay, and that
// the record names the way.
func TestSyncTime(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for kind, want := range map[string]string{Process: "by seccomp", InProc: "by the engine"} {
		t.Run(kind, func(t *testing.T) {
			c := quick(t)
			c.Cluster = kind
			c.Nodes = 1
			c.SyncTime = 10 * time.Millisecond
			c.Load.Rate, c.Load.Duration, c.Load.Ops = 0, 0, 8000
			if kind == Process {
				needSeccomp(t)
				c.Faults = []cluster.Fault{{Kind: fault.Power, At: time.Millisecond, For: time.Millisecond}}
			}
			r := mustRun(t, c)
			if settings := strings.Join(r.System.Settings, "\n"); !strings.Contains(settings, want) ||
				r.Latency.Response.P50 < int64(c.SyncTime) || len(r.Faults) != len(c.Faults) {
				t.Errorf("%+v, faults %+v, settings:\n%s", r.Latency.Response, r.Faults, settings)
			}
		})
	}
}

// TestSyncTimeRefused runs the command under a seccomp listener, so that the kernel refuses a second one. Our engine
// must then slow its own log, and another system must not be measured.
func TestSyncTimeRefused(t *testing.T) {
	t.Parallel()
	c, disk := quick(t), needSeccomp(t)
	for system, want := range map[string]string{Own: "sync time: at least 1ms", "etcd": "use Linux 5.19 or later"} {
		var out strings.Builder
		cmd := exec.Command(c.Binary, "run", "--system", system, "--data-dir", c.DataDir, "--allow-tmpfs", "--no-probe",
			"--nodes=1", "--keys=10", "--warmup=0s", "--ops=1000", "--sync-time=1ms")
		cmd.Stdout, cmd.Stderr = &out, &out
		p, err := child.StartPrepared(cmd, child.Single, disk.Attach)
		if err != nil {
			t.Fatal(err)
		}
		p.Out().Close()
		if err := p.Wait(); !strings.Contains(out.String(), want) {
			t.Errorf("%s ended with %v, and without %q:\n%s", system, err, want, &out)
		}
	}
}
