package machine

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"
)

// Times summarizes a sample of durations, in nanoseconds.
type Times struct {
	P50   int64 `json:"p50"`
	P99   int64 `json:"p99"`
	P999  int64 `json:"p999"`
	Max   int64 `json:"max"`
	Count int   `json:"count"`
}

// TimesOf summarizes a sample, which it sorts.
func TimesOf(sample []int64) Times {
	if len(sample) == 0 {
		return Times{}
	}
	slices.Sort(sample)
	at := func(q float64) int64 { return sample[min(len(sample)-1, int(q*float64(len(sample))))] }
	return Times{P50: at(0.50), P99: at(0.99), P999: at(0.999), Max: sample[len(sample)-1], Count: len(sample)}
}

// fsyncBytes is how much the probe writes before each fdatasync. It is the size of a small group commit.
const fsyncBytes = 4 << 10

// probeFileBytes is the size of the probe's preallocated file. Writes wrap around at its end.
const probeFileBytes = 4 << 20

// Fsync measures the minimum cost of a group commit in dir. For the given length of time, it repeatedly writes 4 KiB to
// a zero-filled temporary file and calls fdatasync. It removes the file afterwards.
func Fsync(ctx context.Context, dir string, length time.Duration) (Times, error) {
	both, _, err := syncs(ctx, dir, length)
	return both, err
}

// SyncCalls is like Fsync but times only the fdatasync calls, not the writes. The result reveals a disk on which
// fdatasync does nothing.
func SyncCalls(ctx context.Context, dir string, length time.Duration) (Times, error) {
	_, calls, err := syncs(ctx, dir, length)
	return calls, err
}

func syncs(ctx context.Context, dir string, length time.Duration) (both, calls Times, err error) {
	f, err := os.CreateTemp(dir, "probe-fsync-*")
	if err != nil {
		return both, calls, fmt.Errorf("env: fsync probe: %w", err)
	}
	defer os.Remove(f.Name())
	defer f.Close()
	// Write zeros instead of only allocating, because the first write to an unwritten extent also updates the file
	// system's journal.
	if _, err := f.Write(make([]byte, probeFileBytes)); err != nil {
		return both, calls, fmt.Errorf("env: fsync probe: %w", err)
	}
	if err := f.Sync(); err != nil {
		return both, calls, fmt.Errorf("env: fsync probe: %w", err)
	}
	block := make([]byte, fsyncBytes)
	var whole, sync []int64
	begin := time.Now()
	for i := 0; time.Since(begin) < length && ctx.Err() == nil; i++ {
		block[0] = byte(i)
		at := int64(i*fsyncBytes) % probeFileBytes
		start := time.Now()
		if _, err := f.WriteAt(block, at); err != nil {
			return both, calls, fmt.Errorf("env: fsync probe: %w", err)
		}
		written := time.Now()
		if err := datasync(f); err != nil {
			return both, calls, fmt.Errorf("env: fsync probe: fdatasync: %w", err)
		}
		whole, sync = append(whole, int64(time.Since(start))), append(sync, int64(time.Since(written)))
	}
	return TimesOf(whole), TimesOf(sync), context.Cause(ctx)
}
