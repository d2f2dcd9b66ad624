package bench

import (
	"context"
	"os/exec"

	"github.com/paxbench/paxbench/bench/cluster"
)

// Piped is a process with pipes to its standard input and output.
//
// Deprecated: Use [cluster.Piped].
type Piped = cluster.Piped

// StartProcess starts a child process that dies with this process.
//
// Deprecated: Use [cluster.StartProcess].
func StartProcess(cmd *exec.Cmd) (ended <-chan error, err error) { return cluster.StartProcess(cmd) }

// StartPiped is like StartProcess, and connects pipes to the child.
//
// Deprecated: Use [cluster.StartPiped].
func StartPiped(cmd *exec.Cmd) (*Piped, error) { return cluster.StartPiped(cmd) }

// NodeProcs returns the GOMAXPROCS of each node. It returns the zero value unless the nodes are child processes.
//
// Deprecated: Read Config.Procs in the result of the run.
func (c *Config) NodeProcs() cluster.Procs {
	if c.Cluster != Process {
		return cluster.Procs{}
	}
	return cluster.ProcsOf(c.Procs)
}

// Bed is a running cluster that is measured in several steps.
//
// Deprecated: Use [Testbed].
type Bed = Testbed

// OpenBed starts the cluster that c describes.
//
// Deprecated: Use [OpenTestbed].
func OpenBed(ctx context.Context, c Config) (*Bed, error) { return OpenTestbed(ctx, c) }
