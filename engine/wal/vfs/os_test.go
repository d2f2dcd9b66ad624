package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// TestOSWritev writes more buffers than one system call accepts, including empty ones, and checks that none is lost or
// duplicated. In production, such a bug would only show at the next restart.
func TestOSWritev(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	if err := OS().MkdirAll(dir); err != nil {
		t.Fatal(err)
	}
	f, err := OS().Create(filepath.Join(dir, "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const size = 1 << 20
	if err := f.Preallocate(size + 100); err != nil {
		t.Fatal(err)
	}
	var bufs [][]byte
	var want []byte
	for i := range 3000 {
		b := bytes.Repeat([]byte{byte(i)}, i%97)
		bufs, want = append(bufs, b), append(want, b...)
	}
	if err := f.Writev(bufs, 1000); err != nil {
		t.Fatal(err)
	}
	if err := f.Datasync(); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, 1000); err != nil || !bytes.Equal(got, want) {
		t.Errorf("read back: %v, equal %v", err, bytes.Equal(got, want))
	}
	if n, err := f.Size(); err != nil || n != size+100 {
		t.Errorf("size %d, %v", n, err)
	}
	if n := testing.AllocsPerRun(20, func() { f.Writev(bufs, 0) }); n != 0 {
		t.Errorf("Writev: %v allocs", n)
	}
	if err := f.Writev(nil, 0); err != nil {
		t.Errorf("nothing to write: %v", err)
	}
}

// TestOSErrors checks that failed operations return errors that wrap the cause.
func TestOSErrors(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "f")
	if err := os.WriteFile(name, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OS().Create(name); !errors.Is(err, fs.ErrExist) {
		t.Errorf("create: %v", err)
	}
	f, err := OS().OpenRead(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Writev([][]byte{{1}}, 0); err == nil {
		t.Error("wrote to a file opened for reading")
	}
	if _, err := OS().List(filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("list: %v", err)
	}
	if err := OS().SyncDir(filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("sync: %v", err)
	}
	if p, err := ReadFile(OS(), name); err != nil || string(p) != "x" {
		t.Errorf("%q, %v", p, err)
	}
}
