package host

import (
	"context"
	"slices"
	"time"
)

// This file delays the syncs of the nodes. Each host with nodes has its own SlowDisk.

// onNodeHosts runs an operation on each host with nodes.
func onNodeHosts[Q, A any](ctx context.Context, s *Site, op operation[Q, A], q Q) ([]A, error) {
	hosts := s.nodeHosts()
	if len(hosts) == 0 {
		hosts = []*remote{{self: &agent{local: s.local}}}
	}
	answers := make([]A, len(hosts))
	return answers, each(hosts, func(i int, r *remote) (err error) {
		answers[i], err = op.call(ctx, r, q)
		return err
	})
}

var opInterceptSyncs = define("intercept-syncs", func(a *agent, on bool, _ *stream) (none, error) {
	a.local.closeDisk()
	if !on {
		return none{}, nil
	}
	disk, err := OpenSlowDisk()
	a.local.disk.Store(disk)
	return none{}, err
})

func (l *Local) closeDisk() {
	if disk := l.disk.Swap(nil); disk != nil {
		disk.Close()
	}
}

// InterceptSyncs prepares DelaySyncs, before any node is started. If it fails on one host, it has no effect on any.
func (s *Site) InterceptSyncs(ctx context.Context) error {
	_, err := onNodeHosts(ctx, s, opInterceptSyncs, true)
	if err != nil {
		_, _ = onNodeHosts(ctx, s, opInterceptSyncs, false) // fails only where the first call did
	}
	return err
}

var opDelaySyncs = define("delay-syncs", func(a *agent, delay time.Duration, _ *stream) (SyncCounts, error) {
	disk := a.local.disk.Load()
	if disk == nil {
		return SyncCounts{}, errFinished
	}
	return disk.SetDelay(delay)
})

// DelaySyncs sets the time that is added to each sync of a node, and returns the counts of all nodes so far.
func (s *Site) DelaySyncs(ctx context.Context, delay time.Duration) (sum SyncCounts, err error) {
	all, err := onNodeHosts(ctx, s, opDelaySyncs, delay)
	for _, c := range all {
		sum.Calls += c.Calls
		sum.Held += c.Held
	}
	return sum, err
}

var opSyncFiles = define("sync-files", func(a *agent, _ none, _ *stream) (paths []string, _ error) {
	for _, p := range a.local.Nodes() {
		paths = append(paths, SyncFiles(p.PID())...)
	}
	return paths, nil
})

// SyncFiles returns the files that the nodes have open for writing with O_SYNC or O_DSYNC.
func (s *Site) SyncFiles(ctx context.Context) ([]string, error) {
	all, err := onNodeHosts(ctx, s, opSyncFiles, none{})
	return slices.Concat(all...), err
}
