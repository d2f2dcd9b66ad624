package nodeconfig

import (
	"cmp"

	"github.com/paxbench/paxbench/internal/machine"
)

// version returns the build version that a node reports in its status: the release or the abbreviated commit hash,
// followed by "+" if the source was modified. It returns "" if the binary has no version information.
func version() string {
	release, commit, modified := machine.BuildVersion()
	v := cmp.Or(release, commit[:min(len(commit), 12)])
	if modified {
		v += "+"
	}
	return v
}
