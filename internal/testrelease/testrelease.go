// Package testrelease lists the released commits, and extracts and builds them for tests.
package testrelease

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Commits lists the releases, oldest first. Every later build must stay compatible with all of them.
var Commits = []string{
	"994317a",
	"ba983e5",
}

// Extract writes the files of a commit to a temporary directory and returns its path. It fails the test if the
// repository's history lacks the commit.
func Extract(t testing.TB, commit string) string {
	t.Helper()
	out, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		t.Fatalf("release %s comes from the repository's history, but this is not a git checkout (%v); use 'git clone'",
			commit, err)
	}
	root := strings.TrimSpace(string(out))
	if exec.Command("git", "-C", root, "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Fatalf("the history lacks release %s, as in a shallow clone; get it with 'git fetch --unshallow'", commit)
	}
	archive, tree := filepath.Join(t.TempDir(), "release.tar"), t.TempDir()
	Run(t, root, "git", "archive", "--format=tar", "-o", archive, commit, ":!results")
	Run(t, tree, "tar", "-xf", archive)
	return tree
}

// Build builds the paxbench command of a commit and returns the path of the binary.
func Build(t testing.TB, commit string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "paxbench")
	// Without -trimpath, the temporary directory would be part of the build cache's keys.
	Run(t, Extract(t, commit), "go", "build", "-trimpath", "-o", binary, "./cmd/paxbench")
	return binary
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
