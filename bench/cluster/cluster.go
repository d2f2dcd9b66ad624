// Package cluster names the faults ([Fault], [ParseFault]) and engine settings ([Settings]) that bench.Config takes,
// and runs a cluster on one machine. It holds the released names of code that lives in internal packages.
//
// A cluster is N nodes that talk over loopback TCP and write real files. Normally each node is a separate process,
// started by running `paxbench serve` from the current binary. An in-process cluster does not support faults, because
// part of a process cannot be killed.
package cluster

import (
	"cmp"
	"context"
	"os"
	"os/exec"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/internal/base/child"
)

type (
	// Config describes the cluster to start.
	Config = launch.Config
	// Cluster is a running cluster. It is safe for concurrent use.
	Cluster = launch.Cluster
	// Member is one node of a cluster. It remains valid across restarts of the node.
	Member = launch.Member
	// Port reserves a loopback TCP port across restarts of the process that listens on it.
	Port = host.Port
)

const (
	SelfBinary    = host.SelfBinary    // the path of the running program
	ProcsVariable = host.ProcsVariable // the variable that limits a Go program's threads
	ProcsMax      = host.ProcsMax      // the largest GOMAXPROCS that may be requested
)

// ErrNeedsProcess is returned when a fault is injected into an in-process cluster.
var ErrNeedsProcess = launch.ErrNeedsProcess

// Start starts the cluster and returns when every node is listening. If it fails, it leaves no node running, but it
// does not remove the files.
func Start(ctx context.Context, config Config) (*Cluster, error) { return launch.Start(ctx, config) }

// ReservePort reserves an unused port.
func ReservePort() (*Port, error) { return host.ReservePort() }

// Piped is a process with pipes to its standard input and output.
type Piped = host.Piped

// StartProcess starts a child process that dies when this process does. ended receives the result of cmd.Wait.
func StartProcess(cmd *exec.Cmd) (ended <-chan error, err error) { return host.StartProcess(cmd) }

// StartPiped is like StartProcess but connects pipes to the child.
func StartPiped(cmd *exec.Cmd) (*Piped, error) { return host.StartPiped(cmd) }

// StartSelf runs a subcommand of binary, or of the running program if binary is empty, with pipes. The child shares
// this process's standard error.
func StartSelf(binary, command string) (*Piped, error) {
	cmd := exec.Command(cmp.Or(binary, SelfBinary), command)
	cmd.Stderr, cmd.Env = os.Stderr, child.Env(os.Environ())
	return StartPiped(cmd)
}

// Tie configures cmd so that the child gets its own process group and, on Linux, dies with the thread that starts it.
func Tie(cmd *exec.Cmd) { child.Tie(cmd, child.Single) }

// ChildEnv returns environ without the PAXBENCH_ variables.
func ChildEnv(environ []string) []string { return child.Env(environ) }

// WithProcs returns environ with GOMAXPROCS set to n, or environ unchanged if n is 0.
func WithProcs(environ []string, n int) []string { return host.WithProcs(environ, n) }
