//go:build !portable

package vfs

import (
	"bytes"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// TestAdvance checks that after a short write of any length, advance leaves exactly the unwritten bytes.
func TestAdvance(t *testing.T) {
	pieces := [][]byte{[]byte("a"), []byte("bcd"), []byte("ef"), []byte("ghijk")}
	whole := bytes.Join(pieces, nil)
	for n := range len(whole) + 1 {
		var iov []unix.Iovec
		for _, p := range pieces {
			v := unix.Iovec{Base: unsafe.SliceData(p)}
			v.SetLen(len(p))
			iov = append(iov, v)
		}
		var rest []byte
		for _, v := range advance(iov, uint64(n)) {
			rest = append(rest, unsafe.Slice(v.Base, v.Len)...)
		}
		if !bytes.Equal(rest, whole[n:]) {
			t.Errorf("%d written: %q is left, want %q", n, rest, whole[n:])
		}
	}
}

// TestReserve checks that reserve retries an interrupted fallocate, gives up without an error if the interruptions
// never stop, and reports a full disk.
func TestReserve(t *testing.T) {
	for name, c := range map[string]struct {
		interrupted int
		then, want  error
		calls       int
	}{
		"at once":             {0, nil, nil, 1},
		"interrupted twice":   {2, nil, nil, 3},
		"always interrupted":  {1 << 30, nil, nil, reserveTries},
		"then full":           {1, unix.ENOSPC, unix.ENOSPC, 2},
		"not known to the fs": {0, unix.EOPNOTSUPP, nil, 1},
	} {
		calls := 0
		err := reserve(func() error {
			if calls++; calls <= c.interrupted {
				return unix.EINTR
			}
			return c.then
		})
		if err != c.want || calls != c.calls {
			t.Errorf("%s: %v after %d calls", name, err, calls)
		}
	}
}
