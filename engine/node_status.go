package engine

import (
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/aligned"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// NodeStatus is what a status says of the node, beside the group. A node of an older build leaves it out.
type NodeStatus struct {
	Version     string `json:"version,omitempty"` // of the program: Config.Version
	Groups      int    `json:"groups,omitempty"`
	UptimeNanos int64  `json:"uptime_ns,omitempty"`

	LogDiskBytes  int64 `json:"log_disk_bytes,omitempty"` // of the log's files, those that wait to be used again included
	SnapshotBytes int64 `json:"snapshot_bytes,omitempty"` // of the group's newest snapshot that this process wrote or received
	DiskFree      int64 `json:"disk_free,omitempty"`      // bytes that the file system of the data directory has left for the node
	DiskSize      int64 `json:"disk_size,omitempty"`

	// WriteNanos is how long the present write to the log has been under way, fsync included; 0: there is none. A disk that stands still
	// shows here, and nowhere else: the node is silent, and fails only when the disk says that something is wrong.
	WriteNanos int64 `json:"write_ns,omitempty"`

	// When the node's certificate becomes valid, and when it expires, in seconds since 1970; 0: it has none.
	CertificateFrom  int64 `json:"certificate_from,omitempty"`
	CertificateUntil int64 `json:"certificate_until,omitempty"`
}

// fileFacts is what a status learns from file systems: the room that is left, and the dates of the certificate. They are asked on a goroutine
// of its own, because a file system may hang.
type fileFacts struct {
	asking      atomic.Bool
	free, size  aligned.Int64
	from, until aligned.Int64
}

// filePatience is how long a status waits for the file systems. After it the status has what was known before.
const filePatience = 50 * time.Millisecond

func (f *fileFacts) read(c *Config, s *NodeStatus) {
	if f.asking.CompareAndSwap(false, true) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer f.asking.Store(false)
			f.ask(c)
		}()
		patience := time.NewTimer(filePatience)
		defer patience.Stop()
		select {
		case <-done:
		case <-patience.C:
		}
	}
	s.DiskFree, s.DiskSize = f.free.Load(), f.size.Load()
	s.CertificateUntil, s.CertificateFrom = f.until.Load(), f.from.Load() // until is stored last
}

func (f *fileFacts) ask(c *Config) {
	if free, size, err := diskRoom(c.Dir); err == nil {
		f.free.Store(free)
		f.size.Store(size)
	}
	if c.TLS == nil {
		return
	}
	if cert, err := certs.Current(c.TLS); err == nil {
		f.from.Store(cert.NotBefore.Unix())
		f.until.Store(cert.NotAfter.Unix())
	}
}

// about returns what a status of g says of the node; nil: without the group's snapshot. It does not need any of the node's goroutines.
func (n *Node) about(g *Group) NodeStatus {
	if n.driver != nil {
		return NodeStatus{}
	}
	files := n.wal.Stats()
	s := NodeStatus{
		Version: n.c.Version, Groups: n.c.Groups, UptimeNanos: int64(time.Since(n.started)),
		LogDiskBytes: files.Size,
	}
	if g != nil {
		s.SnapshotBytes = g.snapshots.Size()
	}
	n.fileFacts.read(&n.c, &s)
	if began := n.writing.Load(); began != 0 {
		s.WriteNanos = max(nanotime()-began, 1)
	}
	return s
}

// of adds what is known of the node.
func (s Status) of(n NodeStatus) Status {
	s.NodeStatus = n
	return s
}

// watchedLog is the node's log, and knows since when it has been written.
type watchedLog struct {
	*wal.Log
	since *aligned.Int64 // nanotime; 0: nothing is being written
}

func (l watchedLog) Append(recs []wire.Record) (wire.LSN, error) {
	l.since.Store(nanotime())
	lsn, err := l.Log.Append(recs)
	if err != nil {
		l.since.Store(0)
	}
	return lsn, err
}

func (l watchedLog) Sync() (wire.LSN, error) {
	defer l.since.Store(0)
	return l.Log.Sync()
}
