package engine

import (
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/internal/aligned"
)

// NodeStatus is the node-wide part of a Status.
type NodeStatus struct {
	Version     string `json:"version,omitempty"` // the value of Config.Version
	Groups      int    `json:"groups,omitempty"`
	UptimeNanos int64  `json:"uptime_ns,omitempty"`

	LogDiskBytes  int64 `json:"log_disk_bytes,omitempty"` // size of the log files, including spare segments
	SnapshotBytes int64 `json:"snapshot_bytes,omitempty"` // size of the group's last snapshot written or restored
	DiskFree      int64 `json:"disk_free,omitempty"`      // bytes available on the data directory's file system
	DiskSize      int64 `json:"disk_size,omitempty"`

	// WriteNanos is how long the current log write, including its fsync, has been running, or 0 if there is none. It is
	// the only sign of a hung disk, because the node fails only when the disk reports an error.
	WriteNanos int64 `json:"write_ns,omitempty"`
	// LastWriteNanos is how long the last log write took. It is 0 if that was over a minute ago, or if the fsync policy does
	// not wait for the disk.
	LastWriteNanos int64 `json:"last_write_ns,omitempty"`

	// HandoverReason says why the node last gave up leadership because it was degraded, and HandoverAgeNanos how long ago
	// that was. The reason is empty if it has not done so since it started. See Config.KeepSlowLeader.
	HandoverReason   string `json:"handover_reason,omitempty"`
	HandoverAgeNanos int64  `json:"handover_age_ns,omitempty"`

	// CPULimitCores is the CPU limit of the node's cgroup, or 0. CPUThrottled is the share of the limit's periods in which
	// the kernel has stopped the node, during 5 recent seconds. BatchIntervalNanos is the current interval; see
	// Config.BatchInterval.
	CPULimitCores      float64 `json:"cpu_limit_cores,omitempty"`
	CPUThrottled       float64 `json:"cpu_throttled,omitempty"`
	BatchIntervalNanos int64   `json:"batch_interval_ns,omitempty"`

	// TimeAheadNanos is how far the replicated time is ahead of the node's clock, if that is a minute or more. See
	// Group.ResetTime.
	TimeAheadNanos int64 `json:"time_ahead_ns,omitempty"`

	// CertificateFrom and CertificateUntil are the validity period of the node's certificate, in Unix seconds. They are
	// 0 without TLS.
	CertificateFrom  int64 `json:"certificate_from,omitempty"`
	CertificateUntil int64 `json:"certificate_until,omitempty"`

	// Certificate is nil without TLS.
	Certificate *CertificateStatus `json:"certificate,omitempty"`

	// StartsAlone reports whether the node bootstraps a single-node cluster whenever its directory is empty.
	StartsAlone bool `json:"starts_alone,omitempty"`

	// Level is the cluster's level, as this node has stored it, and LevelSupported is the highest that its build supports.
	// The other two fields come from Config.
	Level                        int  `json:"level,omitempty"`
	LevelSupported               int  `json:"level_supported,omitempty"`
	StateMachineVersionSupported int  `json:"state_machine_version_supported,omitempty"`
	HoldUpgrade                  bool `json:"hold_upgrade,omitempty"`
}

// fileFacts caches the disk space for status requests. Because a file system may hang, a separate goroutine refreshes
// the cache. That goroutine also rechecks the node's certificate, and the files that repairs have left.
type fileFacts struct {
	asking     atomic.Bool
	free, size aligned.Int64
}

// fileTimeout is how long a status request waits for the file system before it uses the cached values.
const fileTimeout = 50 * time.Millisecond

func (f *fileFacts) read(n *Node, s *NodeStatus) {
	if f.asking.CompareAndSwap(false, true) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer f.asking.Store(false)
			f.ask(n)
		}()
		select {
		case <-done:
		case <-time.After(fileTimeout):
		}
	}
	s.DiskFree, s.DiskSize = f.free.Load(), f.size.Load()
	certificate, from, until := n.certificate.Status()
	s.Certificate = (*CertificateStatus)(certificate)
	s.CertificateFrom = from
	s.CertificateUntil = until
}

func (f *fileFacts) ask(n *Node) {
	f.measureDisk(n.c.Dir)
	n.repairs.Refresh()
	n.certificate.Refresh()
}

func (f *fileFacts) measureDisk(dir string) {
	if free, size, err := headroom.DiskSpace(dir); err == nil {
		f.free.Store(free)
		f.size.Store(size)
	}
}

// about returns the NodeStatus for group g. If g is nil, SnapshotBytes is left out. It works even if the node's
// goroutines are stuck.
func (n *Node) about(g *Group) NodeStatus {
	if n.driver != nil {
		return NodeStatus{}
	}
	files := n.wal.Stats()
	s := NodeStatus{
		Version: n.c.Version, Groups: n.c.Groups, UptimeNanos: int64(time.Since(n.started)),
		LogDiskBytes: files.Size, StartsAlone: n.admission.StartsAlone(), TimeAheadNanos: int64(n.time.Ahead()),
		Level: n.admission.Levels().Level, LevelSupported: identity.Level,
		StateMachineVersionSupported: n.c.StateMachineVersion, HoldUpgrade: n.c.HoldUpgrade,
		CPULimitCores: n.cpu.Limit().Cores, CPUThrottled: n.cpu.Throttled(), BatchIntervalNanos: n.gate.Interval(),
	}
	s.StartsAlone = s.StartsAlone || n.c.fromCommand().StartsAlone
	if g != nil {
		s.SnapshotBytes = g.snapshots.Size()
	}
	n.fileFacts.read(n, &s)
	s.HandoverReason, s.HandoverAgeNanos = n.speed.Last()
	s.WriteNanos = int64(n.disk.Writing())
	if n.nanotime()-n.disk.SyncedAt.Load() < int64(time.Minute) {
		s.LastWriteNanos = n.disk.SyncNanos.Load()
	}
	return s
}
