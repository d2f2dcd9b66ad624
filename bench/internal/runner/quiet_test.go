package runner

import (
	"os"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/env"
)

// TestQuietSyncs checks that a run waits for a busy disk, but neither for a quiet one nor forever.
func TestQuietSyncs(t *testing.T) {
	for _, c := range []struct {
		slow, want int
		limit      time.Duration
	}{{0, 1, time.Hour}, {3, 4, time.Hour}, {3, 1, 0}} {
		calls := 0
		_, err := quietSyncs(c.limit, func() (t env.Times, _ error) {
			if calls++; calls <= c.slow {
				t.Max = int64(time.Second)
			}
			return t, nil
		})
		if err != nil || calls != c.want {
			t.Errorf("%+v: %d probes, error %v", c, calls, err)
		}
	}
}

// TestRemovalDelaysNextRun checks that only the recent removal of a large run's data makes the next run wait.
func TestRemovalDelaysNextRun(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	if noteRemoval(t.TempDir(), largeRun-1); untilQuiet() != 0 {
		t.Error("a small run delays the next one")
	}
	noteRemoval(t.TempDir(), largeRun)
	for _, age := range []time.Duration{0, time.Hour, -time.Hour} { // the last one is a clock that was set back
		at := time.Now().Add(-age)
		if err := os.Chtimes(removalStamp(), at, at); err != nil {
			t.Fatal(err)
		}
		wait := untilQuiet()
		if age != 0 && wait != 0 || age == 0 && (wait > quietLimit || wait < quietLimit-time.Since(at)-time.Second) {
			t.Errorf("%s after the removal, the wait is %s", age, wait)
		}
	}
}
