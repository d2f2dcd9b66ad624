//go:build !portable

package host

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/child"
)

// slowDisk skips the test only if the kernel refuses the filter, as under qemu.
func slowDisk(t testing.TB) *SlowDisk {
	d, err := OpenSlowDisk()
	if errors.Is(err, ErrSlowDiskRefused) {
		t.Skip(err)
	}
	t.Cleanup(must(d, err).Close)
	return d
}

// attached runs fn on a thread whose syncs d delays.
func attached(d *SlowDisk, fn func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		must(0, d.Attach())
		fn()
	}()
	<-done
}

// TestDelayedCalls checks that no way to make data durable escapes, that other calls are left alone, and that a delayed
// call is really made.
func TestDelayedCalls(t *testing.T) {
	const delay = 10 * time.Millisecond
	d := slowDisk(t)
	f := must(os.Create(filepath.Join(t.TempDir(), "log")))
	defer f.Close()
	fd := int(f.Fd())
	page := must(unix.Mmap(fd, 0, 1, unix.PROT_READ, unix.MAP_SHARED))
	defer unix.Munmap(page)
	write := func(flags int) error {
		_, err := unix.Pwritev2(fd, [][]byte{{1}}, 0, flags)
		return err
	}
	reopen := func(flags int) error { return must(os.OpenFile(f.Name(), os.O_WRONLY|flags, 0)).Close() }
	for name, c := range map[string]struct {
		delayed int64
		call    func() error
		err     error
	}{
		"fsync":       {1, f.Sync, nil},
		"fdatasync":   {1, func() error { return unix.Fdatasync(fd) }, nil},
		"syncfs":      {1, func() error { return unix.Syncfs(-1) }, unix.EBADF},
		"MS_SYNC":     {1, func() error { return unix.Msync(page, unix.MS_SYNC) }, nil},
		"RWF_SYNC":    {1, func() error { return write(unix.RWF_SYNC) }, nil},
		"RWF_DSYNC":   {1, func() error { return write(unix.RWF_DSYNC) }, nil},
		"O_SYNC":      {1, func() error { return reopen(unix.O_SYNC) }, nil},
		"O_DSYNC":     {1, func() error { return reopen(unix.O_DSYNC) }, nil},
		"grandchild":  {1, exec.Command("sh", "-c", `sync "$0" && :`, f.Name()).Run, nil},
		"MS_ASYNC":    {0, func() error { return unix.Msync(page, unix.MS_ASYNC) }, nil},
		"plain write": {0, func() error { return write(0) }, nil},
		"plain open":  {0, func() error { return reopen(0) }, nil},
	} {
		before := must(d.SetDelay(delay))
		attached(d, func() {
			begun := time.Now()
			if err := c.call(); err != c.err || time.Since(begun) < time.Duration(c.delayed)*delay {
				t.Errorf("%s returned %v after %s", name, err, time.Since(begun))
			}
		})
		must(0, f.Sync()) // the other threads must not be affected
		if got := must(d.SetDelay(delay)).Calls - before.Calls; got != c.delayed {
			t.Errorf("%s: %d calls were delayed, want %d", name, got, c.delayed)
		}
	}
}

// TestKillDuringDelay checks that a suspended sync holds up neither a kill nor the next process.
func TestKillDuringDelay(t *testing.T) {
	d := slowDisk(t)
	start := func() *child.Process {
		return must(child.StartPrepared(exec.Command("sync", t.TempDir()), child.Single, d.Attach))
	}
	must(d.SetDelay(time.Hour))
	p := start()
	defer p.Out().Close()
	inSync := fmt.Appendf(nil, "%d ", unix.SYS_FSYNC)
	for !bytes.HasPrefix(must(os.ReadFile(fmt.Sprintf("/proc/%d/syscall", p.PID()))), inSync) {
		time.Sleep(time.Millisecond)
	}
	must(d.SetDelay(0))
	next := start()
	defer next.Out().Close()
	must(0, next.Wait())
	must(0, p.Signal(unix.SIGKILL))
	if <-p.Exited(); !p.Exit().Killed {
		t.Errorf("the process ended with %s", p.Exit().Text)
	}
}

// TestSyncFiles checks that exactly the files whose writes escape the delay are found.
func TestSyncFiles(t *testing.T) {
	dir := must(filepath.EvalSymlinks(t.TempDir()))
	for name, flags := range map[string]int{
		"dsync": os.O_WRONLY | unix.O_DSYNC, "sync": os.O_RDWR | os.O_SYNC, "read": os.O_SYNC, "plain": os.O_RDWR,
	} {
		defer must(os.OpenFile(filepath.Join(dir, name), os.O_CREATE|flags, 0o600)).Close()
	}
	got := slices.Sorted(slices.Values(SyncFiles(os.Getpid())))
	if want := []string{dir + "/dsync", dir + "/sync"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// BenchmarkDelay measures by how much a delay is too long, as the caller sees it. The sync itself fails at once.
func BenchmarkDelay(b *testing.B) {
	d := slowDisk(b)
	for _, delay := range []time.Duration{100 * time.Microsecond, time.Millisecond, 5 * time.Millisecond} {
		b.Run(delay.String(), func(b *testing.B) {
			must(d.SetDelay(delay))
			late := make([]time.Duration, b.N)
			attached(d, func() {
				for i := range late {
					begun := time.Now()
					_ = unix.Fsync(-1)
					late[i] = time.Since(begun) - delay
				}
			})
			slices.Sort(late)
			b.ReportMetric(float64(late[b.N/2]), "late-p50-ns")
			b.ReportMetric(float64(late[b.N*99/100]), "late-p99-ns")
		})
	}
}
