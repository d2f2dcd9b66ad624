//go:build unix && (!linux || portable)

package vfs

import "os"

// gatherMax is the largest write. It must be at least a page; see Writev.
const gatherMax = 128 << 10

// osFile is the portable implementation of File. It is correct but slow, because it copies the buffers and always syncs
// metadata. Run benchmarks on Linux.
type osFile struct {
	f        *os.File
	gathered []byte // reused by Writev
}

// newOSFile ignores direct, because there is no portable way to request direct I/O.
func newOSFile(f *os.File, direct bool) *osFile { return &osFile{f: f} }

// Writev gathers the buffers, because Uninterrupted relies on one system call for the first page. With a call for each
// buffer, a kill could leave the log with a header whose records are missing.
func (f *osFile) Writev(bufs [][]byte, off int64) error {
	f.gathered = f.gathered[:0]
	for _, b := range bufs {
		for len(b) > 0 {
			if len(f.gathered) == gatherMax {
				if _, err := f.f.WriteAt(f.gathered, off); err != nil {
					return err
				}
				off += gatherMax
				f.gathered = f.gathered[:0]
			}
			n := min(len(b), gatherMax-len(f.gathered))
			f.gathered = append(f.gathered, b[:n]...)
			b = b[n:]
		}
	}
	_, err := f.f.WriteAt(f.gathered, off)
	return err
}

func (f *osFile) Preallocate(size int64) error { return zeroFill(f, size) }
func (f *osFile) Sync() error                  { return f.f.Sync() }
func (f *osFile) Datasync() error              { return f.f.Sync() }
func (f *osFile) Close() error                 { return f.f.Close() }
