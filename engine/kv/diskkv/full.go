package diskkv

import (
	"math"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	walfs "github.com/paxbench/paxbench/engine/wal/vfs"
)

// spaceWait is how long a write waits on a full disk before it stops the node. The node gives up its ballast and shortens
// its log within that time.
const spaceWait = 10 * time.Second

// awaitSpace repeats op while the disk is full. op must not sync, because a failed sync may have lost data.
func awaitSpace(op func() error) error {
	err := op()
	for end := time.Now().Add(spaceWait); err != nil && walfs.IsFull(err) && time.Now().Before(end); err = op() {
		time.Sleep(20 * time.Millisecond)
	}
	return err
}

// waitingFile is a file whose writes wait for space.
type waitingFile struct{ vfs.File }

func (o osFS) OpenReadWrite(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := o.FS.OpenReadWrite(name, options...)
	if err != nil {
		return nil, err
	}
	return waitingFile{f}, nil
}

func (f waitingFile) Write(p []byte) (written int, err error) {
	err = awaitSpace(func() error {
		n, err := f.File.Write(p[written:])
		written += n
		return err
	})
	return written, err
}

func (f waitingFile) WriteAt(p []byte, offset int64) (written int, err error) {
	err = awaitSpace(func() error {
		written, err = f.File.WriteAt(p, offset)
		return err
	})
	return written, err
}

// affordableGarbage returns how much garbage the store may keep for the sake of cheaper writes. The stores of a node share
// a quarter of the free space.
func (in *instance) affordableGarbage() float64 {
	disk, err := in.files.GetDiskUsage(in.path)
	if err != nil || disk.TotalBytes == 0 {
		return math.Inf(1)
	}
	return float64(disk.AvailBytes) / 4 / float64(in.files.memory.buffers.Stores.Load())
}

// splitBytes returns the size at which a value file ends even within a write. Collecting a file needs space for its live
// values, which a small disk would not have once it is nearly full.
func (a *appender) splitBytes() int64 {
	disk, err := a.files.GetDiskUsage(a.dir)
	if err != nil || disk.TotalBytes == 0 {
		return math.MaxInt64
	}
	return max((a.listedBytes()+int64(disk.AvailBytes))/64, a.fileBytes())
}

// fitCompactions makes the tables smaller on a small disk. A compaction rewrites dozens of them before it frees any.
func fitCompactions(o *pebble.Options, dir string) {
	disk, err := o.FS.GetDiskUsage(dir)
	if err != nil || disk.TotalBytes == 0 {
		return
	}
	for i := range o.Levels {
		o.Levels[i].TargetFileSize = min(o.Levels[i].TargetFileSize, max(int64(disk.TotalBytes/512), 512<<10))
	}
}

// awaitsViews reports whether garbage collection must wait. A long view keeps every value file, so a collection would only
// add copies, for which the disk has no room.
func (in *instance) awaitsViews(u *tables.Usage) bool {
	return in.longViews.Load() > 0 && in.affordableGarbage() < garbageMax*float64(u.BodyBytes)
}
