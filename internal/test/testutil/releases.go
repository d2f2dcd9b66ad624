package testutil

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// This file lists the released commits, and extracts and builds them for tests.

// Releases lists the releases, oldest first. Every later build must open the data of all of them.
var Releases = []string{
	"994317a",
	"ba983e5",
	"f9f75f0a",
	"89d753ca",
	"67339fb4",
	"801ef620",
	"b925f08d",
	"a479e057",
	"9649f3bd",
}

// Last is the only release beside which this build runs. BeforeLast is the newest one that it refuses.
var (
	Last       = Releases[len(Releases)-1]
	BeforeLast = Releases[len(Releases)-2]
)

// checkout returns the root of the repository.
func checkout(t testing.TB) string {
	t.Helper()
	out, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		t.Fatalf("releases come from the repository's history, but this is not a git checkout (%v); use 'git clone'", err)
	}
	return strings.TrimSpace(string(out))
}

// ExtractRelease writes the files of a commit to a temporary directory and returns its path. It fails the test if the
// repository's history lacks the commit.
func ExtractRelease(t testing.TB, commit string) string {
	t.Helper()
	root := checkout(t)
	if exec.Command("git", "-C", root, "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Fatalf("the history lacks release %s, as in a shallow clone; get it with 'git fetch --unshallow'", commit)
	}
	archive, tree := filepath.Join(t.TempDir(), "release.tar"), t.TempDir()
	Run(t, root, "git", "archive", "--format=tar", "-o", archive, commit, ":!results")
	Run(t, tree, "tar", "-xf", archive)
	return tree
}

// BuildRelease returns the path of the paxbench command of a commit. The binary stays in the directory .test, and a lock
// keeps concurrent tests from building it more than once.
func BuildRelease(t testing.TB, commit string) string {
	t.Helper()
	tree, root := ExtractRelease(t, commit), checkout(t)
	dir := filepath.Join(root, ".test", strings.TrimSpace(Run(t, root, "git", "rev-parse", commit)))
	if err := os.MkdirAll(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	lock, err := os.Open(dir)
	if err == nil {
		defer lock.Close()
		err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
	}
	if err != nil {
		t.Fatal(err)
	}
	// Without -trimpath, the temporary directory would be part of the build cache's keys.
	Run(t, tree, "go", "build", "-trimpath", "-o", dir, "./cmd/paxbench") // does nothing if the binary is up to date
	return filepath.Join(dir, "paxbench")
}

// Run runs a program in dir and returns its standard output. It fails the test if the program fails.
func Run(t testing.TB, dir, program string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}
