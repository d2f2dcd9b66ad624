// Package compat checks that a program that follows the last release's manual keeps working. promised.txt lists what that
// manual shows, and breaks.txt what has changed since. After a release, this rewrites both:
//
//	TEST_LONG=1 go test ./internal/test/compat -update
package compat

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

var update = flag.Bool("update", false, "promise what the manual shows today, and clear the breaks")

const (
	root         = "../../.."
	promisedHead = "# What the last release's manual shows. Only a release changes it, or a new name for the type of a json line.\n"
	breaksHead   = "# The lines of promised.txt that no longer hold. Each is followed by \" => \" and by words of its upgrade step,\n" +
		"# which must be under \"Unreleased\" in CHANGELOG.md.\n"
)

// A refactoring can remove or change a name that no test uses, but users' programs do.
func TestPromises(t *testing.T) {
	testutil.Long(t)
	promised := entries(read(t, "promised.txt"))
	names := goNames(t)
	others := slices.Concat(commandsAndMetrics(t), routes(t), jsonFields(t))
	if *update {
		shown := shownInManual(t, promised, names, others)
		write(t, "promised.txt", promisedHead+strings.Join(shown, "\n")+"\n")
		write(t, "breaks.txt", breaksHead)
		return
	}
	_, unreleased, _ := strings.Cut(read(t, root+"/CHANGELOG.md"), "\n## Unreleased\n")
	unreleased, _, _ = strings.Cut(unreleased, "\n## ")
	for _, problem := range check(promised, slices.Concat(names, others), entries(read(t, "breaks.txt")), unreleased) {
		t.Error(problem)
	}
	t.Logf("%d promises", len(promised))
}

// check returns a problem for each promise that is broken without an upgrade step, and for each break that is none.
func check(promised, today, breaks []string, changelog string) (problems []string) {
	var accepted []string
	for _, entry := range breaks {
		promise, step, _ := strings.Cut(entry, " => ")
		accepted = append(accepted, promise)
		switch {
		case !slices.Contains(promised, promise) || slices.Contains(today, promise):
			problems = append(problems, fmt.Sprintf("%s: this is no break; remove it from breaks.txt", promise))
		case step == "" || !strings.Contains(changelog, step):
			problems = append(problems, fmt.Sprintf("%s: the changelog lacks the upgrade step %q", promise, step))
		}
	}
	for _, promise := range promised {
		if !slices.Contains(today, promise) && !slices.Contains(accepted, promise) {
			problems = append(problems, fmt.Sprintf("%s: this is gone or has changed; restore it, or add it to breaks.txt", promise))
		}
	}
	return problems
}

// A check that passed a silent break, or a break without an upgrade step, would protect nothing.
func TestCheckCanFail(t *testing.T) {
	promised := []string{"go p.F func()", "flag run --x"}
	today := []string{"go p.F func(int)", "flag run --x", "flag run --new"}
	for entry, want := range map[string]string{
		"":                           "go p.F func(): this is gone",
		"go p.F func()":              "lacks the upgrade step",
		"go p.F func() => Call G":    "lacks the upgrade step",
		"flag run --x => Pass a 0":   "no break",
		"go p.F func() => Pass a 0":  "",
		"go p.Other var => Pass a 0": "no break",
	} {
		got := strings.Join(check(promised, today, entries(entry), "- Pass a 0 to `F`."), "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("with the break %q: got %q, want %q", entry, got, want)
		}
	}
}

// entries returns the lines of a list, without its comments.
func entries(text string) []string {
	return slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
