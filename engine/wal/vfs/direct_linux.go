//go:build !portable

package vfs

import (
	"fmt"
	"io"
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/machine"
)

// directFile writes to a file with direct I/O (O_DIRECT), using a separate file descriptor. The zero value means that
// direct I/O is unavailable.
type directFile struct {
	f      *os.File // nil if direct I/O is unavailable
	fd     int
	align  int64  // the required alignment of a write's offset and length
	bounce []byte // aligned buffer that the data is copied into before a write
}

// These are the two sizes of a bounce buffer. The larger one is a huge page, which the disk can transfer in one piece
// instead of page by page.
const (
	bounceMin = 256 << 10
	bounceMax = machine.HugePageBytes
)

// bounces holds idle bounce buffers, so that the log's next segment can reuse the buffer of the previous one.
var bounces sync.Pool // holds *[]byte values aligned to bounceAlign

const bounceAlign = 4096

// open sets up direct I/O for the open file f. If that fails for any reason, writes go through the page cache instead.
func (d *directFile) open(f *os.File) {
	var st unix.Statx_t
	if err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st); err != nil ||
		st.Mask&unix.STATX_DIOALIGN == 0 || st.Dio_offset_align == 0 || st.Dio_offset_align > bounceAlign ||
		st.Dio_mem_align > bounceAlign {
		return
	}
	// Reopen the file through /proc, because its name may refer to a different file by now.
	g, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return
	}
	d.f, d.fd, d.align = g, int(g.Fd()), int64(st.Dio_offset_align)
}

// canWrite reports whether direct I/O is available and the write is suitably aligned.
func (d *directFile) canWrite(bufs [][]byte, off int64) bool {
	return d.f != nil && off%d.align == 0 && length(bufs)%d.align == 0
}

func length(bufs [][]byte) (total int64) {
	for _, b := range bufs {
		total += int64(len(b))
	}
	return total
}

// splitHeadMin is the minimum size of a write whose first partial page is passed in a separate buffer. See writev.
const splitHeadMin = 32 << 10

// writev copies bufs into the bounce buffer and writes them, using one system call per bounceMax bytes or so.
//
// For a large write, the bytes up to the file's next page boundary go into a separate buffer. The disk then receives
// the remainder as one contiguous run of full pages. Virtual disks store such a run about 25% faster in blocks that
// were never written before.
func (d *directFile) writev(bufs [][]byte, off int64) error {
	left := length(bufs)
	d.grow(off + left)
	bodyBuf, headBuf := d.bounce[:len(d.bounce)-bounceAlign], d.bounce[len(d.bounce)-bounceAlign:]
	from := pieces{next: bufs}
	for left > 0 {
		var head []byte
		if left >= splitHeadMin {
			head = from.fill(headBuf[:-off&(bounceAlign-1)])
		}
		body := from.fill(bodyBuf)
		if err := d.write(head, body, off); err != nil {
			return err
		}
		n := int64(len(head) + len(body))
		off, left = off+n, left-n
	}
	return nil
}

// writesAtOnce reports whether the first size bytes of a write take one direct system call.
func (f *osFile) writesAtOnce(bufs [][]byte, off, size int64) bool {
	if !f.direct.canWrite(bufs, off) {
		return false
	}
	f.direct.grow(off + size)
	return size <= int64(len(f.direct.bounce)-bounceAlign)
}

// pieces reads several slices as one.
type pieces struct {
	now  []byte
	next [][]byte
}

// fill copies the next bytes into p and returns the filled part of p.
func (s *pieces) fill(p []byte) []byte {
	for filled := 0; ; s.now, s.next = s.next[0], s.next[1:] {
		n := copy(p[filled:], s.now)
		s.now, filled = s.now[n:], filled+n
		if filled == len(p) || len(s.next) == 0 {
			return p[:filled]
		}
	}
}

// grow sets up the bounce buffer for a write that ends at file offset end. It uses a huge page only after the writes
// have passed offset bounceMin, so that a rarely used file needs little memory.
func (d *directFile) grow(end int64) {
	size := bounceMax
	if end <= bounceMin {
		size = bounceMin
	}
	if len(d.bounce) >= size {
		return
	}
	if p, ok := bounces.Get().(*[]byte); ok && len(*p) >= size {
		d.bounce = *p
		return
	}
	if size == bounceMax {
		d.bounce = machine.HugePage()
		return
	}
	raw := make([]byte, bounceMin+bounceAlign)
	skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(raw))) & (bounceAlign - 1))
	d.bounce = raw[skip : skip+bounceMin : skip+bounceMin]
}

// write writes head followed by body at off. After a short write it continues with the remainder, provided that the
// remainder is still aligned.
func (d *directFile) write(head, body []byte, off int64) error {
	for len(body) > 0 {
		both := [][]byte{head, body}
		if len(head) == 0 {
			both = both[1:]
		}
		n, err := unix.Pwritev(d.fd, both, off)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return err
		}
		if n == 0 || int64(n)%d.align != 0 {
			return io.ErrShortWrite
		}
		h := min(n, len(head))
		head, body, off = head[h:], body[n-h:], off+int64(n)
	}
	return nil
}

func (d *directFile) close() {
	if d.f == nil {
		return
	}
	d.f.Close()
	if p := d.bounce; p != nil {
		d.bounce = nil
		bounces.Put(&p)
	}
}
