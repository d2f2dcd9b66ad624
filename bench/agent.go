package bench

import (
	"context"
	"io"

	"github.com/paxbench/paxbench/bench/internal/host"
)

// AgentCommand is the subcommand that runs Agent.
const AgentCommand = host.AgentCommand

// Agent is the main function of the process that serves one host of a run. It takes its orders from in. When in closes
// or goes silent, it undoes its faults, ends the processes that it started, and returns.
func Agent(ctx context.Context, in io.Reader, out io.Writer) error { return host.Agent(ctx, in, out) }
