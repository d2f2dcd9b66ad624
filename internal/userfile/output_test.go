package userfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"golang.org/x/sys/unix"
)

func put(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	if err := errors.Join(os.WriteFile(path, []byte(text), 0o600), os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
}

func want(t *testing.T, path, text string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != text {
		t.Errorf("%s holds %q, %v; want %q", path, got, err, text)
	}
}

// wantFiles checks that dir contains exactly the named files.
func wantFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	var got []string
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if err != nil || fmt.Sprint(got) != fmt.Sprint(names) {
		t.Errorf("%v, %v; want %v", got, err, names)
	}
}

// TestWritePreservesAttributes checks that writing to an existing path preserves symbolic links, permissions, the owner
// and hard links. A plain rename over the path would lose all of them.
func TestWritePreservesAttributes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	put(t, at("a"), "old", 0o640)
	if os.Getuid() == 0 {
		if err := os.Chown(at("a"), 1234, 4321); err != nil {
			t.Fatal(err)
		}
	}
	before, err := os.Stat(at("a"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Mkdir(at("below"), 0o755), os.Symlink("below/../a", at("link")),
		os.Symlink("below/new", at("early"))); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(CheckOutput(at("link")), Write(at("link"), []byte("new"))); err != nil {
		t.Fatal(err)
	}
	want(t, at("a"), "new")
	after, err := os.Stat(at("a"))
	if err != nil {
		t.Fatal(err)
	}
	was, is := before.Sys().(*syscall.Stat_t), after.Sys().(*syscall.Stat_t)
	if after.Mode() != before.Mode() || is.Uid != was.Uid || is.Gid != was.Gid {
		t.Errorf("%s of %d:%d has become %s of %d:%d", before.Mode(), was.Uid, was.Gid, after.Mode(), is.Uid, is.Gid)
	}
	if os.SameFile(before, after) {
		t.Error("the file was overwritten in place, so a reader could see partial contents")
	}
	if to, err := os.Readlink(at("link")); err != nil || to != "below/../a" {
		t.Errorf("the link has become %q, %v", to, err)
	}
	if err := errors.Join(CheckOutput(at("early")), Write(at("early"), []byte("first"))); err != nil {
		t.Fatal(err)
	}
	want(t, at("below/new"), "first")
	if err := os.Link(at("a"), at("twin")); err != nil {
		t.Fatal(err)
	}
	if err := Write(at("a"), []byte("both")); err != nil {
		t.Fatal(err)
	}
	want(t, at("twin"), "both")
	if err := Copy(at("own"), strings.NewReader("private"), 0o600); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(at("own")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("a private file: %v, %v", info.Mode(), err)
	}
	wantFiles(t, dir, "a", "below", "early", "link", "own", "twin")
}

// TestWriteToPipesAndDevices checks that a pipe or device is written to, not replaced by a regular file. Otherwise
// running -o /dev/null as root would break /dev/null for the entire machine.
func TestWriteToPipesAndDevices(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pipe, device, full := filepath.Join(dir, "pipe"), filepath.Join(dir, "null"), filepath.Join(dir, "full")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := CheckOutput(pipe); err != nil {
		t.Errorf("Check rejected a pipe that has no reader yet: %v", err)
	}
	got := make(chan string, 1)
	go func() {
		text, err := os.ReadFile(pipe)
		got <- fmt.Sprint(string(text), err)
	}()
	long := strings.Repeat("more than a pipe holds", 1<<13)
	if err := Write(pipe, []byte(long)); err != nil {
		t.Fatal(err)
	}
	if text := <-got; text != long+"<nil>" {
		t.Errorf("the reader got %d bytes of %d", len(text), len(long))
	}
	isStill(t, pipe, fs.ModeNamedPipe)
	p, err := resolve(pipe)
	if err != nil {
		t.Fatal(err)
	}
	if f, err := p.open(0); err == nil || !strings.Contains(err.Error(), "has no reader") {
		t.Errorf("a pipe without a reader: %v, %v", f, err)
	}
	if err := errors.Join(unix.Mknod(device, unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))),
		unix.Mknod(full, unix.S_IFCHR|0o666, int(unix.Mkdev(1, 7)))); err != nil {
		t.Skipf("no devices can be made here: %v", err)
	}
	if err := CheckOutput(device); err != nil {
		t.Skipf("devices do not work here: %v", err)
	}
	if err := Write(device, []byte("x")); err != nil {
		t.Error(err)
	}
	if err := Write(full, []byte("x")); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("a full device: %v", err)
	}
	isStill(t, device, fs.ModeCharDevice)
	isStill(t, full, fs.ModeCharDevice)
	wantFiles(t, dir, "full", "null", "pipe")
}

func isStill(t *testing.T, path string, kind fs.FileMode) {
	t.Helper()
	if info, err := os.Lstat(path); err != nil || info.Mode()&kind == 0 {
		t.Errorf("%s has become %v, %v", path, info.Mode(), err)
	}
}

// TestWriteToDescriptors checks that writing to /dev/fd/N continues at the descriptor's offset. Reopening the file
// would overwrite earlier output.
func TestWriteToDescriptors(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "x")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString("before "); err != nil {
		t.Fatal(err)
	}
	path := fmt.Sprintf("/dev/fd/%d", f.Fd())
	if err := errors.Join(CheckOutput(path), Write(path, []byte("here "))); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(f, "after"); err != nil {
		t.Fatal(err)
	}
	want(t, name, "before here after")
	r, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := CheckOutput(fmt.Sprintf("/proc/self/fd/%d", r.Fd())); err == nil {
		t.Error("Check accepted a read-only descriptor")
	}
}

// TestCheck checks that CheckOutput rejects the paths that Write would fail on, so that the user finds out before the run
// instead of after it. It uses /proc as a directory in which not even root can create a file.
func TestCheck(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	put(t, at("file"), "kept", 0o600)
	if err := errors.Join(os.Symlink("loop", at("loop")), os.Symlink("/proc/x", at("proc")),
		os.Mkdir(at("dir"), 0o755)); err != nil {
		t.Fatal(err)
	}
	for path, why := range map[string]string{
		"/proc/x": "no file can be made in /proc", at("proc"): "no file can be made in /proc",
		at("none/x"): "there is no directory " + at("none"),
		dir:          "is a directory", at("dir/"): "is a directory", at("file/x"): "not a directory",
		at("loop"): "links",
	} {
		if err := CheckOutput(path); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v; want %q", path, err, why)
		}
	}
	for path, why := range map[string]string{"/proc/a/b": "no file can be made in /proc",
		at("file"): "is not a directory", at("file/x"): "not a directory", at("proc"): "link"} {
		if err := CheckOutputDir(path); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("directory %s: %v; want %q", path, err, why)
		}
	}
	for _, path := range []string{at("new"), at("file"), at("dir/new")} {
		if err := CheckOutput(path); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
	if err := errors.Join(CheckOutputDir(at("dir")), CheckOutputDir(at("dir/a/b"))); err != nil {
		t.Error(err)
	}
	want(t, at("file"), "kept")
	wantFiles(t, dir, "dir", "file", "loop", "proc")
	wantFiles(t, at("dir"))
}

// TestSame checks that Same recognizes different names for one file. Otherwise one output would silently replace
// another.
func TestSame(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	put(t, at("a"), "", 0o600)
	if err := errors.Join(os.Mkdir(at("dir"), 0o755), os.Link(at("a"), at("hard")), os.Symlink(dir, at("here")),
		os.Symlink("dir/none", at("soft"))); err != nil {
		t.Fatal(err)
	}
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	relative, err := filepath.Rel(here, at("x"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{at("a"), at("dir") + "/../a", true}, {at("a"), at("hard"), true}, {at("here/a"), at("a"), true},
		{at("soft"), at("here/dir/none"), true},
		{at("x"), at("here/x"), true}, {at("x"), relative, true}, {at("x"), at("y"), false}, {at("a"), at("x"), false},
		{"/dev/null", "/dev/null", false},
	} {
		if got := Same(c.a, c.b); got != c.same {
			t.Errorf("%s and %s: %v", c.a, c.b, got)
		}
	}
}

// TestFailureKeepsFile checks that a file keeps its contents if producing the new ones fails, whatever links it has.
// It also checks that an overwritten file gets exactly the new contents, and that Replace spares other hard links.
func TestFailureKeepsFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	put(t, at("a"), "good", 0o600)
	put(t, at("single"), "good", 0o600)
	if err := errors.Join(os.Link(at("a"), at("hard")), os.Symlink("a", at("soft"))); err != nil {
		t.Fatal(err)
	}
	broken := errors.New("broken")
	for _, write := range []func(string, io.Reader, fs.FileMode) error{Copy, Replace} {
		for _, name := range []string{"a", "single", "soft"} {
			src := io.MultiReader(strings.NewReader("half of it"), iotest.ErrReader(broken))
			if err := write(at(name), src, 0o600); !errors.Is(err, broken) {
				t.Errorf("%s: %v", name, err)
			}
			want(t, at(name), "good")
		}
	}
	for _, text := range []string{"much longer", "short"} {
		if err := Write(at("soft"), []byte(text)); err != nil {
			t.Fatal(err)
		}
		want(t, at("hard"), text)
	}
	if err := Replace(at("soft"), strings.NewReader("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	want(t, at("a"), "new")
	want(t, at("hard"), "short")
	wantFiles(t, dir, "a", "hard", "single", "soft")
}

// A kill during an overwrite would destroy the only good copy, so Replace must fail if it cannot rename.
func TestReplaceNeverOverwrites(t *testing.T) {
	if os.Getuid() == 0 { // root may write to any directory
		cmd := exec.Command("/proc/self/exe", "-test.run", t.Name())
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 61001, NoSetGroups: true}}
		cmd.Dir = "/"
		cmd.Env = []string{}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "a")
	put(t, path, "good", 0o600)
	if err := os.Chmod(dir, 0o500); err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(dir, 0o700)
	if err := Replace(path, strings.NewReader("new"), 0o600); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("in a read-only directory: %v", err)
	}
	want(t, path, "good")
	if err := Write(path, []byte("results")); err != nil {
		t.Error(err)
	}
	want(t, path, "results")
}
