//go:build unix && !linux

package vfs

import "os"

// osFile is the portable implementation of File. It is correct but slow, because it writes each buffer separately and
// always syncs metadata. Run benchmarks on Linux.
type osFile struct{ f *os.File }

// newOSFile ignores direct, because there is no portable way to request direct I/O.
func newOSFile(f *os.File, direct bool) *osFile { return &osFile{f} }

func (f *osFile) Writev(bufs [][]byte, off int64) error {
	for _, b := range bufs {
		n, err := f.f.WriteAt(b, off)
		if err != nil {
			return err
		}
		off += int64(n)
	}
	return nil
}

func (f *osFile) Preallocate(size int64) error { return zeroFill(f, size) }
func (f *osFile) Sync() error                  { return f.f.Sync() }
func (f *osFile) Datasync() error              { return f.f.Sync() }
func (f *osFile) Close() error                 { return f.f.Close() }
