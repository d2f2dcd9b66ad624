package headroom

import "time"

// A Pacer pauses the commands while they use up the disk's reserve faster than it is freed. Even overwrites and refused
// writes take space for a while. A pause ends once it frees nothing more, so deletions get through.
type Pacer struct {
	Paused bool

	resumedWith int64 // the bytes that the log had written at the end of the last pause
	free        int64 // the free space at the last step
	freedAt     time.Time
	pausedAt    time.Time
}

const (
	pauseEvery = 1 << 20          // bytes of log
	pauseIdle  = 2 * time.Second  // a store on disk commits and collects some garbage within this time
	pauseMax   = 10 * time.Second // other programs may free and take space for ever
)

// Step reports whether a pause has just begun. written counts the bytes of the log, and saving says that a snapshot is being
// written, after which the log is trimmed.
func (p *Pacer) Step(d Disk, written int64, saving bool, now time.Time) (began bool) {
	if d.Free > p.free {
		p.freedAt = now
	}
	p.free = d.Free
	switch {
	case !d.Draining():
		p.Paused = false
		p.resumedWith = written
	case p.Paused:
		freeing := saving || now.Sub(p.freedAt) < pauseIdle
		p.Paused = freeing && now.Sub(p.pausedAt) < pauseMax
		p.resumedWith = written
	case written-p.resumedWith >= pauseEvery:
		p.Paused = true
		p.pausedAt = now
		p.freedAt = now
		return true
	}
	return false
}
