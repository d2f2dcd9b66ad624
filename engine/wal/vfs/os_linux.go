//go:build !portable

package vfs

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// iovMax is the maximum number of buffers in one pwritev call (UIO_MAXIOV in the Linux kernel).
const iovMax = 1024

// osFile writes with pwritev directly from the caller's buffers. It reuses its own iovec array, because unix.Pwritev
// allocates one for every call with more than 8 buffers, and the log passes one buffer per record.
type osFile struct {
	f      *os.File
	fd     int
	iov    []unix.Iovec
	direct directFile
}

func newOSFile(f *os.File, direct bool) *osFile {
	o := &osFile{f: f, fd: int(f.Fd())}
	if direct {
		o.direct.open(f)
	}
	return o
}

func (f *osFile) Writev(bufs [][]byte, off int64) error {
	if f.direct.canWrite(bufs, off) {
		if err := f.direct.writev(bufs, off); err != nil {
			return fmt.Errorf("direct pwrite %s at %d: %w", f.f.Name(), off, err)
		}
		return nil
	}
	defer f.dropViews()
	for len(bufs) > 0 {
		f.iov = f.iov[:0]
		n := min(len(bufs), iovMax)
		for _, b := range bufs[:n] {
			if len(b) > 0 {
				v := unix.Iovec{Base: unsafe.SliceData(b)}
				v.SetLen(len(b))
				f.iov = append(f.iov, v)
			}
		}
		bufs = bufs[n:]
		var err error
		if off, err = f.writeAll(f.iov, off); err != nil {
			return fmt.Errorf("pwritev %s at %d: %w", f.f.Name(), off, err)
		}
	}
	return nil
}

// writeAll writes iov at off and returns the offset after it. A signal or a full disk can cause a short write. writeAll
// then retries the remainder, which yields the actual error if the disk is full.
func (f *osFile) writeAll(iov []unix.Iovec, off int64) (int64, error) {
	for len(iov) > 0 {
		n, _, errno := unix.Syscall6(unix.SYS_PWRITEV, uintptr(f.fd), uintptr(unsafe.Pointer(&iov[0])),
			uintptr(len(iov)), uintptr(off), uintptr(uint64(off)>>32), 0)
		if errno == unix.EINTR {
			continue
		}
		if errno != 0 {
			return off, errno
		}
		if n == 0 {
			return off, io.ErrShortWrite
		}
		off += int64(n)
		iov = advance(iov, uint64(n))
	}
	runtime.KeepAlive(f)
	return off, nil
}

// advance drops the first n bytes of iov.
func advance(iov []unix.Iovec, n uint64) []unix.Iovec {
	for len(iov) > 0 && n >= uint64(iov[0].Len) {
		n -= uint64(iov[0].Len)
		iov = iov[1:]
	}
	if n > 0 {
		rest := unsafe.Slice(iov[0].Base, iov[0].Len)[n:]
		iov[0].Base = unsafe.SliceData(rest)
		iov[0].SetLen(len(rest))
	}
	return iov
}

// dropViews clears the references to the caller's buffers, so that they can be garbage collected before the next write.
func (f *osFile) dropViews() { clear(f.iov[:cap(f.iov)]) }

// Preallocate calls fallocate before it writes the zeros, so that a full disk is detected early and the blocks are
// contiguous. If the file system does not support fallocate, it only writes the zeros.
func (f *osFile) Preallocate(size int64) error {
	if err := f.fallocate(size); err != nil {
		return err
	}
	return zeroFill(f, size)
}

// Reserve uses fallocate, and falls back to writing zeros if that did not extend the file.
func (f *osFile) Reserve(size int64) error {
	if err := f.fallocate(size); err != nil {
		return err
	}
	if got, err := f.Size(); err != nil || got == size {
		return err
	}
	return zeroFill(f, size)
}

func (f *osFile) fallocate(size int64) error {
	if err := reserve(func() error { return unix.Fallocate(f.fd, 0, 0, size) }); err != nil {
		return fmt.Errorf("fallocate %s to %d bytes: %w", f.f.Name(), size, err)
	}
	return nil
}

// reserveTries is the maximum number of attempts when fallocate is interrupted.
const reserveTries = 10

// reserve calls fallocate and retries it after EINTR. Some file systems undo a partial allocation when a signal
// arrives, and profilers send one every few milliseconds, so a large allocation might never finish. After reserveTries
// attempts, reserve therefore returns nil and leaves it to the caller to write zeros.
func reserve(fallocate func() error) error {
	for range reserveTries {
		switch err := fallocate(); err {
		case unix.EINTR:
		case unix.EOPNOTSUPP, unix.ENOSYS:
			return nil
		default:
			return err
		}
	}
	return nil
}

func (f *osFile) Sync() error { return f.f.Sync() }

// Datasync never retries, not even after EINTR, because a failed sync may have lost data.
func (f *osFile) Datasync() error {
	if err := unix.Fdatasync(f.fd); err != nil {
		return fmt.Errorf("fdatasync %s: %w", f.f.Name(), err)
	}
	return nil
}

func (f *osFile) Close() error {
	f.direct.close()
	return f.f.Close()
}

// ReadStored drops the file from the page cache before it reads. The file must have been synced, because dirty pages
// are not dropped.
func (f *osFile) ReadStored(p []byte, off int64) error {
	if err := unix.Fadvise(f.fd, 0, 0, unix.FADV_DONTNEED); err != nil {
		return err
	}
	_, err := f.ReadAt(p, off)
	return err
}

// noCopyOnWrite is FS_NOCOW_FL, the attribute that "chattr +C" sets.
const noCopyOnWrite = 0x00800000

// overwriteInPlace asks a copy-on-write file system to reuse the file's blocks, and reports whether it agreed. The file
// must be empty.
func (f *osFile) overwriteInPlace() bool {
	flags, err := unix.IoctlGetUint32(f.fd, unix.FS_IOC_GETFLAGS)
	if err != nil || unix.IoctlSetPointerInt(f.fd, unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite)) != nil {
		return false
	}
	flags, err = unix.IoctlGetUint32(f.fd, unix.FS_IOC_GETFLAGS)
	return err == nil && flags&noCopyOnWrite != 0
}
