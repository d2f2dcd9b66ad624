package diskkv

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"

	"github.com/cockroachdb/pebble/vfs"

	snapfile "github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// A label is the content of the file kv.db, which is one line:
//
//	PAXKVD03 directory commits CRC32C
//
// In format 1 that file was the whole store. So one rename completes a migration, and older builds refuse the result.
type label struct {
	dir     string // Pebble's directory, whose name is random and serves as the store's ID
	commits uint64 // the database holds at least this many; Pebble takes a damaged manifest for an interrupted write
	large   bool   // the store may have value files; until then it has format 2, so that the node can roll back
}

const (
	fileName  = "kv.db"
	magic     = "PAXKVD03"
	magic2    = "PAXKVD02"
	dirPrefix = "pebble-"
)

func withSum(text []byte) []byte {
	return fmt.Appendf(text, " %08x\n", crc32.Checksum(text, wire.Castagnoli))
}

func (l label) encode() []byte {
	format := magic2
	if l.large {
		format = magic
	}
	return withSum(fmt.Appendf(nil, "%s %s %d", format, l.dir, l.commits))
}

var errNoLabel = errors.New("is damaged")

// readLabel returns an error that wraps errNoLabel if the file holds something else.
func readLabel(fsys vfs.FS, dir string) (l label, err error) {
	name := filepath.Join(dir, fileName)
	p, err := readStart(fsys, name, 512)
	switch {
	case err != nil:
		return l, err
	case len(p) < 20 || !bytes.Equal(p, withSum(bytes.Clone(p[:len(p)-10]))):
		return l, fmt.Errorf("%s %w", name, errNoLabel)
	case bytes.HasPrefix(p, []byte(magic)):
		l.large = true
	case !bytes.HasPrefix(p, []byte(magic2)):
		return l, fmt.Errorf("%s: %w %.8q, this build reads %q: run the build that wrote it", name, snapfile.ErrVersion, p,
			magic)
	}
	_, err = fmt.Sscan(string(p[len(magic):]), &l.dir, &l.commits)
	return l, err
}

// readStart returns up to n bytes from the start of a file.
func readStart(fsys vfs.FS, name string, n int) ([]byte, error) {
	f, err := patiently(func() (vfs.File, error) { return fsys.Open(name) })
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, int64(n)))
}

// write replaces the label in dir, atomically and durably.
func (l label) write(fsys vfs.FS, dir string) error {
	name := filepath.Join(dir, fileName)
	f, err := patiently(func() (vfs.File, error) { return fsys.Create(name + ".tmp") })
	if err != nil {
		return err
	}
	_, err = f.Write(l.encode())
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := fsys.Rename(name+".tmp", name); err != nil {
		return err
	}
	return syncDir(fsys, dir)
}
