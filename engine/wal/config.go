package wal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// FS is the file system the log writes through; see package vfs.
type FS = vfs.FS

// Defaults and bounds of Config.
const (
	SegmentBytesDefault = 64 << 20
	SegmentBytesMax     = 1 << 30
	firstBytesDefault   = 512 << 10
	SparesDefault       = 8
)

// Config specifies which log to open and how. Dir, Cluster and Node are required. All other fields have defaults.
type Config struct {
	// Dir is the log's directory. It should contain no other files.
	Dir string

	// Cluster and Node identify the log's node. Open refuses a directory that belongs to another cluster or node.
	Cluster wire.ClusterID
	Node    wire.NodeID

	// Members lists the cluster's initial members, including Node. It is required with Bootstrap. For an existing log
	// it must equal the list that the log was created with, or be nil to skip that check.
	Members []wire.NodeID

	// Protocol names the protocol variant that writes the log, which determines what the records mean. Bootstrap stores
	// it in the identity file, and later calls to Open must pass the same value. It must be a single line, and may be
	// empty.
	Protocol string

	// Bootstrap allows Open to create a new log in a missing or empty directory. Without it Open refuses such a
	// directory, because a node that lost its log has forgotten its votes and could contradict them. If the directory
	// holds a log that was created but never written to, Open reuses that log (see Log.Made).
	Bootstrap bool

	// SegmentBytes is the size of a segment file in bytes, rounded up to a multiple of 4096. The default is 64 MiB. A
	// record that does not fit gets a larger segment of its own.
	SegmentBytes int64

	// FirstBytes is the size of the first segment, capped at SegmentBytes. Each later segment is 8 times as large as
	// the previous one, up to SegmentBytes. The default is 512 KiB.
	FirstBytes int64

	// RefuseTorn makes Replay return a *TornError if the log ends with an incomplete write (a torn tail). By default
	// Replay truncates the tail. RefuseTorn is meant for single-node clusters, because the tail may have held
	// acknowledged records and no peer could restore them (see docs/reference/faults.md).
	RefuseTorn bool

	// SuspectTorn applies when the log ends with an incomplete write (a torn tail). Before Replay truncates the tail,
	// it durably records that the log may have lost votes (see Log.Suspect). Set SuspectTorn on nodes that can recover
	// lost records from their peers.
	SuspectTorn bool

	// Heals, if set, reports whether the node can recover lost records from its peers. Replay calls it only if
	// SuspectTorn is set and the log ends with an incomplete write, and only after delivering every record. If Heals
	// returns false, Replay returns a *TornError instead of truncating the log, so that Repair can still try to restore
	// the write.
	Heals func() bool

	// Discards, if set, reports whether a tail that looks like an unfinished write may be discarded although the node
	// cannot recover it (see Verdict.Unfinished). Replay then does not call Heals, and Log.Unfinished reports true.
	Discards func(Verdict) bool

	// SparesMax is the maximum number of obsolete segments that are kept for reuse. Any others are removed. The default
	// is 8. Disk use is at most (segments in use + SparesMax) * SegmentBytes.
	SparesMax int

	// HoldMax is a threshold for the log's size, in multiples of SegmentBytes and not counting the active segment.
	// Above it, Log.Holders lists the Paxos groups that prevent the oldest segment from being freed. If HoldMax is 0,
	// Holders always returns nil.
	HoldMax int

	// Policy is the fsync policy. The default is Always.
	Policy Policy

	// FS is the file system. The default is the operating system's.
	FS FS

	// OnSync, if set, receives the duration of each fdatasync in nanoseconds. It runs on the goroutine that syncs,
	// which is the caller of Sync, Trim, Append or Close, or the background goroutine of the Interval policy.
	OnSync func(nanos int64)

	// Salt returns the random number that seeds the CRCs of a new segment. By default it comes from crypto/rand. A
	// simulator supplies its own function to make runs repeatable.
	Salt func() uint64

	// Foreground disables the log's background goroutines, for use in simulators. Segment files are then created on
	// demand instead of in advance, and the Interval policy syncs only when Flush is called.
	Foreground bool
}

// after returns the size of the segment that follows a segment of the given size.
func (c *Config) after(size int64) int64 {
	return min(max(segmentGrowth*size, c.FirstBytes), c.SegmentBytes)
}

// segmentGrowth is the factor by which each segment is larger than the previous one, until SegmentBytes is reached.
const segmentGrowth = 8

// protocolMax bounds Config.Protocol in bytes.
const protocolMax = 200

// withDefaults returns c with the defaults filled in. The error lists every invalid field.
func (c Config) withDefaults() (Config, error) {
	var faults []error
	add := func(format string, args ...any) { faults = append(faults, fmt.Errorf("wal: "+format, args...)) }
	if c.Dir == "" {
		add("no directory given")
	}
	if c.Node == 0 {
		add("node id must not be 0")
	}
	if c.SegmentBytes < 0 || c.SegmentBytes > SegmentBytesMax {
		add("segment size of %d bytes is outside 0..%d", c.SegmentBytes, SegmentBytesMax)
	}
	if c.FirstBytes < 0 {
		add("size of the first segment must not be negative, got %d bytes", c.FirstBytes)
	}
	if c.SparesMax < 0 {
		add("number of spare segments must not be negative, got %d", c.SparesMax)
	}
	if c.Policy.Mode == Interval && c.Policy.Every <= 0 {
		add("fsync interval must be positive, got %v", c.Policy.Every)
	}
	if c.Bootstrap && len(c.Members) == 0 {
		add("bootstrap needs the members of the cluster")
	}
	c.Members = slices.Clone(c.Members)
	slices.Sort(c.Members)
	if len(c.Members) > 0 && !slices.Contains(c.Members, c.Node) {
		add("node %d is not among the members %v", c.Node, c.Members)
	}
	if len(c.Protocol) > protocolMax || strings.ContainsAny(c.Protocol, "\r\n") {
		add("protocol %.40q: need one line of at most %d bytes", c.Protocol, protocolMax)
	}
	if len(c.Members) > wire.NodesMax {
		add("%d members exceed the limit of %d", len(c.Members), wire.NodesMax)
	}
	if len(slices.Compact(slices.Clone(c.Members))) != len(c.Members) || slices.Contains(c.Members, 0) {
		add("members %v contain a zero or duplicate id", c.Members)
	}
	c.SegmentBytes = cmp.Or(c.SegmentBytes, SegmentBytesDefault)
	c.SegmentBytes = max(alignUp(c.SegmentBytes, pageSize), segmentBytesMin)
	c.FirstBytes = cmp.Or(c.FirstBytes, firstBytesDefault)
	c.FirstBytes = min(max(alignUp(c.FirstBytes, pageSize), segmentBytesMin), c.SegmentBytes)
	c.SparesMax = cmp.Or(c.SparesMax, SparesDefault)
	if c.FS == nil {
		if c.FS = vfs.OS(); c.Policy.Mode == Always {
			c.FS = vfs.Direct()
		}
	}
	if c.Salt == nil {
		c.Salt = randomSalt
	}
	return c, errors.Join(faults...)
}

// Mode is the kind of an fsync policy.
type Mode uint8

// These are the fsync modes. Under Always, an acknowledged write survives even if all nodes lose power. Under Interval
// and Never, it survives a process crash, but a power loss may lose any write that has not been synced yet. A node that
// loses votes in this way may later contradict them.
const (
	Always Mode = iota
	Interval
	Never
)

// Policy determines when appended records are synced to disk. The zero value is "always".
type Policy struct {
	Mode  Mode
	Every time.Duration // the time between syncs; used only by Interval
}

// ParsePolicy parses "always", "never" or "interval=D", where D is a duration such as "10ms".
func ParsePolicy(s string) (Policy, error) {
	switch s {
	case "always", "":
		return Policy{}, nil
	case "never":
		return Policy{Mode: Never}, nil
	}
	if every, ok := strings.CutPrefix(s, "interval="); ok {
		d, err := time.ParseDuration(every)
		if err == nil && d > 0 {
			return Policy{Mode: Interval, Every: d}, nil
		}
	}
	return Policy{}, fmt.Errorf("wal: fsync policy %q: want always, never or interval=D with D such as 10ms", s)
}

// String returns the policy in the form that ParsePolicy accepts.
func (p Policy) String() string {
	switch p.Mode {
	case Always:
		return "always"
	case Never:
		return "never"
	case Interval:
		return "interval=" + p.Every.String()
	}
	return fmt.Sprintf("Mode(%d)", p.Mode)
}
