package machine

import (
	"regexp"
	"runtime/debug"
	"strings"
)

// This file reads the source version of the running binary.

const modulePath = "github.com/paxbench/paxbench"

// BuildVersion returns the source version recorded in this binary. It does not consult the working directory, which may be a
// different checkout. version is empty unless the binary was built from a released module or a tagged commit. All
// results are empty if the binary has no build information; 'go run' records it only with -buildvcs=true.
func BuildVersion() (version, revision string, modified bool) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "", "", false
	}
	return builtFrom(info)
}

// pseudo matches the pseudo-versions that the go command gives to untagged commits: a timestamp and a hash prefix.
var pseudo = regexp.MustCompile(`[-.][0-9]{14}-([0-9a-f]{12})(\+dirty)?$`)

func builtFrom(info *debug.BuildInfo) (version, revision string, modified bool) {
	switch {
	case info.Main.Path == modulePath:
		version = info.Main.Version
	case !strings.HasPrefix(info.Main.Path, modulePath+"/"): // imported by another module, whose VCS info is not ours
		for _, d := range info.Deps {
			if d.Path == modulePath {
				version, revision = released(d.Version, "")
			}
		}
		return version, revision, false
	}
	revision, modified = BuildCheckout(info)
	version, revision = released(version, revision)
	return version, revision, modified
}

// BuildCheckout returns the revision of the checkout that a program was built in, or "" if the program does not record it.
func BuildCheckout(info *debug.BuildInfo) (revision string, modified bool) {
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	return revision, modified
}

// released normalizes a module version and a VCS revision. It drops the version if it is "(devel)", or if it is a
// pseudo-version and the revision is known. If the revision is unknown, it takes the revision from the pseudo-version.
func released(version, revision string) (string, string) {
	commit := pseudo.FindStringSubmatch(version)
	switch {
	case version == "(devel)", commit != nil && revision != "":
		version = ""
	case commit != nil:
		revision = commit[1]
	}
	return version, revision
}
