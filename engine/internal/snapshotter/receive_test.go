package snapshotter

import (
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/transient"
)

// TestPauseAfterFullDisk checks that only attempts that took space from the log make the receiver back off. Otherwise a
// quorum that needs this node would wait for seconds after the disk has space again.
func TestPauseAfterFullDisk(t *testing.T) {
	k, h, _ := newKeeper(t)
	fail := func(offset uint64) time.Duration {
		r := k.steps.r
		r.wait(transient.Of(syscall.ENOSPC), syscall.ENOSPC, offset)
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
