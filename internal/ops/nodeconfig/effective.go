package nodeconfig

import (
	"cmp"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
)

// Effective returns the settings of a node whose configuration, made from s, a program has changed from was to now.
func Effective(s Settings, was, now *engine.Config) Settings {
	usual := DefaultSettings()
	groups := int64(max(now.Groups, 1))
	follow(&s.Mode, was.Mode != now.Mode, now.Mode.String())
	follow(&s.Backoff, was.Backoff != now.Backoff, now.Backoff.String())
	follow(&s.Learn, was.Learn != now.Learn, now.Learn.String())
	follow(&s.Quorums, was.Quorums != now.Quorums, now.Quorums.String())
	follow(&s.Auxiliary, !slices.Equal(was.Auxiliary, now.Auxiliary), paxos.FormatAuxiliary(now.Auxiliary))
	follow(&s.Fsync, was.Fsync != now.Fsync, now.Fsync.String())
	follow(&s.Window, was.Window != now.Window, cmp.Or(now.Window, usual.Window))
	follow(&s.BatchBytes, was.BatchBytes != now.BatchBytes, cmp.Or(now.BatchBytes, usual.BatchBytes))
	follow(&s.Compress, now.Compress, "s2")
	follow(&s.Compress, was.Compress && !now.Compress, "none")
	follow(&s.SnapshotBytes, was.SnapshotBytes != now.SnapshotBytes, groups*cmp.Or(now.SnapshotBytes, usual.SnapshotBytes))
	follow(&s.RetainBytes, was.RetainBytes != now.RetainBytes, groups*cmp.Or(now.RetainBytes, usual.RetainBytes))
	follow(&s.SegmentBytes, was.SegmentBytes != now.SegmentBytes, cmp.Or(now.SegmentBytes, usual.SegmentBytes))
	follow(&s.ElectionTimeout, electionTimeout(was) != electionTimeout(now), electionTimeout(now))
	s.BatchDelay = now.BatchDelay
	s.BatchInterval = formatBatchInterval(now.BatchInterval)
	s.KeepSlowLeader = now.KeepSlowLeader
	s.Lease = now.Lease
	s.MemoryBudget = now.MemoryBudget
	return s
}

func follow[T any](setting *T, changed bool, to T) {
	if changed {
		*setting = to
	}
}

// electionTimeout returns the fixed election timeout of c, or 0 if it adapts.
func electionTimeout(c *engine.Config) time.Duration {
	const ticksDefault = 30
	if c.Tick == 0 && c.HeartbeatTicks == 0 && c.ElectionTicks == 0 {
		return 0
	}
	return time.Duration(cmp.Or(c.ElectionTicks, ticksDefault)) * cmp.Or(c.Tick, tick)
}
