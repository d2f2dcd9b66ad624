package snapshotter

import (
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/fileutil"
)

// TestPauseAfterFullDisk checks that the receiver backs off only if a partly received snapshot filled the disk. After
// other failures it must retry soon, or a quorum that needs this node would wait for seconds after space is freed.
func TestPauseAfterFullDisk(t *testing.T) {
	k, h, _ := newKeeper(t)
	fail := func(offset uint64) time.Duration {
		r := k.steps.r
		r.wait(fileutil.ShortageOf(syscall.ENOSPC), syscall.ENOSPC, offset, 4<<20)
		return time.Duration(r.next - h.now)
	}
	for _, want := range []time.Duration{Retry, 2 * Retry, 4 * Retry} {
		if got := fail(0); got >= Retry {
			t.Errorf("pause after the first chunk failed: %v, want less than %v", got, Retry)
		}
		if got := fail(1 << 20); got != want {
			t.Errorf("pause after a later chunk failed: %v, want %v", got, want)
		}
	}
}

// TestBackoffEndsWithSpace checks that the receiver resumes as soon as the snapshot fits, because a quorum may be
// waiting for this node. It must not resume earlier, or it would keep taking the space that the log needs.
func TestBackoffEndsWithSpace(t *testing.T) {
	const offset, total = 30, 100
	for _, c := range []struct {
		name          string
		err           syscall.Errno
		before, after int64 // free bytes at the failure, and one retransmission later
		paused        bool
	}{
		{"still full", syscall.ENOSPC, 30, 30, true},
		{"too little freed", syscall.ENOSPC, 30, 99, true},
		{"enough freed", syscall.ENOSPC, 30, 100, false},
		{"free space unknown", syscall.ENOSPC, UnknownSpace, UnknownSpace, true},
		{"quota on a large disk", syscall.EDQUOT, 1000, 1000, true},
		{"files removed under the quota", syscall.EDQUOT, 1000, 1070, false},
		{"no file descriptor", syscall.EMFILE, 0, 0, false},
	} {
		k, h, steps := newKeeper(t)
		free := c.before
		k.c.Free = func() int64 { return free }
		for range 5 {
			steps.r.wait(fileutil.ShortageOf(c.err), c.err, offset, total)
		}
		free, h.now = c.after, h.now+int64(Retry)
		if got := steps.r.paused(); got != c.paused {
			t.Errorf("%s: paused = %v, want %v", c.name, got, c.paused)
		}
	}
}
