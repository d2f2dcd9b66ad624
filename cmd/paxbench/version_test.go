package main

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/cli"
)

// TestVersion checks that "paxbench version" and "paxbench --version" print the same line, and checks the line's
// format.
func TestVersion(t *testing.T) {
	t.Parallel()
	code, long, errs := call(nil, "version")
	if code != exitOK || !strings.HasPrefix(long, "paxbench ") || errs != "" {
		t.Errorf("version: exit %d, %q, %s", code, long, errs)
	}
	if code, flag, errs := call(nil, "--version"); code != exitOK || flag != long || errs != "" {
		t.Errorf("--version: exit %d, %q, version says %q; %s", code, flag, long, errs)
	}
	for want, got := range map[string]string{
		"paxbench v1.2.3 ":                          cli.VersionLine("v1.2.3", "", false),
		"paxbench v1.2.3 50bea44eef (modified) ":    cli.VersionLine("v1.2.3", "50bea44eef", true),
		"paxbench 50bea44eef go":                    cli.VersionLine("", "50bea44eef", false),
		"paxbench v0.0.0-20261218174156-50bea44 go": cli.VersionLine("v0.0.0-20261218174156-50bea44", "50bea44", false),
		"paxbench unknown commit go":                cli.VersionLine("", "", false),
	} {
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q does not begin with %q", got, want)
		}
	}
}

// TestErrorsNameTheProgramOnce checks that usage errors start with "paxbench: " and do not repeat the program's name.
func TestErrorsNameTheProgramOnce(t *testing.T) {
	t.Parallel()
	for _, line := range []string{
		"--xyzzy", "-z", "xyzzy", "run xyzzy", "run --xyzzy", "run --nodes", "version xyzzy", "probe xyzzy",
		"wal --xyzzy", "sim xyzzy", "help xyzzy", "scenario", "compare a b c",
	} {
		code, _, errs := call(nil, strings.Fields(line)...)
		first, _, _ := strings.Cut(errs, "\n")
		if code != exitUsage || !strings.HasPrefix(first, "paxbench: ") || strings.Count(first, "paxbench") != 1 {
			t.Errorf("%s: exit %d, %s", line, code, first)
		}
	}
}
