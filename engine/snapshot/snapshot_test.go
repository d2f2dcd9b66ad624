package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

var testMeta = Meta{Cluster: 0xC1, Group: 3, Slot: 42, Ballot: wire.NewBallot(7, 2), Checksum: 0xC5, Notes: "notes"}

func writeBody(p []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		for len(p) > 0 { // write in pieces of varying size
			n := min(len(p), 1+len(p)/3)
			if _, err := w.Write(p[:n]); err != nil {
				return err
			}
			p = p[n:]
		}
		return nil
	}
}

func mustWrite(t testing.TB, fs FS, dir string, m Meta, body []byte) string {
	t.Helper()
	path, _, err := Write(fs, dir, m, writeBody(body))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func readBody(f *File) ([]byte, error) {
	r, err := f.Open()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func randomBody(seed uint64, n int) []byte {
	rng := rand.New(rand.NewPCG(seed, 1))
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(rng.Uint32() >> 28) // only 4 random bits per byte, so that the body is compressible
	}
	return p
}

// TestWriteThenLatestReturnsTheBody checks that empty, small and large bodies read back unchanged with the correct
// sizes, and that Latest ignores other groups' files.
func TestWriteThenLatestReturnsTheBody(t *testing.T) {
	dir := t.TempDir()
	for i, n := range []int{0, 1, 1000, 3 << 20} {
		m := testMeta
		m.Slot += wire.Slot(i)
		body := randomBody(uint64(n), n)
		path, size, err := Write(nil, dir, m, writeBody(body))
		if err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil || info.Size() != size {
			t.Fatalf("size %d, file has %v, %v", size, info.Size(), err)
		}
		if info.Mode().Perm() != 0o600 {
			t.Errorf("mode %v: others could read what clients have stored", info.Mode())
		}
		other := m
		other.Group, other.Slot = 4, 1<<40
		mustWrite(t, nil, dir, other, []byte("other group"))
		f, err := Latest(nil, dir, m.Cluster, m.Group)
		if err != nil {
			t.Fatal(err)
		}
		if f.Meta != m || f.Size != size || f.Raw != int64(n) || f.Path != path {
			t.Fatalf("got %+v, want %+v of %d bytes", f, m, size)
		}
		got, err := readBody(f)
		if err != nil || !bytes.Equal(got, body) {
			t.Fatalf("body of %d bytes: got %d bytes, %v", n, len(got), err)
		}
	}
}

// TestEveryTruncationIsRefused checks that Verify refuses a file truncated to any length, or extended by one byte.
func TestEveryTruncationIsRefused(t *testing.T) {
	dir := t.TempDir()
	path := mustWrite(t, nil, dir, testMeta, randomBody(1, 300))
	original, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for n := range len(original) {
		if err := os.WriteFile(path, original[:n], 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := Verify(nil, path); !errors.Is(err, errCut) {
			t.Fatalf("cut to %d of %d bytes: %v", n, len(original), err)
		}
	}
	if err := os.WriteFile(path, append(original, 0), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(nil, path); !errors.Is(err, errCut) {
		t.Fatalf("one byte too many: %v", err)
	}
}

// TestEveryBitFlipIsRefused flips each bit of a file in turn, to catch bytes that no checksum covers. Verify must
// return an *Error that names the file. Reading a File that was verified before the flip must fail too.
func TestEveryBitFlipIsRefused(t *testing.T) {
	testutil.Slow(t)
	dir := t.TempDir()
	path := mustWrite(t, nil, dir, testMeta, []byte("a small body, a small body"))
	good, err := Verify(nil, path)
	if err != nil {
		t.Fatal(err)
	}
	original, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range len(original) * 8 {
		bad := bytes.Clone(original)
		bad[i/8] ^= 1 << (i % 8)
		if err := os.WriteFile(path, bad, 0o644); err != nil {
			t.Fatal(err)
		}
		_, err := Verify(nil, path)
		var e *Error
		if !errors.As(err, &e) || e.File != path || !errors.Is(err, errDamaged) && !errors.Is(err, errCut) {
			t.Fatalf("bit %d: %v", i, err)
		}
		if got, err := readBody(good); err == nil {
			t.Fatalf("bit %d flipped after Verify: read %q without an error", i, got)
		}
	}
}

// TestLatestFallsBackToTheNextOlderGoodFile damages the newest snapshot in each way listed in docs/reference/faults.md
// F27, and checks that Latest reports it and returns the older snapshot.
func TestLatestFallsBackToTheNextOlderGoodFile(t *testing.T) {
	old := testMeta
	newer := old
	newer.Slot += 10
	foreign := newer
	foreign.Cluster++
	spoil := map[string]struct {
		reason error
		do     func(t *testing.T, dir, path string)
	}{
		"cut": {errCut, func(t *testing.T, dir, path string) {
			if err := os.Truncate(path, 100); err != nil {
				t.Fatal(err)
			}
		}},
		"stale": {errStale, func(t *testing.T, dir, path string) {
			mustCopy(t, filepath.Join(dir, Name(old.Group, old.Slot)), path)
		}},
		"foreign": {errForeign, func(t *testing.T, dir, path string) { mustWrite(t, nil, dir, foreign, []byte("x")) }},
		"version": {ErrVersion, func(t *testing.T, dir, path string) { rewriteVersion(t, path) }},
		"empty": {errCut, func(t *testing.T, dir, path string) {
			if err := os.Truncate(path, 0); err != nil {
				t.Fatal(err)
			}
		}},
	}
	for name, s := range spoil {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			mustWrite(t, nil, dir, old, []byte("old"))
			path := mustWrite(t, nil, dir, newer, []byte("new"))
			s.do(t, dir, path)
			f, err := Latest(nil, dir, old.Cluster, old.Group)
			if err != nil {
				t.Fatal(err)
			}
			if f.Meta != old || len(f.Refused) != 1 || !errors.Is(f.Refused[0], s.reason) {
				t.Fatalf("got %+v, refused %v", f.Meta, f.Refused)
			}
			if !strings.Contains(f.Refused[0].Error(), path) {
				t.Fatalf("%q does not name %s", f.Refused[0], path)
			}
			if got, err := readBody(f); err != nil || string(got) != "old" {
				t.Fatalf("%q, %v", got, err)
			}
		})
	}
}

func mustCopy(t *testing.T, from, to string) {
	t.Helper()
	p, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(to, p, 0o644); err != nil {
		t.Fatal(err)
	}
}

// rewriteVersion increments the format version in the file's header and fixes the header's checksum.
func rewriteVersion(t *testing.T, path string) {
	t.Helper()
	p, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	le.PutUint32(p[8:], version+1)
	fixHeader(p)
	if err := os.WriteFile(path, p, 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestLatestTellsNoneFromAllBad checks that Latest distinguishes a directory with only invalid snapshots from an empty
// one. Otherwise a replica would start without its state.
func TestLatestTellsNoneFromAllBad(t *testing.T) {
	dir := t.TempDir()
	if _, err := Latest(nil, dir, 1, 1); !errors.Is(err, ErrNone) {
		t.Fatalf("empty directory: %v", err)
	}
	path := mustWrite(t, nil, dir, testMeta, nil)
	if err := os.Truncate(path, 3); err != nil {
		t.Fatal(err)
	}
	_, err := Latest(nil, dir, testMeta.Cluster, testMeta.Group)
	var all *AllRefusedError
	if !errors.As(err, &all) || !errors.Is(err, errCut) || errors.Is(err, ErrNone) {
		t.Fatalf("only a bad file: %v", err)
	}
	if _, err := Latest(nil, filepath.Join(dir, "absent"), 1, 1); err == nil || errors.Is(err, ErrNone) {
		t.Fatalf("absent directory: %v", err)
	}
}

// TestWriteReportsEveryFailure checks that Write returns the error of a failing disk or body function, and leaves no
// incomplete file under the final name.
func TestWriteReportsEveryFailure(t *testing.T) {
	boom := errors.New("boom")
	for _, op := range []string{"create", "writev", "sync", "rename", "syncdir"} {
		fs := newMemFS()
		fs.SetHook(func(o memfs.Op) error {
			if o.Kind == op {
				return boom
			}
			return nil
		})
		if _, _, err := Write(fs, "d", testMeta, writeBody([]byte("x"))); !errors.Is(err, boom) {
			t.Fatalf("%s fails: %v", op, err)
		}
		if f, err := Latest(fs, "d", testMeta.Cluster, testMeta.Group); err == nil {
			t.Fatalf("%s failed, yet there is %s", op, f.Path)
		}
	}
	fs := newMemFS()
	if _, _, err := Write(fs, "d", testMeta, func(io.Writer) error { return boom }); !errors.Is(err, boom) {
		t.Fatalf("body fails: %v", err)
	}
	if names, _ := fs.List("d"); len(names) != 0 {
		t.Fatalf("left over: %v", names)
	}
}

// TestRemoveOlderKeepsTheRest checks that RemoveOlder removes exactly the older snapshots of the given group.
func TestRemoveOlderKeepsTheRest(t *testing.T) {
	dir := t.TempDir()
	for s := wire.Slot(1); s <= 4; s++ {
		mustWrite(t, nil, dir, Meta{Cluster: 1, Group: 1, Slot: s}, nil)
		mustWrite(t, nil, dir, Meta{Cluster: 1, Group: 2, Slot: s}, nil)
	}
	if err := RemoveOlder(nil, dir, 1, 3); err != nil {
		t.Fatal(err)
	}
	for g, want := range map[wire.GroupID]string{1: "[4 3]", 2: "[4 3 2 1]"} {
		slots, err := listSlots(osFS{}, dir, g)
		if err != nil || fmt.Sprint(slots) != want {
			t.Fatalf("group %d has %v, want %s, %v", g, slots, want, err)
		}
	}
}

// TestNamesParseBack checks that file names parse back to the values they were built from, and that other names are
// rejected.
func TestNamesParseBack(t *testing.T) {
	for _, s := range []wire.Slot{0, 1, 1 << 63, ^wire.Slot(0)} {
		g, got, ok := ParseName(Name(7, s))
		if !ok || g != 7 || got != s {
			t.Fatalf("%s: %d %d %v", Name(7, s), g, got, ok)
		}
		_, got, total, ok := parsePartName(partName(7, s, 123))
		if !ok || got != s || total != 123 {
			t.Fatalf("%s: %d %d %v", partName(7, s, 123), got, total, ok)
		}
	}
	for _, bad := range []string{"", "snap-", "snap-1-1", Name(1, 1) + ".tmp", "x" + Name(1, 1), partName(1, 1, 5),
		"snap--1-2"} {
		if _, _, ok := ParseName(bad); ok {
			t.Fatalf("%q parses", bad)
		}
	}
}

// TestCleanMakesDurableWhatLatestFound crashes the process between a snapshot's rename and the directory sync. The next
// process starts from that snapshot, so Clean must make its name survive a power loss.
func TestCleanMakesDurableWhatLatestFound(t *testing.T) {
	fs := newMemFS()
	mustWrite(t, fs, "d", metaOf(1), bodyOf(1))
	fs.SetHook(func(op memfs.Op) error {
		if op.Kind == "syncdir" || op.Kind == "remove" { // a crashed process cannot clean up
			return memfs.ErrCrashed
		}
		return nil
	})
	if _, _, err := Write(fs, "d", metaOf(2), writeBody(bodyOf(2))); !errors.Is(err, memfs.ErrCrashed) {
		t.Fatal(err)
	}
	fs.Reboot()
	if f, err := latest(fs); err != nil || f.Meta.Slot != 2 {
		t.Fatalf("%+v, %v", f, err)
	}
	if err := Clean(fs, "d", testMeta.Group, 2); err != nil {
		t.Fatal(err)
	}
	fs.PowerLoss(memfs.LoseAll, 0)
	if f, err := latest(fs); err != nil || f.Meta.Slot != 2 {
		t.Fatalf("after the power loss: %+v, %v", f, err)
	}
}

// TestPartOfAFailedSyncIsNotKept checks that Close removes a part file that it could not sync. Otherwise the next
// process would resume from it, its own sync would succeed without writing anything, and it would install a snapshot
// that is not on disk.
func TestPartOfAFailedSyncIsNotKept(t *testing.T) {
	_, original := source(t, testMeta, randomBody(6, 5000))
	fs := newMemFS()
	r := receiver(fs, "d")
	if _, err := r.Chunk(testMeta.Slot, uint64(len(original)), 0, original[:1000]); err != nil {
		t.Fatal(err)
	}
	boom := errors.New("boom")
	fs.SetHook(func(op memfs.Op) error {
		if op.Kind == "sync" {
			return boom
		}
		return nil
	})
	if err := r.Close(); !errors.Is(err, boom) {
		t.Fatalf("close: %v", err)
	}
	if names, err := fs.List("d"); err != nil || len(names) != 0 {
		t.Fatalf("left over: %v, %v", names, err)
	}
}
