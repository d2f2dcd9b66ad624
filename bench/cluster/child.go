package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/disk"
	"golang.org/x/sys/unix"
)

// child is a runner for a node that runs as a child process.
type child struct{ p *process }

// startChild runs `paxbench serve` for the member and waits until it listens. The caller holds m.mu.
func startChild(ctx context.Context, m *Member, nc NodeConfig) (runner, error) {
	args := append([]string{"serve", "--ready", "json", "--with-parent"}, nc.Args()...)
	if m.cluster.config.Disks {
		args = append(args, "--with-disk-control")
	}
	if m.cluster.config.Pprof {
		args = append(args, "--pprof", "127.0.0.1:0")
	}
	binary := m.cluster.config.Binary
	if own := m.cluster.config.NodeBinary; own != "" {
		if m.cluster.config.Disks {
			nc.Disk = disk.New() // tells the child to create its own
		}
		config, err := json.Marshal(nc)
		if err != nil {
			return nil, err
		}
		binary, args = own, []string{"node", string(config)}
	}
	name := fmt.Sprintf("node %d", m.node)
	p, err := startProcess(name, binary, args,
		WithProcs(ChildEnv(os.Environ()), m.cluster.config.Procs), logPath(m), func(p *process) {
			if p.exitedUnexpectedly() {
				m.cluster.fail(p.exitError())
			}
		})
	if err != nil {
		return nil, err
	}
	ready, err := p.waitReady(ctx, readyLimit)
	if err != nil {
		p.kill()
		return nil, err
	}
	m.pprof = ready.Pprof
	m.processes = &processList{p, m.processes}
	return child{p}, nil
}

// ChildEnv returns environ without the PAXBENCH_ variables. Those settings are meant for the parent process; a child
// receives its settings as flags.
func ChildEnv(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ),
		func(entry string) bool { return strings.HasPrefix(entry, "PAXBENCH_") })
}

func (c child) kill() error                    { return c.p.kill() }
func (c child) stop(limit time.Duration) error { return c.p.stop(limit) }
func (c child) pause() error                   { return c.p.signal(unix.SIGSTOP, false) }
func (c child) resume() error                  { return c.p.signal(unix.SIGCONT, false) }

func (c child) setDisk(ctx context.Context, d disk.Conditions, mayEnd bool) (disk.Counts, error) {
	return c.p.setDisk(ctx, d, mayEnd)
}

func (c child) exited(ctx context.Context, limit time.Duration) string {
	return c.p.waitExit(ctx, limit)
}
