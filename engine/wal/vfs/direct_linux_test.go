//go:build !portable

package vfs

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"
)

// TestDirectWrites compares random aligned and unaligned writes against a byte slice. It catches unaligned writes that
// are sent through direct I/O, direct and buffered writes that undo each other on the same page, and misplaced pieces
// of a long write.
func TestDirectWrites(t *testing.T) {
	const size = 4 << 20
	f, err := Direct().Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Preallocate(size); err != nil {
		t.Fatal(err)
	}
	direct := &f.(*osFile).direct
	if direct.f == nil {
		t.Log("this file system has no direct writes: only buffered writes are tested")
	}
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	model := make([]byte, size)
	past := 0
	for range 300 {
		n := 1 + rng.IntN(3000)
		if rng.IntN(20) == 0 {
			n = 1 + rng.IntN(3<<20)
		}
		off := rng.IntN(size - n - 8192)
		if rng.IntN(3) > 0 { // Align two out of three writes.
			mask := int(max(direct.align, SectorSize)) - 1
			off &^= mask
			n = (n + mask) &^ mask
		}
		p := make([]byte, n)
		for i := range p {
			p[i] = byte(rng.Uint32())
		}
		cut := rng.IntN(n + 1)
		bufs := [][]byte{p[:cut], nil, p[cut:]}
		if direct.canWrite(bufs, int64(off)) {
			past++
		}
		if err := f.Writev(bufs, int64(off)); err != nil {
			t.Fatalf("%d bytes at %d: %v", n, off, err)
		}
		copy(model[off:], p)
		if rng.IntN(10) == 0 {
			if err := f.Datasync(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if direct.f != nil && past < 100 {
		t.Errorf("%d of 300 writes were direct", past)
	}
	got := make([]byte, size)
	if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, model) {
		t.Errorf("content differs from what was written (%v)", err)
	}
}

// TestDirectAllocatesNothing checks that a direct write does not allocate in the steady state.
func TestDirectAllocatesNothing(t *testing.T) {
	// Disable the GC. It would empty the pools, and refilling them would count as allocations.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	f, err := Direct().Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Preallocate(1 << 20); err != nil {
		t.Fatal(err)
	}
	bufs := [][]byte{make([]byte, 5000), make([]byte, 3192)}
	if n := testing.AllocsPerRun(50, func() {
		if err := f.Writev(bufs, 8192); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestLargeFirstWrite checks that a large write switches to the large bounce buffer immediately. With the small buffer
// it would be split into many system calls.
func TestLargeFirstWrite(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	d := directFile{f: f, fd: int(f.Fd()), align: SectorSize, bounce: make([]byte, bounceMin)}
	defer f.Close()
	p := bytes.Repeat([]byte("seven b"), 1<<20)
	if err := d.writev([][]byte{p[:100], p[100:]}, SectorSize); err != nil || len(d.bounce) != bounceMax {
		t.Errorf("written through %d bytes: %v", len(d.bounce), err)
	}
	if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got[SectorSize:], p) {
		t.Errorf("content differs from what was written (%v)", err)
	}
}
