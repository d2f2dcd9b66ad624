package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/netutil"
	"go.uber.org/atomic"
)

// Local is this machine, used without an agent. Its ports are on the loopback interface.
type Local struct {
	dir    string
	ip     netip.Addr // where ports are reserved
	mu     sync.Mutex
	ports  []*netutil.Port
	nodes  []Process              // the processes that have a log, including some that have exited
	limits map[int]*cpuLimit      // by node
	meters map[int]*throttleMeter // by node

	disk atomic.Pointer[SlowDisk] // nil unless the nodes' syncs are intercepted
}

// NewLocal returns this machine as a host whose files go to dir. Close releases its ports.
func NewLocal(dir string) *Local {
	return &Local{dir: dir, ip: loopback, limits: map[int]*cpuLimit{}, meters: map[int]*throttleMeter{}}
}

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

func (*Local) Name() string  { return "this machine" }
func (*Local) Direct() bool  { return true }
func (l *Local) Dir() string { return l.dir }

func (*Local) Install(_ context.Context, local string) (string, error) { return local, nil }
func (*Local) Forward(_ context.Context, addr string) (string, error)  { return addr, nil }
func (*Local) Size(_ context.Context, dir string) (int64, error)       { return env.Bytes(dir) }

func (*Local) WriteFile(_ context.Context, path string, data []byte) error {
	return createFrom(path, 0o600, bytes.NewReader(data))
}

func (*Local) Open(_ context.Context, path string, tail int64) (io.ReadCloser, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && tail > 0 && info.Size() > tail {
		_, err = f.Seek(info.Size()-tail, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (l *Local) ReservePort(context.Context) (string, error) {
	port, err := netutil.ReservePortOn(l.ip)
	if err != nil {
		return "", err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ports = append(l.ports, port)
	return port.Addr, nil
}

// Close releases the reserved ports and the cgroups, and stops intercepting syncs. It is safe to call more than once.
func (l *Local) Close() {
	l.closeDisk()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, port := range l.ports {
		port.Release()
	}
	for _, limit := range l.limits {
		limit.guard.Fire()
	}
}

func (l *Local) Start(_ context.Context, c Command) (Process, error) {
	var prepare func() error
	if disk := l.disk.Load(); disk != nil && c.Node > 0 {
		prepare = disk.Attach
	}
	l.mu.Lock()
	limit := l.limits[c.Node]
	l.mu.Unlock()
	p, err := startLocal(c, limit, prepare)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.Log != "" {
		l.nodes = append(l.nodes, p)
	}
	if c.Node > 0 {
		l.meters[c.Node] = cmp.Or(l.meters[c.Node], &throttleMeter{})
		l.meters[c.Node].process = p
	}
	return p, nil
}

// Nodes returns the running processes that have a log, as only nodes do. It includes those that are still starting.
func (l *Local) Nodes() []Process {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodes = slices.DeleteFunc(l.nodes, func(p Process) bool { return await.Closed(p.Exited()) })
	return slices.Clone(l.nodes)
}

// startLocal starts a process. limit and prepare may be nil.
func startLocal(c Command, limit *cpuLimit, prepare func() error) (Process, error) {
	cmd, environ := exec.Command(cmp.Or(c.Path, SelfBinary)), child.Env
	if err := c.Spaces.apply(cmd); err != nil {
		return nil, err
	}
	if c.CleanEnv {
		environ = child.CleanEnv
	}
	cmd.Args, cmd.Dir, cmd.Env, cmd.Stderr = c.Args, c.Dir, append(environ(os.Environ()), c.Env...), os.Stderr
	if limit != nil {
		limit.apply(cmd)
	}
	if c.Log != "" {
		log, err := os.OpenFile(c.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, err
		}
		defer log.Close() // the child has its own descriptor
		cmd.Stderr = log
	}
	if c.LogOutput {
		cmd.Stdout = cmd.Stderr
	}
	p, err := child.StartPrepared(cmd, c.Scope, prepare)
	if err != nil {
		return nil, err
	}
	if limit != nil {
		limit.admit(p.PID())
	}
	if c.LogOutput {
		p.Out().Close()
	}
	return p, nil
}
