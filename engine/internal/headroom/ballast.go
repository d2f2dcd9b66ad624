package headroom

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/machine"
)

// Ballast is a file without content that holds disk space. If another program fills the disk, removing it lets the node
// start, and execute deletions. The node works without it, so errors are ignored.
type Ballast struct {
	path        string
	unsupported bool // the file system cannot allocate space without writing it
	shrunk      bool // since the disk last had room
}

// NewBallast returns the ballast of a data directory.
func NewBallast(dir string) Ballast { return Ballast{path: filepath.Join(dir, "ballast")} }

// Release removes the file, and reports whether there was one.
func (b *Ballast) Release() bool { return os.Remove(b.path) == nil }

// Shrink frees all but the part that the next start needs, and reports whether it has. A program that is still filling the
// disk would take that part too.
func (b *Ballast) Shrink() bool {
	const startBytes = 16 << 20
	info, err := os.Stat(b.path)
	if err != nil || b.shrunk {
		return false
	}
	b.shrunk = true
	if os.Truncate(b.path, min(info.Size()/2, startBytes)) != nil {
		return b.Release()
	}
	return true
}

// Keep enlarges the file to the size for d, if the disk can spare that.
func (b *Ballast) Keep(d Disk) {
	size := d.Ballast()
	if b.unsupported || size == 0 || d.Free < d.Reading().Reserve+2*size {
		return
	}
	b.shrunk = false
	if info, err := os.Stat(b.path); err == nil && info.Size() >= size {
		return
	}
	f, err := fileutil.OpenAsOwner(b.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	if err := machine.Allocate(f, size); err != nil {
		b.unsupported = errors.Is(err, errors.ErrUnsupported)
		b.Release()
	}
}
