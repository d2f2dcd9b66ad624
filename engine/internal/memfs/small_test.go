package memfs

import (
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// TestReplaceSmall checks that vfs.ReplaceSmall works on a full disk, so that a node can still restart there. It also
// checks that vfs.ReadSmall returns the exact content of both padded and unpadded files.
func TestReplaceSmall(t *testing.T) {
	m := New()
	do(t, m.MkdirAll("/d"))
	f := mustCreate(t, m, "/d/f")
	do(t, f.Writev([][]byte{[]byte("of an earlier build\nsum 1\n")}, 0))
	read := func(want string) {
		t.Helper()
		if p, err := vfs.ReadSmall(m, "/d/f", 1<<16); err != nil || string(p) != want {
			t.Fatalf("%q, %v; want %q", p, err, want)
		}
	}
	read("of an earlier build\nsum 1\n")
	do(t, vfs.ReplaceSmall(m, "/d/f", []byte("first\nsum 2\n")))
	read("first\nsum 2\n")
	grows := func(op Op) error {
		size := 0
		if p, err := m.sizeOf(op.Name); err == nil {
			size = p
		}
		if op.Kind == "create" || op.Kind == "writev" && op.Off+op.Len > int64(size) {
			return syscall.ENOSPC
		}
		return nil
	}
	m.SetHook(grows)
	do(t, vfs.ReplaceSmall(m, "/d/f", []byte("on a full disk\nsum 3\n")))
	read("on a full disk\nsum 3\n")
	m.SetHook(nil)
	long := strings.Repeat("a line of some length\n", 400)
	for _, text := range []string{long, "one line\n", long + "more\n", strings.Repeat("x", 4096-2) + "\n",
		strings.Repeat("x", 4096-1) + "\n"} {
		do(t, vfs.ReplaceSmall(m, "/d/f", []byte(text)))
		read(text)
	}
	do(t, vfs.ReplaceSmall(m, "/d/f", []byte("durable\n")))
	m.PowerLoss(LoseAll, 0)
	read("durable\n")
}

// sizeOf returns a file's size without taking the lock, so that hooks can call it.
func (m *FS) sizeOf(name string) (int, error) {
	if n := m.live[name]; n != nil {
		return len(n.live), nil
	}
	return 0, syscall.ENOENT
}
