package headroom

import "math/bits"

// Disk describes a node's disk, in bytes.
type Disk struct {
	Size, Free int64
	Log        int64 // the size of the log's files
	Data       int64 // the size of the stores' files, and of the states that are in memory
	Tables     int64 // the part of Data that compactions rewrite
	Snapshot   int64 // what the next snapshots of the states in memory need; the log cannot be trimmed without them
}

// Margin returns the free space beyond the reserve, which may be negative.
func (d Disk) Margin() int64 { return d.Free - d.Reading().Reserve }

// working returns the space for the log entries of deletions and of refused writes, and for collecting a store's garbage.
func (d Disk) working() int64 { return min(48<<20, d.Size/6) + min(d.Data/16, 2<<30) }

// rewrite returns the space for the new files that must be complete before old ones can go.
func (d Disk) rewrite() int64 { return d.Snapshot + min(d.Tables/4, 2<<30) }

// Reading returns the thresholds. They follow the data and not the disk, so a large disk may be nearly full.
func (d Disk) Reading() Reading {
	reserve := d.working() + d.rewrite()
	return Reading{Size: d.Size, Free: d.Free, Reserve: reserve, Slack: d.working() / 4,
		Warning: 2*reserve + min(160<<20, d.Size/4)}
}

// Draining reports whether a quarter of the working space is gone. Only overwrites and refused writes get that far.
func (d Disk) Draining() bool { return d.Free < d.rewrite()+d.working()/4*3 }

// Critical reports whether half of the working space is gone.
func (d Disk) Critical() bool { return d.Free < d.critical() }

func (d Disk) critical() int64 { return d.rewrite() + d.working()/2 }

// Exhausted reports whether the next write may fail, so that the ballast must go.
func (d Disk) Exhausted() bool { return d.Free < d.working()/8 }

// ampleLog is the LogLimit from which on the disk holds any log with the default settings.
const ampleLog = 128 << 20

// LogLimit returns how much log the node can afford to retain, and to write between two snapshots or commits. It returns
// 0 if the settings apply.
func (d Disk) LogLimit(scarce bool) int64 {
	limit := max((d.Free+d.Log-d.Reading().Reserve)/12, d.working()/8)
	if limit >= ampleLog && !scarce {
		return 0
	}
	return limit
}

// SegmentLimit returns the largest segment for a LogLimit, or 0 for no limit. The log frees only whole segments.
func SegmentLimit(logLimit int64) int64 {
	if logLimit == 0 {
		return 0
	}
	return powerOfTwo(max(logLimit/2, 256<<10))
}

// Ballast returns the size for the Ballast. A node with hardly any data has none, because it has nothing to delete.
func (d Disk) Ballast() int64 {
	if d.Data < 8<<20 {
		return 0
	}
	return powerOfTwo(min(2*d.Data, max(64<<20, d.Data/16), d.Size/24, 512<<20))
}

// powerOfTwo rounds n down, so that the sizes of files change rarely.
func powerOfTwo(n int64) int64 { return 1 << bits.Len64(uint64(n)) >> 1 }
