package testutil

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// 'make tags' publishes the releases in the manual's table. If one were missing from Releases, no test would check that
// later builds are compatible with it.
func TestCommitsMatchTheTable(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/formats.md")
	if err != nil {
		t.Fatal(err)
	}
	var table []string
	for _, row := range regexp.MustCompile(`(?m)^\| v[0-9.]+ \| ([0-9a-f]+) \|$`).FindAllSubmatch(page, -1) {
		table = append(table, string(row[1]))
	}
	if !slices.Equal(table, Releases) {
		t.Errorf("the table has %v, but Releases has %v", table, Releases)
	}
}

// TestMakeTags runs 'make tags' in a scratch repository. It must tag the commits in the table, and must fail if it
// finds no row, if a commit is missing, or if a tag names another commit.
func TestMakeTags(t *testing.T) {
	// Without this, git would use the user's configuration, or the repository of a hook that runs the tests.
	env := []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_AUTHOR_NAME=a", "GIT_COMMITTER_NAME=a",
		"EMAIL=a@example.com"}
	dir := t.TempDir()
	run := func(program string, args ...string) (string, error) {
		cmd := exec.Command(program, args...)
		cmd.Dir, cmd.Env = dir, env
		out, err := cmd.CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	git := func(args string) string {
		t.Helper()
		out, err := run("git", strings.Fields(args)...)
		if err != nil {
			t.Fatalf("git %s: %v\n%s", args, err, out)
		}
		return out
	}
	makefile, err := filepath.Abs("../../../Makefile")
	if err == nil {
		_, err = os.Stat(makefile) // tells the test cache about the file
	}
	page := filepath.Join(dir, "docs/reference/formats.md")
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(page), 0o700)); err != nil {
		t.Fatal(err)
	}
	git("init")
	git("commit --allow-empty -m first")
	git("commit --allow-empty -m second")
	first, second := git("rev-parse HEAD~"), git("rev-parse HEAD")
	table := fmt.Sprintf("| v0.1.0 | %.8s |\n| v0.2.0 | %.8s |\n", first, second)
	tagged := first + "\n" + second
	for _, x := range []struct {
		table, says, tagged string
		works               bool
	}{
		{"| 0.1.0 | " + first + " |\n", "has no row", "", false},
		{"| v0.1.0 | 0000000a |\n" + table, "fatal", "", false},
		{table, "git push origin v0.2.0", tagged, true},
		{table, "git push origin v0.2.0", tagged, true}, // a repetition
		{"| v0.1.0 | " + second + " |\n", "the tag v0.1.0 exists", tagged, false},
	} {
		if err := os.WriteFile(page, []byte(x.table), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := run("make", "-s", "-f", makefile, "tags")
		if got := git("tag --format=%(*objectname)"); (err == nil) != x.works || !strings.Contains(out, x.says) ||
			got != x.tagged {
			t.Errorf("%q: %v, with tags at %q\n%s", x.table, err, got, out)
		}
	}
}
