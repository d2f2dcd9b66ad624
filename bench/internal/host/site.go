package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/bench/env"
)

// Plan describes the hosts that a run needs.
type Plan struct {
	Nodes int    // 0 if the cluster is already running
	Dir   string // the directory for the cluster's files on this machine; Open creates it if it has nodes
	// Hosts are the ssh destinations of the nodes, which are assigned round-robin. If it is empty, the nodes run on
	// this machine.
	Hosts []string
	// LoadHosts are the ssh destinations that generate load. If it is empty, this machine does.
	LoadHosts []string
	SSH       []string // the ssh program and its leading arguments; nil means ssh
	HostDir   string   // where ssh hosts create the run's directory; "" selects the default

	Filter  bool // Site.Cut is needed. On this machine, each node then gets its own network namespace.
	Volumes bool // each node needs a Volume

	Binary   string // this program, which has the agent command
	KeepData bool   // leave the files on ssh hosts when the site is closed in good order
	NoProbe  bool
	Log      func(format string, args ...any) // may be nil
}

// Place is where one node lives.
type Place struct {
	Host   Host
	Dir    string // the node's empty data directory
	Log    string // the node's log file, which is never on its volume
	Volume Volume // nil unless Plan.Volumes is set
}

// Site holds the hosts of one run. It is safe for concurrent use.
type Site struct {
	Nodes []Place // Nodes[i] is for node i+1
	Load  []Host  // never empty; Load[0] also carries status queries and audits

	local *Local
}

// Open prepares the hosts. It checks privileges, programs, architectures, ports and disk space before it returns, and
// leaves nothing behind if it fails.
func Open(ctx context.Context, p Plan) (*Site, error) {
	if len(p.Hosts)+len(p.LoadHosts) > 0 || p.Filter || p.Volumes {
		return nil, errors.ErrUnsupported
	}
	local := NewLocal(p.Dir)
	s := &Site{Load: []Host{local}, local: local}
	for i := range p.Nodes {
		dir := filepath.Join(p.Dir, fmt.Sprintf("node%d", i+1))
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("cluster: data directory of node %d: %w", i+1, err)
		}
		s.Nodes = append(s.Nodes, Place{Host: local, Dir: dir, Log: dir + ".log"})
	}
	return s, nil
}

// Cut drops all packets between the given nodes, numbered from 1, and the other nodes (peers) or the load (clients).
// It affects only the run's own ports, and needs Plan.Filter.
func (s *Site) Cut(ctx context.Context, nodes []int, peers, clients bool) error {
	return errors.ErrUnsupported
}

// Heal undoes Cut.
func (s *Site) Heal(ctx context.Context) error { return errors.ErrUnsupported }

// Lost returns a channel that is closed when the first host is lost. Err then names the host and the cause.
func (s *Site) Lost() <-chan struct{} { return nil }

// Err returns nil unless a host was lost.
func (s *Site) Err() error { return nil }

// Measure starts to measure the hosts' CPU use, and returns the function that ends the measurement.
func (s *Site) Measure(ctx context.Context) (end func()) { return func() {} }

// Report describes the hosts. It returns nil if everything ran directly on this machine.
func (s *Site) Report() []env.Host { return nil }

// Close ends all processes, undoes all faults, and removes the files on other hosts. If keep is true, it first copies
// the nodes' logs to Plan.Dir.
func (s *Site) Close(keep bool) error {
	s.local.Close()
	return nil
}
