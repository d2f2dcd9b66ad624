package child

import (
	"slices"
	"strings"
)

// Env returns environ without the PAXBENCH_ variables. Those settings are meant for the parent process; a child
// receives its settings as flags.
func Env(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ),
		func(entry string) bool { return strings.HasPrefix(entry, "PAXBENCH_") })
}

// essential lists the variables that a program needs to start. It includes the Go runtime's settings, because the nodes
// of our own engine inherit them, and a comparison must treat all systems alike.
var essential = strings.Fields(`PATH HOME USER LOGNAME TMPDIR TZ LD_LIBRARY_PATH JAVA_HOME
	GOMAXPROCS GOGC GOMEMLIMIT GODEBUG`)

// CleanEnv returns only the essential variables of environ, and a fixed locale. Many servers read settings from their
// environment: with the user's ETCD_WAL_DIR, a node would write into the log of the user's own etcd, and with
// HTTP_PROXY it would reach its peers through that proxy.
func CleanEnv(environ []string) []string {
	return append(slices.DeleteFunc(slices.Clone(environ), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return !slices.Contains(essential, name)
	}), "LC_ALL=C.UTF-8")
}
