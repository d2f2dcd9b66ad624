package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hashicorp/yamux"

	"github.com/paxbench/paxbench/bench/env"
)

// AgentCommand is the subcommand of Plan.Binary that runs Agent.
const AgentCommand = "agent"

// Agent serves one host of a site over in and out. It returns when the connection closes or goes silent, when ctx
// ends, or on SIGTERM or SIGHUP. Before that, it undoes its faults and ends its children. If it is killed,
// the kernel and its guards do the same. The shell that started it removes its files.
func Agent(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	// A write to a killed node raises SIGPIPE too, so it must not end the agent. Children would inherit signal.Ignore.
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(broken)
	if _, err := fmt.Fprintf(out, "\n%s\n", greeting); err != nil {
		return err
	}
	session, err := multiplex(yamux.Server, in, out)
	if err != nil {
		return err
	}
	a := &agent{local: NewLocal(""), children: map[int]Process{}}
	for {
		conn, err := session.AcceptStreamWithContext(ctx)
		if err != nil {
			break
		}
		go a.serve(newStream(conn, func(err error) error { return err }))
	}
	session.Close() // first, so that the site sees a lost host rather than nodes that crash
	return a.finish(false)
}

// agent is the state of one host.
type agent struct {
	local *Local

	mu       sync.Mutex
	finished bool // nothing more may be started
	children map[int]Process
	started  int // the number of children so far
	volumes  []*volume
	table    *table       // nil unless the site filters packets
	echo     net.Listener // nil except while the site checks the network
	mark     env.Usage    // the start of the CPU measurement
}

var errFinished = errors.New("the run has ended")

func (a *agent) serve(s *stream) {
	defer s.Close()
	var name string
	if s.receive(&name) != nil {
		return
	}
	handle, ok := handlers[name]
	if !ok {
		s.reply(nil, fmt.Errorf("the agent has no operation %q; use the same build of paxbench throughout", name))
		return
	}
	s.reply(handle(a, s))
	if s.then != nil {
		s.then()
	}
}

// setup tells an agent what its host is for.
type setup struct {
	Dir     string     // the run's directory, which exists
	IP      netip.Addr // where ports are reserved
	Nodes   []int
	Filter  bool
	Volumes int // if positive, each node gets a volume, and this many volumes share the disk
}

// nodeDir returns a node's data directory, or the mount point of its volume.
func nodeDir(dir string, node int) string { return filepath.Join(dir, fmt.Sprintf("node%d", node)) }

// freeMin is the disk space that a node needs at least.
const freeMin = 512 << 20

var opSetup = define("setup", func(a *agent, q setup, _ *stream) (env.Info, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.finished {
		return env.Info{}, errFinished
	}
	a.local.dir, a.local.ip = q.Dir, q.IP
	info := env.Collect(q.Dir)
	if need := int64(max(len(q.Nodes), q.Volumes)) * freeMin; info.Disk.Free < need {
		return info, fmt.Errorf("%s has %d MiB free, and the nodes need at least %d MiB; free some space, or choose "+
			"another directory", filepath.Dir(q.Dir), info.Disk.Free>>20, need>>20)
	}
	if q.Filter {
		var err error
		if a.table, err = newTable(); err != nil {
			return info, err
		}
	}
	for _, node := range q.Nodes {
		dir := nodeDir(q.Dir, node)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return info, err
		}
		if q.Volumes > 0 {
			v, err := newVolume(dir, info.Disk.Free/10*9/int64(q.Volumes))
			if err != nil {
				return info, fmt.Errorf("create the volume of node %d: %w", node, err)
			}
			a.volumes = append(a.volumes, v)
		}
	}
	return info, errors.Join(syncDir(q.Dir), syncDir(filepath.Dir(q.Dir)))
})

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if errors.Is(err, os.ErrPermission) {
		return nil // a parent that we may not read
	} else if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

var opFinish = define("finish", func(a *agent, keepData bool, _ *stream) (none, error) {
	return none{}, a.finish(keepData)
})

// finish undoes everything. If keepData is true, the volumes' files are copied to their mount points.
func (a *agent) finish(keepData bool) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.finished {
		return nil
	}
	a.finished = true
	var errs []error
	for _, v := range a.volumes {
		errs = append(errs, v.release()) // a process that waits for a frozen file system cannot die
	}
	for _, c := range a.children {
		_ = c.Signal(syscall.SIGKILL)
		<-c.Exited()
	}
	if a.table != nil {
		a.table.guard.Fire()
	}
	for _, v := range a.volumes {
		errs = append(errs, v.close(keepData))
	}
	a.local.Close()
	return errors.Join(errs...)
}
