package host

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/paxbench/paxbench/internal/base/child"
	"github.com/paxbench/paxbench/internal/base/machine"
)

// cpuLimit is the cgroup of one node. All processes of that node run in it, so the limit survives a restart.
type cpuLimit struct {
	dir   string
	guard *child.Guard // removes dir
}

func newCPULimit(node int, cores float64) (*cpuLimit, error) {
	group, err := machine.PlaceCPUGroup(fmt.Sprintf("paxbench-%.8s-node%d", rand.Text(), node))
	if err != nil {
		return nil, err
	}
	// A cgroup cannot be removed until its last process has died.
	guard, err := child.StartGuard("g=" + quote(group.Dir) + `; n=0
		while [ -d "$g" ] && ! rmdir "$g" && [ $((n+=1)) -le 100 ]; do sleep 0.1; done`)
	if err != nil {
		return nil, err
	}
	l := &cpuLimit{dir: group.Dir, guard: guard}
	if err = group.Create(cores); err == nil {
		err = l.check()
	}
	if err != nil {
		guard.Fire()
		return nil, err
	}
	return l, nil
}

// check runs a process in the cgroup, because moving a process takes other permissions than creating a cgroup.
func (l *cpuLimit) check() error {
	cmd := exec.Command("/bin/sh", "-c", ":")
	l.apply(cmd)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("move a process into %s: %w: %s", l.dir, err, bytes.TrimSpace(out))
	}
	return nil
}

// apply makes cmd enter the cgroup before its program starts, because Go and the JVM size themselves by the limit.
func (l *cpuLimit) apply(cmd *exec.Cmd) {
	if cmd.Err != nil {
		return // Start reports the missing program
	}
	program := cmd.Path
	if pid, err := os.Readlink("/proc/self"); err == nil && program == SelfBinary {
		program = "/proc/" + pid + "/exe" // to the shell, "self" is the shell
	}
	cmd.Path = "/bin/sh"
	cmd.Args = append([]string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(l.dir, "cgroup.procs"), program},
		cmd.Args[1:]...)
}

type limitRequest struct {
	Node  int
	Cores float64
}

var opLimitCPU = define("limit-cpu", func(a *agent, q limitRequest, _ *stream) (none, error) {
	if !machine.Linux {
		return none{}, errors.New("cgroups need Linux; use a Linux virtual machine")
	}
	if outer := machine.ReadQuota().Cores; outer > 0 && outer < q.Cores {
		return none{}, fmt.Errorf("the benchmark itself is limited to %g cores; give at most that", outer)
	}
	limit, err := newCPULimit(q.Node, q.Cores)
	if err != nil {
		return none{}, fmt.Errorf("cannot make a cgroup for node %d: %w; run as root outside a container, or inside a "+
			"cgroup whose cpu controller is delegated to you", q.Node, err)
	}
	a.local.mu.Lock()
	defer a.local.mu.Unlock()
	a.local.limits[q.Node] = limit
	return none{}, nil
})

// LimitCPU limits each node to a number of cores. It must be called before any node is started.
func (s *Site) LimitCPU(ctx context.Context, cores float64) error {
	for i, place := range s.Nodes {
		r, ok := place.Host.(*remote)
		if !ok {
			r = &remote{self: &agent{local: s.local}}
		}
		if err := opLimitCPU.do(ctx, r, limitRequest{i + 1, cores}); err != nil {
			return err
		}
	}
	return nil
}
