package host

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/machine"
)

// By default, GOMAXPROCS is the number of cores. When one goroutine wakes another, the runtime also wakes an idle
// thread, which spins for a few microseconds looking for work. If several processes share the cores, that thread takes
// a core that another process was about to use, so under light load fewer threads mean less CPU time and lower latency.
// The drawback is that a process with one thread cannot use a second core even when that core is idle. In measurements,
// fewer threads are better with few clients and worse when the load saturates the machine (see bench/peers/README.md).

// ProcsVariable is the environment variable that limits how many threads of a Go program run at once.
const ProcsVariable = "GOMAXPROCS"

// ProcsMax is the largest GOMAXPROCS that may be requested.
const ProcsMax = machine.ProcsMax

// WithProcs returns environ with GOMAXPROCS set to n, or environ unchanged if n is 0. Unlike a flag, the variable takes
// effect before any of the program's code runs, and works with every build.
func WithProcs(environ []string, n int) []string {
	if n == 0 {
		return environ
	}
	environ = slices.DeleteFunc(slices.Clone(environ),
		func(entry string) bool { return strings.HasPrefix(entry, ProcsVariable+"=") })
	return append(environ, fmt.Sprintf("%s=%d", ProcsVariable, n))
}
