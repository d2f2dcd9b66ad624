package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/internal/base/await"
)

// Procs is a value of GOMAXPROCS and its source.
//
// Deprecated: Use [Config.Procs] and [runtime.GOMAXPROCS].
type Procs struct {
	N    int
	From string // where the value comes from, in words
}

// String returns the value and its source.
func (p Procs) String() string { return fmt.Sprintf("%d, %s", p.N, p.From) }

// ProcsOf returns the GOMAXPROCS of a child process: asked if it is positive, else the value in the environment, else
// the number of cores.
//
// Deprecated: Use cmp.Or(asked, runtime.GOMAXPROCS(0)).
func ProcsOf(asked int) Procs {
	if asked > 0 {
		return Procs{asked, "as asked for"}
	}
	return procsUnlessSet(Procs{runtime.GOMAXPROCS(0), "all cores, the runtime's choice"})
}

// ProcsShare divides the cores among the given number of processes, rounding up. A GOMAXPROCS in the environment takes
// precedence.
//
// Deprecated: Divide runtime.GOMAXPROCS(0) by the number of processes.
func ProcsShare(processes int) Procs {
	processes = max(processes, 1)
	return procsUnlessSet(Procs{(runtime.GOMAXPROCS(0) + processes - 1) / processes, "its share of the cores"})
}

// procsUnlessSet returns p unless the environment sets GOMAXPROCS to a value that the runtime accepts.
func procsUnlessSet(p Procs) Procs {
	if n, err := strconv.ParseInt(os.Getenv(ProcsVariable), 10, 32); err == nil && n > 0 {
		return Procs{int(n), ProcsVariable + " of the environment"}
	}
	return p
}

// Helpers is a set of child processes that are not nodes. Each has a reserved port and prints a [Ready] line.
//
// Deprecated: Use [ReservePort] and [StartPiped].
type Helpers struct {
	ports   []*Port
	running []*launch.Process
}

// StartHelpers starts n processes and waits until all are ready. args returns the arguments of process i, counted from
// 0. binary is as in [Config], and the logs go to dir.
//
// Deprecated: Use [ReservePort] and [StartPiped].
func StartHelpers(ctx context.Context, binary, dir string, n int, args func(i int, addrs []string) []string) (*Helpers, error) {
	h := &Helpers{}
	for range n {
		port, err := ReservePort()
		if err != nil {
			return nil, errors.Join(err, h.Close())
		}
		h.ports = append(h.ports, port)
	}
	started := make([]*launch.Process, n)
	errs := await.Each(h.ports, func(i int, _ *Port) (err error) {
		name, log := fmt.Sprintf("helper %d", i+1), filepath.Join(dir, fmt.Sprintf("helper%d.log", i+1))
		command := host.Command{Path: binary, Args: append([]string{"paxbench"}, args(i, h.Addrs())...), Log: log}
		started[i], err = launch.StartProcess(ctx, host.NewLocal(dir), name, command, func(error) {})
		return err
	})
	h.running = slices.DeleteFunc(started, func(p *launch.Process) bool { return p == nil })
	if err := cmp.Or(errs...); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return h, nil
}

// Addrs returns the addresses that are reserved for the processes.
func (h *Helpers) Addrs() []string {
	addrs := make([]string, len(h.ports))
	for i, port := range h.ports {
		addrs[i] = port.Addr
	}
	return addrs
}

// Close kills the processes and releases their ports.
func (h *Helpers) Close() (err error) {
	for _, p := range h.running {
		err = errors.Join(err, p.Kill())
	}
	for _, port := range h.ports {
		port.Release()
	}
	return err
}
