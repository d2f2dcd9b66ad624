package env

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/machine"
)

// TestCollect checks that the fingerprint is filled in. With empty fields, results from different machines would look
// alike.
func TestCollect(t *testing.T) {
	i := Collect(".")
	if i.Kernel == "" || i.Cores < 1 || i.Go == "" || i.GOMAXPROCS < 1 {
		t.Errorf("incomplete: %+v", i)
	}
	if (i.CPU != "") != machine.Linux || (i.MemoryBytes >= 1<<20) != machine.Linux {
		t.Errorf("the CPU model and the memory must be known on Linux, and only there: %+v", i)
	}
	if i.Disk.Type == "" || i.Disk.Mount == "" || i.Disk.Free <= 0 {
		t.Errorf("incomplete disk: %+v", i.Disk)
	}
}

// TestDiskOf checks that the right row of the mount table is used. The wrong row could make a tmpfs look like a real
// disk with durable fsyncs.
func TestDiskOf(t *testing.T) {
	if d, err := DiskOf("/dev/shm"); err == nil && d.Mount == "/dev/shm" && !d.Memory() {
		t.Errorf("/dev/shm is %+v", d)
	}
	if d, err := DiskOf("/proc/self"); err != nil || d.Type != "proc" || d.Memory() {
		t.Errorf("/proc/self is %+v, %v", d, err)
	}
	missing := filepath.Join(t.TempDir(), "not", "there", "yet")
	d, err := DiskOf(missing)
	if err != nil || d.Type == "" || d.Path != missing {
		t.Errorf("a directory that does not exist yet: %+v, %v", d, err)
	}
}

// TestBytes checks that the reported disk usage of a directory is plausible for the file in it.
func TestBytes(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), make([]byte, 64<<10), 0o644); err != nil {
		t.Fatal(err)
	}
	if n, err := Bytes(dir); err != nil || n < 64<<10 || n > 1<<20 {
		t.Errorf("%d bytes, %v", n, err)
	}
}

// TestProbes checks that each hardware probe finishes, measures something, and leaves no file behind.
func TestProbes(t *testing.T) {
	const brief = 20 * time.Millisecond
	ctx := context.Background()
	dir := t.TempDir()
	times, err := Fsync(ctx, dir, brief)
	if err != nil || times.Count == 0 || times.P50 <= 0 {
		t.Errorf("fsync: %+v, %v", times, err)
	}
	if calls, err := SyncCalls(ctx, dir, brief); err != nil || calls.Count == 0 || calls.P50 <= 0 {
		t.Errorf("fdatasync alone: %+v, %v", calls, err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
	if times, err = LoopbackRTT(ctx, brief); err != nil || times.Count == 0 || times.P50 <= 0 {
		t.Errorf("rtt: %+v, %v", times, err)
	}
	if rate, err := LoopbackBandwidth(ctx, brief); err != nil || rate <= 0 {
		t.Errorf("bandwidth: %v, %v", rate, err)
	}
	if CRC32C(time.Millisecond) <= 0 || Copy(time.Millisecond) <= 0 {
		t.Error("memory probes measured nothing")
	}
}

// TestProbeCancelled checks that a cancelled probe returns promptly. Probes run before every benchmark, so they must be
// interruptible.
func TestProbeCancelled(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	start := time.Now()
	if _, err := LoopbackRTT(ctx, time.Minute); err == nil {
		t.Error("no error from a cancelled probe")
	}
	if _, err := Fsync(ctx, t.TempDir(), time.Minute); err == nil {
		t.Error("no error from a cancelled probe")
	}
	if took := time.Since(start); took > 50*time.Second { // without cancellation, the two probes would take two minutes
		t.Errorf("took %s", took)
	}
}
