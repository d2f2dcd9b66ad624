package headroom

import "time"

// An Absence keeps the log for a voter that is away while the disks have no room for a snapshot of the store. Without
// that log, the voter could not catch up, nor apply the deletions that would make room.
type Absence struct {
	Holds bool // the log must not be trimmed

	// If Paces is set, a full store must not take commands once the log has written Allowed bytes. Refused writes would
	// otherwise use up the space within seconds.
	Paces   bool
	Allowed int64

	began   time.Time
	lastAt  time.Time // when a voter was last absent
	written int64     // the bytes that the log had written at the beginning
}

const (
	restartTime = 2 * time.Minute // how long the space should last
	returnTime  = 3 * time.Second // a voter that has connected asks for the log within this time, which then keeps it
)

// Step takes whether a voter is absent, and the bytes that the log has written.
func (a *Absence) Step(d Disk, absent bool, written int64, now time.Time) {
	if now.Sub(a.lastAt) > returnTime {
		*a = Absence{Holds: absent, began: now, written: written}
	}
	if absent {
		a.lastAt = now
	}
	held := written - a.written
	space := (held + d.Free - d.critical()) / 4 * 3
	a.Holds = a.Holds && held < space // once the log is trimmed, the rest is of no use
	elapsed := float64(now.Sub(a.began)) / float64(restartTime)
	a.Paces = a.Holds && elapsed < 1
	a.Allowed = a.written + space/4 + int64(min(elapsed, 1)*float64(space/2))
}
