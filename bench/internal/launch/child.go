package launch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
)

// ProgramCommand is the first argument of a program that uses package custom.
const ProgramCommand = "node"

// ProgramNode is the second argument of such a program, as JSON, if it is to run a node.
type ProgramNode struct {
	nodeconfig.NodeConfig
	Workload bool // always true; a program of v0.9.0 refuses to start without it
	Pprof    bool
}

// startChild runs `paxbench serve` for the member and waits until it listens. The caller holds m.mu.
func startChild(ctx context.Context, m *Member, nc nodeconfig.NodeConfig) (runner, error) {
	c := &m.cluster.config
	args := append([]string{"paxbench", "serve", "--ready", "json", "--with-parent"}, nc.Args()...)
	if c.Disks {
		args = append(args, "--with-disk-control")
	}
	if c.Pprof {
		args = append(args, "--pprof", "127.0.0.1:0")
	}
	scope := child.Single // serve starts no processes
	if c.NodeBinary != "" {
		scope = child.Tree
		if c.Disks {
			nc.Disk = faultdisk.New() // tells the child to create its own
		}
		config, err := json.Marshal(ProgramNode{nc, true, c.Pprof})
		if err != nil {
			return nil, err
		}
		args = []string{"paxbench", ProgramCommand, string(config)}
	}
	binary, err := m.place.Host.Install(ctx, cmp.Or(c.NodeBinary, c.Binary))
	if err != nil {
		return nil, err
	}
	environ := host.WithProcs(nil, c.Procs)
	if share, ok := MemoryShare(m.cluster); ok {
		environ = append(environ, fmt.Sprint("GOMEMLIMIT=", share))
	}
	p, err := StartProcess(ctx, m.place.Host, fmt.Sprintf("node %d", m.Node()),
		host.Command{Path: binary, Args: args, Env: environ, Log: m.place.Log, Scope: scope, Node: int(m.node)},
		m.cluster.fail)
	if err != nil {
		return nil, err
	}
	p.syncTime = c.SyncTime
	if c.SyncTime > 0 {
		if _, err := p.setDisk(ctx, faultdisk.Conditions{}, false); err != nil {
			return nil, errors.Join(err, p.Kill())
		}
	}
	m.pprof = p.Ready.Pprof
	return p, nil
}

// MemoryShare returns the GOMEMLIMIT of c's node processes, if they share a cgroup's limit with the load. Each would
// otherwise size its heap and its queues as if it had the whole limit.
func MemoryShare(c *Cluster) (bytes int64, ok bool) {
	if c.config.InProcess || c.site.Remote() {
		return 0, false
	}
	return machine.MemoryShare(c.config.Nodes + 1)
}
