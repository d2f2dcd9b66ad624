package host

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/machine"
)

// cpuLimit is the cgroup of one node. All processes of that node run in it, so the limit survives a restart.
type cpuLimit struct {
	group machine.CPUGroup
	cores float64      // the limit, as the kernel has rounded it
	guard *child.Guard // removes the cgroup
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
	l := &cpuLimit{group: group, guard: guard}
	if err = group.Create(cores); err == nil {
		l.cores = group.Cores()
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
		return fmt.Errorf("move a process into %s: %w: %s", l.group.Dir, err, bytes.TrimSpace(out))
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
	cmd.Args = append([]string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(l.group.Dir, "cgroup.procs"), program},
		cmd.Args[1:]...)
}

// admit moves a process that was started with apply into the cgroup. Its shell does that too, but perhaps only after
// CheckCPULimit has found it outside.
func (l *cpuLimit) admit(pid int) {
	_ = os.WriteFile(filepath.Join(l.group.Dir, "cgroup.procs"), fmt.Appendln(nil, pid), 0o644) // the shell reports a failure
}

type limitRequest struct {
	Node  int
	Cores float64
}

// opLimitCPU answers why it cannot make the cgroup, or "" if it has made it.
var opLimitCPU = define("limit-cpu", func(a *agent, q limitRequest, _ *stream) (string, error) {
	if !machine.Linux {
		return "", errors.New("cgroups need Linux; use a Linux virtual machine")
	}
	if outer := machine.ReadQuota().Cores; outer > 0 && outer < q.Cores {
		return "", fmt.Errorf("the benchmark itself is limited to %g cores; give at most that", outer)
	}
	limit, err := newCPULimit(q.Node, q.Cores)
	if err != nil {
		return fmt.Sprintf("cannot make a cgroup for node %d: %v", q.Node, err), nil
	}
	a.local.mu.Lock()
	defer a.local.mu.Unlock()
	a.local.limits[q.Node] = limit
	return "", nil
})

// LimitCPU limits each node to a number of cores. It must be called before any node is started.
func (s *Site) LimitCPU(ctx context.Context, cores float64) error {
	for i, place := range s.Nodes {
		r, ok := place.Host.(*remote)
		if !ok {
			r = &remote{self: &agent{local: s.local}}
		}
		switch refusal, err := opLimitCPU.call(ctx, r, limitRequest{i + 1, cores}); {
		case err != nil:
			return err
		case refusal == "":
		case len(s.plan.Hosts) > 0:
			return fmt.Errorf("host %s: %s; the login there must be allowed to create cgroups with the cpu controller, "+
				"as root is outside a container", place.Host.Name(), refusal)
		default:
			return machine.NewCPUGroupError(refusal)
		}
	}
	return nil
}

var opCheckCPULimit = define("check-cpu-limit", func(a *agent, _ none, _ *stream) (none, error) {
	a.local.mu.Lock()
	defer a.local.mu.Unlock()
	for _, node := range slices.Sorted(maps.Keys(a.local.limits)) {
		limit, meter := a.local.limits[node], a.local.meters[node]
		running := meter != nil && !await.Closed(meter.process.Exited())
		escaped := running && limit.group.Escaped(meter.process.PID())
		if escaped || limit.group.Cores() != limit.cores {
			return none{}, fmt.Errorf("node %d lost its limit of %g cores during the run, so the figures would be wrong; "+
				"repeat the run while nothing changes %s, as 'systemctl daemon-reload' can", node, limit.cores, limit.group.Dir)
		}
	}
	return none{}, nil
})

// CheckCPULimit returns an error if a node no longer has the limit that LimitCPU gave it.
func (s *Site) CheckCPULimit(ctx context.Context) error {
	_, err := onNodeHosts(ctx, s, opCheckCPULimit, none{})
	return err
}
