package machine

import (
	"runtime/debug"
	"testing"
)

// TestBuiltFrom checks the version reported for each way of building the program. Records and reports include it, so a
// wrong or missing version would attribute results to the wrong code.
func TestBuiltFrom(t *testing.T) {
	const hash = "50bea44eef4243f82616d8f2a5d3eb6083722334"
	stamped := []debug.BuildSetting{{Key: "vcs.revision", Value: hash}, {Key: "vcs.modified", Value: "true"}}
	part := func(version string) debug.BuildInfo {
		return debug.BuildInfo{Main: debug.Module{Path: "example.com/other"},
			Deps: []*debug.Module{{Path: modulePath, Version: version}}, Settings: stamped}
	}
	for name, c := range map[string]struct {
		info              debug.BuildInfo
		version, revision string
		modified          bool
	}{
		"installed release": {debug.BuildInfo{Main: debug.Module{Path: modulePath, Version: "v1.2.3"}}, "v1.2.3",
			"", false},
		"installed commit": {debug.BuildInfo{Main: debug.Module{Path: modulePath,
			Version: "v0.0.0-20261218174156-50bea44eef42"}},
			"v0.0.0-20261218174156-50bea44eef42", "50bea44eef42", false},
		"checkout": {debug.BuildInfo{Main: debug.Module{Path: modulePath,
			Version: "v0.0.0-20261218174156-50bea44eef42+dirty"}, Settings: stamped}, "", hash, true},
		"checkout of a release": {debug.BuildInfo{Main: debug.Module{Path: modulePath, Version: "v1.2.3"},
			Settings: stamped[:1]}, "v1.2.3", hash, false},
		"go run": {debug.BuildInfo{Main: debug.Module{Path: modulePath, Version: "(devel)"}}, "",
			"", false},
		"benchmark of peers": {debug.BuildInfo{Main: debug.Module{Path: modulePath + "/bench/peers",
			Version: "(devel)"}, Settings: stamped}, "", hash, true},
		"part of a program":     {part("v1.2.3"), "v1.2.3", "", false},
		"part, from a checkout": {part("(devel)"), "", "", false},
	} {
		version, revision, modified := builtFrom(&c.info)
		if version != c.version || revision != c.revision || modified != c.modified {
			t.Errorf("%s: %q, %q, modified %v; want %q, %q, %v", name, version, revision, modified, c.version,
				c.revision, c.modified)
		}
	}
}
