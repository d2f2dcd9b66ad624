package monitor

import (
	"cmp"

	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/wal"
)

// Once every vacateTicks ticks, the monitor asks up to vacateMax groups to take a snapshot, so that the oldest log
// segment can be deleted.
const (
	vacateTicks = 5
	vacateMax   = 16
)

// vacate asks the groups that still have records in the oldest log segment to take a snapshot, so that the segment can
// be deleted. A group with few writes might otherwise not take one for a long time, and all later segments would stay
// on disk too.
func (m *Monitor) vacate() {
	holders := m.n.WAL.Holders()
	if len(holders) == 0 || m.stretchExplainsLog() {
		return
	}
	asked := 0
	for _, id := range holders {
		if id == 0 || int64(id) > int64(len(m.n.Groups)) {
			continue
		}
		g := m.n.Groups[id-1]
		awaitsRetry := g.Snapshots.Fault() != "" && m.ticks%replica.SnapshotRetryTicks != 0
		if m.n.IsAuxiliary() || awaitsRetry {
			continue
		}
		if g.Applier.Vacate() {
			asked++
			if asked == vacateMax {
				return
			}
		}
	}
}

// saveVersions asks for the snapshots that follow a rise of the state machine's version. All groups rise together but only a
// few may write at once, so the usual retries would take minutes.
func (m *Monitor) saveVersions() {
	if !m.c.Versioned {
		return
	}
	asked := 0
	for _, g := range m.n.Groups {
		if asked < vacateMax && g.Snapshots.VersionUnsaved() && g.Snapshots.Fault() == "" {
			g.RetrySnapshot()
			asked++
		}
	}
}

// stretchExplainsLog reports whether the log exceeds Config.HoldMax only because large states have long snapshot intervals.
func (m *Monitor) stretchExplainsLog() bool {
	var extra int64
	for _, g := range m.n.Groups {
		extra += 3 * g.Snapshots.Stretch() // the interval, the retained log, and the writes during a snapshot
	}
	segments := extra / cmp.Or(m.c.SegmentBytes, wal.SegmentBytesDefault)
	return segments > 0 && m.n.WAL.Stats().Live <= int64(m.c.HoldMax)+segments
}
