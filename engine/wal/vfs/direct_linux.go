package vfs

import (
	"fmt"
	"io"
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/huge"
)

// directFile writes a file past the page cache, through a descriptor of its own. The zero value takes nothing.
type directFile struct {
	f      *os.File // nil: the file system cannot
	fd     int
	align  int64  // of offset and length
	bounce []byte // aligned memory in which pieces are put together
}

// Sizes of the memory in which a write is put together. The disk reads a huge page in one piece, and small pages one by one.
const (
	bounceMin = 256 << 10
	bounceMax = huge.PageBytes
)

// bounces holds such memory between one segment of a log and the next.
var bounces sync.Pool // of *[]byte, aligned to bounceAlign

const bounceAlign = 4096

// open prepares for direct writes to a file that is open. When anything is in the way the file is written as any other.
func (d *directFile) open(f *os.File) {
	var st unix.Statx_t
	if err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st); err != nil ||
		st.Mask&unix.STATX_DIOALIGN == 0 || st.Dio_offset_align == 0 || st.Dio_offset_align > bounceAlign || st.Dio_mem_align > bounceAlign {
		return
	}
	// Through /proc, not by name: the name may be another file's by now.
	g, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return
	}
	d.f, d.fd, d.align = g, int(g.Fd()), int64(st.Dio_offset_align)
}

// suits reports whether a write is aligned.
func (d *directFile) suits(bufs [][]byte, off int64) bool {
	return d.f != nil && off%d.align == 0 && length(bufs)%d.align == 0
}

func length(bufs [][]byte) (total int64) {
	for _, b := range bufs {
		total += int64(len(b))
	}
	return total
}

// headLeast is the size from which a write has its head apart.
const headLeast = 32 << 10

// writev copies the pieces together and writes them: one call to the kernel for about bounceMax bytes.
//
// The head of a large write, up to the file's next page, lies apart in memory. So the disk gets the rest as one piece of whole pages, which
// a virtual disk stores a quarter faster in blocks that were never written.
func (d *directFile) writev(bufs [][]byte, off int64) error {
	left := length(bufs)
	d.grow(off + left)
	room, apart := d.bounce[:len(d.bounce)-bounceAlign], d.bounce[len(d.bounce)-bounceAlign:]
	from := pieces{next: bufs}
	for left > 0 {
		var head []byte
		if left >= headLeast {
			head = from.fill(apart[:-off&(bounceAlign-1)])
		}
		body := from.fill(room)
		if err := d.write(head, body, off); err != nil {
			return err
		}
		n := int64(len(head) + len(body))
		off, left = off+n, left-n
	}
	return nil
}

// pieces reads several slices as one.
type pieces struct {
	now  []byte
	next [][]byte
}

// fill copies the next bytes into p, and returns the part of p that they take.
func (s *pieces) fill(p []byte) []byte {
	for filled := 0; ; s.now, s.next = s.next[0], s.next[1:] {
		n := copy(p[filled:], s.now)
		s.now, filled = s.now[n:], filled+n
		if filled == len(p) || len(s.next) == 0 {
			return p[:filled]
		}
	}
}

// grow gets the memory for a write that ends at this offset. A file that is hardly used does without a huge page.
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
		d.bounce = huge.Page()
		return
	}
	raw := make([]byte, bounceMin+bounceAlign)
	skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(raw))) & (bounceAlign - 1))
	d.bounce = raw[skip : skip+bounceMin : skip+bounceMin]
}

// write writes head and body. What the kernel wrote of them is asked for no more; the rest is, as far as it is still aligned.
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
