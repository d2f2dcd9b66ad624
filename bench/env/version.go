package env

import (
	"regexp"
	"runtime/debug"
	"strings"
)

const modulePath = "github.com/paxbench/paxbench"

// Version says what this binary was built from, as the binary itself knows it. The working directory is not asked: it may be
// another checkout. version is empty unless the build is of a released module or a tagged commit. All are empty where nothing was
// written into the binary: 'go run' does so only with -buildvcs=true.
func Version() (version, revision string, modified bool) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "", "", false
	}
	return builtFrom(info)
}

// pseudo matches the versions that the go command gives to commits without a tag: a time, and the start of the hash.
var pseudo = regexp.MustCompile(`[-.][0-9]{14}-([0-9a-f]{12})(\+dirty)?$`)

func builtFrom(info *debug.BuildInfo) (version, revision string, modified bool) {
	switch {
	case info.Main.Path == modulePath:
		version = info.Main.Version
	case !strings.HasPrefix(info.Main.Path, modulePath+"/"): // part of somebody else's program, whose commits are not ours
		for _, d := range info.Deps {
			if d.Path == modulePath {
				version, revision = released(d.Version, "")
			}
		}
		return version, revision, false
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	version, revision = released(version, revision)
	return version, revision, modified
}

// released leaves out what is no version, or says no more than the revision does, which it completes.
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
