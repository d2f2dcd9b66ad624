//go:build !portable

package runner

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/machine"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T) (pid int, stop func() ([]machinePause, error)) {
	if machine.ReadLine(schedstat) == "" {
		t.Skip("the kernel lacks " + schedstat)
	}
	stop, err := watchPauses(time.Millisecond, true)
	must(t, err)
	return child.Family(os.Getpid())[1], stop
}

// TestStoppedWitness checks that the time in which the witness is stopped is reported as a pause.
func TestStoppedWitness(t *testing.T) {
	pid, stop := start(t)
	const length = 20 * time.Millisecond
	begun := time.Now()
	for range 8 { // the witness is blind for a moment between two sleeps
		awaitState(pid, "S")
		must(t, syscall.Kill(pid, syscall.SIGSTOP))
		awaitState(pid, "T")
		time.Sleep(length)
		must(t, syscall.Kill(pid, syscall.SIGCONT))
	}
	pauses, err := stop()
	must(t, err)
	if !slices.ContainsFunc(pausesWithin(pauses, begun, time.Since(begun)), func(d time.Duration) bool { return d > length/2 }) {
		t.Errorf("stopped for %v at a time, and it saw %v", length, pauses)
	}
}

func awaitState(pid int, state string) {
	for !strings.Contains(machine.ReadLine(fmt.Sprintf("/proc/%d/stat", pid)), ") "+state) {
		time.Sleep(100 * time.Microsecond)
	}
}

// TestLoadIsNoPause makes the witness wait for a core. If that counted as a pause, the two would add up to more than the
// time that has passed.
func TestLoadIsNoPause(t *testing.T) {
	begun := time.Now()
	throttled := throttling()
	pid, stop := start(t)
	var usable, one unix.CPUSet
	must(t, unix.SchedGetaffinity(0, &usable))
	for core := 0; one.Count() == 0; core++ {
		if usable.IsSet(core) {
			one.Set(core)
		}
	}
	busy, err := child.Start(exec.Command("sh", "-c", "while :; do :; done"), child.Single)
	must(t, err)
	must(t, unix.SchedSetaffinity(busy.PID(), &one))
	must(t, unix.SchedSetaffinity(pid, &one))
	must(t, unix.SchedSetAttr(pid, &unix.SchedAttr{Policy: unix.SCHED_BATCH, Nice: 19}, 0))
	var ran, waited time.Duration
	for waited < 300*time.Millisecond {
		time.Sleep(10 * time.Millisecond)
		_, err := fmt.Sscan(machine.ReadLine(fmt.Sprintf("/proc/%d/schedstat", pid)), &ran, &waited)
		must(t, err)
	}
	must(t, busy.Signal(syscall.SIGKILL))
	<-busy.Exited()
	pauses, err := stop()
	must(t, err)
	var paused time.Duration
	for _, p := range pauses {
		paused += p.Length
	}
	if elapsed := time.Since(begun); waited+paused > elapsed+throttled() {
		t.Errorf("in %v, it waited %v for a core and saw pauses of %v", elapsed, waited, paused)
	}
}

// TestKilledWitness checks that a witness that died does not vouch for a machine without pauses.
func TestKilledWitness(t *testing.T) {
	pid, stop := start(t)
	must(t, syscall.Kill(pid, syscall.SIGKILL))
	if _, err := stop(); err == nil {
		t.Error("no error")
	}
}

// TestWithin checks that the pauses of the warm-up and the drain do not count.
func TestWithin(t *testing.T) {
	at := time.Now()
	got := pausesWithin([]machinePause{{at, 9}, {at.Add(2), 9}, {at.Add(50), 9}, {at.Add(104), 9}, {at.Add(200), 9}}, at, 100)
	if !slices.Equal(got, []time.Duration{2, 9, 5}) {
		t.Error(got)
	}
}

// TestContainerLimit checks that a wait counts as a pause only as far as the cgroup was throttled.
func TestContainerLimit(t *testing.T) {
	const ms = time.Millisecond
	for throttled, want := range map[time.Duration]time.Duration{0: 0, 10 * ms: 10 * ms, 80 * ms: 40 * ms} {
		if got := (report{Late: int64(40 * ms), Waited: int64(40 * ms)}).pause(throttled, true); got != want {
			t.Errorf("throttled for %v: got %v, want %v", throttled, got, want)
		}
	}
}

// TestOwnLimitIsNoPause checks that a limit that spares the nodes is no pause, whether or not it counts as a wait.
func TestOwnLimitIsNoPause(t *testing.T) {
	const stop = 40 * time.Millisecond
	for _, waited := range []time.Duration{0, stop} {
		if got := (report{Late: int64(stop), Waited: int64(waited)}).pause(stop, false); got != 0 {
			t.Errorf("after a wait of %v: a pause of %v", waited, got)
		}
	}
}
