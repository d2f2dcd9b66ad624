package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/machine"
)

// Plan describes the hosts that a run needs.
type Plan struct {
	Nodes int    // 0 if the cluster is already running
	Dir   string // the directory for the cluster's files on this machine; Open creates it if it has nodes
	// Hosts are the ssh destinations of the nodes, which are assigned round-robin. If it is empty, the nodes run on
	// this machine. DESTINATION=IP sets the address that other hosts dial; the default is the one that ssh reached.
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

	plan  Plan
	local *Local
	hosts []*remote // those with nodes come first; empty if everything runs directly on this machine

	lost     chan struct{}
	loseOnce sync.Once
	err      error // valid once lost is closed

	closeOnce sync.Once
	opened    bool // Open succeeded
}

// Open prepares the hosts. It checks privileges, programs, architectures, ports and disk space before it returns, and
// leaves nothing behind if it fails.
func Open(ctx context.Context, p Plan) (*Site, error) {
	p.Binary = cmp.Or(p.Binary, SelfBinary)
	if p.Log == nil {
		p.Log = func(string, ...any) {}
	}
	s := &Site{plan: p, local: NewLocal(p.Dir), lost: make(chan struct{})}
	if p.NeedsAgents() {
		if err := s.openAgents(ctx); err != nil {
			err = errors.Join(err, s.Close(false))
			for i := range p.Nodes {
				_ = syscall.Rmdir(nodeDir(p.Dir, i+1)) // fails unless it is empty
			}
			_ = syscall.Rmdir(p.Dir)
			return nil, err
		}
		s.opened = true
		return s, nil
	}
	s.Load = []Host{s.local}
	for i := range p.Nodes {
		dir := nodeDir(p.Dir, i+1)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("cluster: data directory of node %d: %w", i+1, err)
		}
		s.Nodes = append(s.Nodes, Place{Host: s.local, Dir: dir, Log: dir + ".log"})
	}
	return s, nil
}

// NeedsAgents reports whether the plan needs more than this machine's own files and network.
func (p Plan) NeedsAgents() bool { return len(p.Hosts)+len(p.LoadHosts) > 0 || p.Filter || p.Volumes }

// ErrNeedsLinux is returned on other systems for a plan that needs namespaces, volumes or a copy of this program.
var ErrNeedsLinux = errors.New("cluster: power-loss, stall-disk, partitions with nftables, and runs over ssh need Linux; " +
	"use a Linux container or virtual machine")

func (p Plan) check() error {
	switch {
	case p.Nodes == 0 && (len(p.Hosts) > 0 || p.Filter || p.Volumes):
		return errors.New("hosts for nodes, and network and disk faults, need a cluster that the run starts")
	case p.Nodes > 0 && len(p.Hosts) == 0 && len(p.LoadHosts) > 0:
		return errors.New("load hosts cannot reach nodes on this machine's loopback interface; add --hosts")
	case len(p.Hosts) > p.Nodes:
		return fmt.Errorf("%d hosts are listed for %d nodes; list fewer hosts, or start more nodes", len(p.Hosts), p.Nodes)
	case !machine.Linux && (len(p.Hosts)+len(p.LoadHosts) == 0 || p.Binary == SelfBinary):
		return ErrNeedsLinux
	case p.Volumes && len(p.Hosts) == 0 && os.Geteuid() != 0:
		return errors.New("disk faults mount a file system for each node, which needs root; run with sudo")
	}
	return nil
}

func (s *Site) openAgents(ctx context.Context) error {
	p := s.plan
	if err := p.check(); err != nil {
		return err
	}
	if p.Nodes > 0 {
		if err := os.MkdirAll(p.Dir, 0o700); err != nil {
			return err
		}
	}
	open := s.openVolumes
	if len(p.Hosts)+len(p.LoadHosts) > 0 {
		open = s.openSSH
	} else if p.Filter {
		open = s.openNamespaces
	}
	if err := open(ctx); err != nil {
		return err
	}
	if err := each(s.hosts, func(_ int, r *remote) error { return s.setUp(ctx, r) }); err != nil {
		return err
	}
	s.Nodes = make([]Place, p.Nodes)
	for _, r := range s.hosts {
		for i, node := range r.nodes {
			dir := nodeDir(r.dir, node)
			s.Nodes[node-1] = Place{Host: r, Dir: dir, Log: dir + ".log"}
			if p.Volumes {
				s.Nodes[node-1].Dir, s.Nodes[node-1].Volume = filepath.Join(dir, volumeData), remoteVolume{r, i}
			}
		}
		if r.self != nil {
			s.Load = append(s.Load, s.local)
		} else if r.load && len(p.LoadHosts) == 0 {
			s.Load = append(s.Load, r)
		}
	}
	for _, entry := range p.LoadHosts { // in the user's order
		if r, _ := s.destination(entry); !slices.Contains(s.Load, Host(r)) {
			s.Load = append(s.Load, r)
		}
	}
	probe := rttProbe
	if p.NoProbe {
		probe = 0
	}
	err := s.checkNetwork(ctx, probe)
	if err == nil && p.Filter {
		err = s.checkApart()
	}
	if err == nil && !p.NoProbe {
		err = s.probeDisks(ctx)
	}
	return err
}

func (s *Site) setUp(ctx context.Context, r *remote) error {
	if r.self != nil {
		r.report.Info = env.Collect(s.plan.Dir)
		return nil
	}
	q := setup{Dir: r.dir, IP: r.ip, Nodes: r.nodes, Filter: s.plan.Filter && len(r.nodes) > 0}
	if s.plan.Volumes && len(r.nodes) > 0 {
		if q.Volumes = len(r.nodes); r.machine == "" {
			q.Volumes = s.plan.Nodes
		}
	}
	info, err := opSetup.call(ctx, r, q)
	if err != nil {
		return err
	}
	if r.machine != "" {
		info.Disk.Path = cmp.Or(s.plan.HostDir, defaultHostDir)
	}
	r.note(func(h *env.Host) { h.Info = info })
	return nil
}

// add adds a host that has no agent yet.
func (s *Site) add(name string) *remote {
	r := &remote{
		name: name, seen: map[*remote]netip.Addr{}, installed: map[string]string{}, forwards: map[string]net.Listener{},
	}
	s.hosts = append(s.hosts, r)
	return r
}

// addSelf adds this process as the host that generates the load.
func (s *Site) addSelf() *remote {
	r := s.add(s.local.Name())
	r.load, r.self = true, &agent{local: s.local}
	return r
}

func (s *Site) nodeHosts() []*remote {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(r *remote) bool { return len(r.nodes) == 0 })
}

// each calls fn for all hosts at once, and returns the error of the first in the list that failed.
func each(hosts []*remote, fn func(int, *remote) error) error {
	return cmp.Or(await.Each(hosts, fn)...)
}

func (s *Site) lose(err error) {
	s.loseOnce.Do(func() {
		s.err = err
		close(s.lost)
	})
}

// Lost returns a channel that is closed when the first host is lost. Err then names the host and the cause. The channel
// is closed before the host's processes count as exited, and before calls to the host fail.
func (s *Site) Lost() <-chan struct{} { return s.lost }

// Err returns nil unless a host was lost.
func (s *Site) Err() error {
	if await.Closed(s.lost) {
		return s.err
	}
	return nil
}

// Close ends all processes, undoes all faults, and removes the files on other hosts. If keep is true, it first copies
// the nodes' logs to Plan.Dir, and the data too if it is in volumes on this machine.
// A lost host is not an error here. Later calls do nothing.
func (s *Site) Close(keep bool) (err error) {
	s.closeOnce.Do(func() {
		// A host's agent may be a child of its parent's, so the hosts with a parent go first.
		for _, children := range []bool{true, false} {
			err = errors.Join(err, each(s.hosts, func(_ int, r *remote) error {
				if (r.parent != nil) != children {
					return nil
				}
				return errors.Join(s.finish(r, keep), r.disconnect())
			}))
		}
		s.local.Close()
	})
	return err
}

// finish ends the run on one host, and saves the files that should outlive it.
func (s *Site) finish(r *remote, keepLogs bool) error {
	if !s.opened || r.session == nil {
		return nil
	}
	ctx, keepData := context.Background(), len(r.nodes) > 0 && (s.plan.KeepData || keepLogs && r.machine == "")
	if !keepData { // copying data out of a volume may take any time
		var cancel func()
		ctx, cancel = context.WithTimeoutCause(ctx, closeLimit, fmt.Errorf("%s cannot end its processes", r.title()))
		defer cancel()
	}
	err := opFinish.do(ctx, r, keepData)
	if r.machine != "" && keepLogs {
		for _, node := range r.nodes {
			err = errors.Join(err, r.fetch(ctx, s.Nodes[node-1].Log, nodeDir(s.plan.Dir, node)+".log"))
		}
	}
	if r.machine != "" && keepData {
		if err = errors.Join(err, r.WriteFile(ctx, filepath.Join(r.dir, keepFile), nil)); err == nil {
			s.plan.Log("the data on %s is kept in %s", r.name, r.dir)
		}
	}
	if r.session.IsClosed() {
		if r.machine != "" {
			s.plan.Log("%s removes its own files; if it crashed, remove %s there", r.title(), r.dir)
		}
		return nil
	}
	return err
}

// Remote reports whether the nodes run on machines that are reached with ssh.
func (s *Site) Remote() bool { return len(s.plan.Hosts) > 0 }
