package env

import (
	"os/exec"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/prometheus/procfs"
)

// TestUsableCores checks that only the cores this process may use are counted, and that shares are relative to those
// cores. Time stolen from other cores does not affect the benchmark.
func TestUsableCores(t *testing.T) {
	cores := map[int64]procfs.CPUStat{}
	for i := range int64(4) {
		cores[i] = procfs.CPUStat{User: 0.5, System: 0.1, Idle: 2.5, Iowait: 0.05, Steal: 0.1}
	}
	var two Usage
	two.addCores(cores, func(core int) bool { return core < 2 })
	if two.cores != 2 || two.busy != 120*clockTick || two.idle != 510*clockTick || two.stolen != 20*clockTick {
		t.Errorf("of two cores: %+v", two)
	}
	var renumbered Usage
	renumbered.addCores(cores, func(core int) bool { return core == 17 })
	if renumbered.cores != 4 || renumbered.stolen != 40*clockTick {
		t.Errorf("no usable core is listed, so all cores should count: %+v", renumbered)
	}
	two.at = time.Now()
	span := two.Since(Usage{at: two.at.Add(-time.Second), stolen: 10 * clockTick, cores: 2})
	if got := span.Share(span.Stolen); got < 0.0499 || got > 0.0501 {
		t.Errorf("share of 100 ms stolen from two cores in one second = %v, want 0.05", got)
	}
}

// TestOwnProcesses checks that a child's CPU time counts as our own, even after the child has exited. Otherwise the
// benchmark would mistake its own nodes for background load.
func TestOwnProcesses(t *testing.T) {
	testutil.Slow(t)
	if span := (Usage{busy: time.Hour, cores: 2}).Since(Usage{cores: 2}); span.Others != 0 {
		t.Errorf("this process is not in /proc, so Others should be 0: %+v", span)
	}

	before := ReadUsage()
	if !before.found || before.cores == 0 {
		t.Fatalf("this process is not found: %+v", before)
	}
	child := exec.Command("sh", "-c", "i=0; while [ $i -lt 300000 ]; do i=$((i+1)); done")
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	used := child.ProcessState.UserTime() + child.ProcessState.SystemTime()
	if own := ReadUsage().own - before.own; own < used-2*clockTick {
		t.Errorf("own CPU time grew by %s, but a child used %s", own, used)
	}
}

// TestSoftInterrupts checks that the run's own traffic and timers neither hide other programs nor count as one.
func TestSoftInterrupts(t *testing.T) {
	for name, u := range map[string]Usage{
		"charged to the processes": {busy: 10, soft: 2, own: 9, found: true},
		"timed apart":              {busy: 10, soft: 2, hard: 1, own: 7, found: true},
		"in step with the ticks":   {busy: 60, idle: 90, own: 7, found: true},
	} {
		u.at = u.at.Add(50)
		u.cores = 2
		if got := u.Since(Usage{found: true}).Others; got != 3 {
			t.Errorf("%s: got %d, want 3", name, got)
		}
	}
}
