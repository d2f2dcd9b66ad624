package runner

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/internal/await"
)

// This file keeps the previous run's clean-up out of a measurement. Removing files makes the disk discard their blocks,
// and fsync waits behind that. Part of the work comes late, where no probe can see it coming: a journaling file system
// discards at its next commit, and two seconds later a virtual machine starts to return freed memory to its host.

const (
	// briefSyncs is how long to time fdatasync before a run. It is just long enough to detect a no-op fsync.
	briefSyncs = 10 * time.Millisecond
	slowSync   = 50 * time.Millisecond // an fdatasync that takes longer shows that the disk is still busy

	largeRun   = 256 << 20       // bytes of data whose removal disturbs the next run
	quietLimit = 3 * time.Second // how long a run waits after such a removal, and the limit of each wait in this file
)

// quietSyncs calls probe until it has seen no slow fdatasync, or limit has passed. It returns the last result.
func quietSyncs(limit time.Duration, probe func() (env.Times, error)) (env.Times, error) {
	for begun := time.Now(); ; {
		if t, err := probe(); err != nil || t.Max < int64(slowSync) || time.Since(begun) >= limit {
			return t, err
		}
	}
}

// removalStamp returns the path of an empty file whose modification time is when a large run's data was last removed.
// The next run may be another process, and may have another data directory on the same disk.
func removalStamp() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "paxbench", "last-removal")
}

// noteRemoval records that size bytes were removed from dir. Errors are ignored: they only cost the next run its wait.
func noteRemoval(dir string, size int64) {
	stamp := removalStamp()
	if size < largeRun || stamp == "" {
		return
	}
	d, err := os.Open(dir)
	if err != nil { // the default data directory is removed too
		d, err = os.Open(filepath.Dir(dir))
	}
	if err == nil {
		_, _ = d.Sync(), d.Close() // commits the journal, which starts the discards now
	}
	_ = os.MkdirAll(filepath.Dir(stamp), 0o755)
	_ = os.WriteFile(stamp, nil, 0o644)
}

// untilQuiet returns how much longer to wait after the removal of a large run's data.
func untilQuiet() time.Duration {
	info, err := os.Stat(removalStamp())
	if err != nil || info.ModTime().After(time.Now()) {
		return 0
	}
	return max(quietLimit-time.Since(info.ModTime()), 0)
}

// awaitQuiet delays the load, so that its measurement starts when the previous run's clean-up is over.
func (r *Session) awaitQuiet(ctx context.Context) error {
	wait := untilQuiet() - r.config.Load.Warmup
	if wait <= 0 || !r.config.nodesHere() {
		return nil
	}
	r.config.Debug("waiting %s for the disk to discard the previous run's data", wait.Round(time.Millisecond))
	return await.Sleep(ctx, wait)
}
