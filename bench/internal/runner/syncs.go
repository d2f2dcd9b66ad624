package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/await"
)

// This file implements --sync-time. Syncs are delayed from the start of the first load until the audit, so that a long
// delay cannot make the bootstrap or the shutdown time out.

// interceptSyncs sets Config.NoSeccomp.
func (r *Session) interceptSyncs(ctx context.Context) {
	switch c := r.config; {
	case c.SyncTime == 0:
	case c.InProcess:
		c.NoSeccomp = errors.New("the nodes run in this process")
	default:
		c.NoSeccomp = r.site.InterceptSyncs(ctx)
	}
}

func (c *Config) delaysSyncs() bool { return c.SyncTime > 0 && c.NoSeccomp == nil }

// runDelayed runs one load. With --sync-time, it fails if the system's durable writes escaped the delay.
func (r *Session) runDelayed(ctx context.Context, l load.Config) (*load.Result, error) {
	if !r.config.delaysSyncs() {
		return r.runOverLinks(ctx, l)
	}
	asking := context.WithoutCancel(ctx) // ctx only ends the load, which is still reported
	before, err := r.startDelay(asking)
	if err != nil {
		return nil, err
	}
	loaded, err := r.runOverLinks(ctx, l)
	if err != nil {
		return loaded, err
	}
	if err := r.checkDelay(asking, loaded, before); r.lost() == nil {
		return loaded, err
	}
	return loaded, nil // the lost host makes the run invalid
}

func (r *Session) startDelay(ctx context.Context) (host.SyncCounts, error) {
	if r.loaded == nil { // later loads follow a checkDelay
		if err := r.checkSyncFiles(ctx); err != nil {
			return host.SyncCounts{}, err
		}
	}
	return r.site.DelaySyncs(ctx, r.config.SyncTime)
}

func (r *Session) endDelay(ctx context.Context) {
	if r.config.delaysSyncs() {
		_, _ = r.site.DelaySyncs(ctx, 0) // the audit reports a lost host or node
	}
}

// checkDelay checks a finished load. before holds the counts at its start.
func (r *Session) checkDelay(ctx context.Context, loaded *load.Result, before host.SyncCounts) (err error) {
	if r.delayed, err = r.site.DelaySyncs(ctx, r.config.SyncTime); err != nil {
		return err
	}
	if err := r.checkSyncFiles(ctx); err != nil || !r.subject.Durable() {
		return err
	}
	return checkWritesWaited(loaded, r.delayed.Calls-before.Calls, r.config.SyncTime)
}

// checkWritesWaited returns an error if the acknowledged writes cannot all have waited for one of the delayed syncs.
// That finds the ways to sync that seccomp does not see, such as io_uring.
func checkWritesWaited(loaded *load.Result, syncs int64, delay time.Duration) error {
	writes := loaded.Response
	if loaded.Reads.TotalCount() > 0 {
		writes = loaded.Writes
	}
	if writes == nil || writes.TotalCount() == 0 {
		return nil
	}
	// One sync serves at most the writes that are in flight.
	if n := writes.TotalCount(); n > syncs*int64(loaded.Config.Clients)*int64(loaded.Config.Inflight) {
		return notDelayed("it acknowledged %d writes with only %d delayed syncs", n, syncs)
	}
	if p50 := writes.ValueAtQuantile(50); p50 < int64(delay) {
		return notDelayed("its median write took only %s", result.Duration(p50))
	}
	return nil
}

// A file that is still open after this many checks was not opened for a single write.
const (
	syncFileChecks = 20
	syncFilePause  = 100 * time.Millisecond
)

// checkSyncFiles returns an error if a node keeps a file open whose writes are synchronous.
func (r *Session) checkSyncFiles(ctx context.Context) error {
	kept, err := r.site.SyncFiles(ctx)
	for i := 1; err == nil && len(kept) > 0; i++ {
		if i == syncFileChecks {
			return notDelayed("it keeps %q open with O_SYNC or O_DSYNC", kept[0])
		}
		if err := await.Sleep(ctx, syncFilePause); err != nil {
			return err
		}
		var open []string
		open, err = r.site.SyncFiles(ctx)
		kept = slices.DeleteFunc(kept, func(path string) bool { return !slices.Contains(open, path) })
	}
	return err
}

func notDelayed(format string, args ...any) error {
	return fmt.Errorf("--sync-time does not delay this system's durable writes: %s; configure it to use fsync or "+
		"fdatasync, or leave out --sync-time and put --data-dir on a slower disk", fmt.Sprintf(format, args...))
}

// reportDelay records how the syncs were delayed. out.System must be set.
func (r *Session) reportDelay(out *result.Result) {
	c := r.config
	if c.SyncTime == 0 {
		return
	}
	setting := fmt.Sprintf("sync time: %s added to the syncs of all files, by seccomp", c.SyncTime)
	if c.NoSeccomp != nil {
		setting = fmt.Sprintf("sync time: at least %s for the log and the snapshots, by the engine", c.SyncTime)
		Note(out, "--sync-time was applied by the engine and not by seccomp, because %v", c.NoSeccomp)
	} else if d := r.delayed; d.Calls > 0 {
		Note(out, "--sync-time delayed %s syncs by %s on average", result.Count(float64(d.Calls)),
			result.Duration(int64(d.Held)/d.Calls))
	} else {
		Note(out, "--sync-time had no effect, because it found no sync to delay")
	}
	out.System.Settings = append(out.System.Settings, setting)
}
