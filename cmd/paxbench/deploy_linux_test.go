package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// network simulates several machines as network namespaces on one bridge. They resolve names through a shared hosts
// file.
type network struct {
	t     *testing.T
	hosts string
	links int
	env   []string // more variables for run
}

// newNetwork creates a network and moves the calling goroutine into it. Child processes of that goroutine are in the
// network too, but other goroutines are not. The test must therefore contact the nodes from a child process.
func newNetwork(t *testing.T) *network {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so that the thread exits with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("SKIPPED: creating network namespaces requires root: %v", err)
	}
	n := &network{t: t, hosts: filepath.Join(t.TempDir(), "hosts")}
	n.names(nil)
	n.ip("link set lo up")
	n.ip("link add hub type bridge")
	n.ip("addr add 10.77.0.254/24 dev hub")
	n.ip("link set hub up")
	return n
}

func (n *network) ip(args string) {
	n.t.Helper()
	if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
		n.t.Fatalf("ip %s: %v: %s", args, err, out)
	}
}

// names rewrites the hosts file so that only localhost and the given names resolve.
func (n *network) names(to map[string]string) {
	text := "127.0.0.1 localhost\n"
	for name, addr := range to {
		text += addr + " " + name + "\n"
	}
	if err := os.WriteFile(n.hosts, []byte(text), 0o644); err != nil {
		n.t.Fatal(err)
	}
}

// machine starts paxbench in its own network namespace, with the IP address addr.
func (n *network) machine(addr string, env []string, args ...string) *exec.Cmd {
	n.t.Helper()
	n.links++
	link := fmt.Sprintf("link%d", n.links)
	script := `read -r go && ip link set lo up && ip addr add ` + addr + `/24 dev eth0 && ip link set eth0 up && mount --bind ` + n.hosts + ` /etc/hosts && exec "$0" "$@"`
	cmd := exec.Command("sh", append([]string{"-c", script, program}, args...)...)
	cmd.Env = append(plainEnv(os.Environ()), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}
	log, err := os.Create(filepath.Join(n.t.TempDir(), "log"))
	if err != nil {
		n.t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = log, log
	input, err := cmd.StdinPipe()
	if err != nil {
		n.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		n.t.Skipf("SKIPPED: creating network namespaces requires root: %v", err)
	}
	n.t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if text, err := os.ReadFile(log.Name()); err == nil && n.t.Failed() {
			n.t.Logf("%s:\n%s", addr, text)
		}
		log.Close()
	})
	n.ip(fmt.Sprintf("link add %s type veth peer name eth0 netns %d", link, cmd.Process.Pid))
	n.ip("link set " + link + " master hub up")
	if _, err := io.WriteString(input, "go\n"); err != nil {
		n.t.Fatal(err)
	}
	return cmd
}

// run runs paxbench outside the machines, with the same names.
func (n *network) run(args string) ([]byte, error) {
	cmd := exec.Command("sh", "-c", `mount --bind `+n.hosts+` /etc/hosts && exec "$0" `+args, program)
	cmd.Env = append(plainEnv(os.Environ()), n.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	return cmd.CombinedOutput()
}

// useTLS creates the certificates for d's nodes and for run.
func (n *network) useTLS(d *deployment) {
	n.t.Helper()
	d.certs = filepath.Join(n.t.TempDir(), "certs")
	if out, err := n.run("cert --nodes 3 --dir " + d.certs); err != nil {
		n.t.Fatalf("%v\n%s", err, out)
	}
	n.env = append(n.env, "PAXBENCH_TLS="+filepath.Join(d.certs, "client-admin"))
}

// waitHealthy waits until "paxbench status" reports a healthy cluster.
func (n *network) waitHealthy(target string) {
	n.t.Helper()
	for deadline := time.Now().Add(90 * time.Second); ; time.Sleep(100 * time.Millisecond) {
		out, err := n.run("status --cluster-id 7 --targets " + target)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			n.t.Fatalf("%v\n%s", err, out)
		}
	}
}

// create runs init.
func (n *network) create(targets string) {
	n.t.Helper()
	if out, err := n.run("init --cluster-id 7 --targets " + targets); err != nil {
		n.t.Fatalf("init: %v\n%s", err, out)
	}
}

// TestDeployedCommandLines runs a cluster with the command line from each file in deploy/. It checks that:
//   - the same command line works for the first start and for restarts;
//   - a node keeps running while its peers' names do not resolve yet;
//   - a node that restarts at a new IP address, as pods do, is found again;
//   - a node stops well within the grace period.
func TestDeployedCommandLines(t *testing.T) {
	testutil.Long(t)
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("SKIPPED: no 'ip' on this machine: 'apt install iproute2' has it")
	}
	for _, file := range []string{"paxbench.service", "compose.yaml", "kubernetes.yaml"} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			d := readDeployment(t, file)
			n := newNetwork(t)
			if !d.published {
				n.useTLS(&d)
			}
			at, nodes, dirs := map[string]string{}, [3]*exec.Cmd{}, [3]string{}
			last := 0
			start := func(i int) {
				last++
				addr := fmt.Sprintf("10.77.0.%d", last)
				at[d.hosts[i]] = addr
				env, args := d.command(t, i+1, dirs[i])
				nodes[i] = n.machine(addr, env, args...)
			}
			stop := func(i int) {
				t.Helper()
				began := time.Now()
				nodes[i].Process.Signal(syscall.SIGTERM)
				if err := nodes[i].Wait(); err != nil {
					t.Errorf("node %d ends with %v", i+1, err)
				}
				if took := time.Since(began); took > d.stop/2 {
					t.Errorf("node %d took %v to stop, and is killed after %v", i+1, took, d.stop)
				}
			}
			targets := func(first string) string {
				if d.published {
					first += ":7001," + at[d.hosts[1]] + ":7001," + at[d.hosts[2]]
				}
				return first + ":7001"
			}
			healthy := func(first string) { n.waitHealthy(targets(first)) }
			for i := range nodes {
				dirs[i] = filepath.Join(t.TempDir(), "data")
				start(i)
			}
			time.Sleep(time.Second) // let the nodes run while no name resolves
			n.names(at)
			n.create(targets("10.77.0.1"))
			healthy("10.77.0.1")
			stop(1)
			start(1)
			time.Sleep(time.Second) // let the node run while its name resolves to its old address
			n.names(at)
			healthy(at[d.hosts[0]])
			for i := range nodes {
				stop(i)
			}
			for i := range nodes {
				start(i)
			}
			n.names(at)
			healthy(at[d.hosts[0]])
			for i := range nodes {
				stop(i)
			}
		})
	}
}

// TestOtherNamespace upgrades a Kubernetes cluster that has the short names, one pod at a time, and checks that a client
// in another namespace can then reach every node. Such a client resolves only POD.SERVICE.NAMESPACE.svc. A cluster
// whose log holds the short names needs the manual's command too.
func TestOtherNamespace(t *testing.T) {
	testutil.Long(t)
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("SKIPPED: no 'ip' on this machine: 'apt install iproute2' has it")
	}
	for _, changed := range []bool{false, true} {
		t.Run(fmt.Sprint("changed=", changed), func(t *testing.T) {
			t.Parallel()
			d, n := readDeployment(t, "kubernetes.yaml"), newNetwork(t)
			n.useTLS(&d)
			other := &network{t: t, hosts: filepath.Join(t.TempDir(), "hosts"), env: n.env}
			at, nodes, dirs := map[string]string{}, [3]*exec.Cmd{}, [3]string{}
			start := func(i int, more ...string) {
				addr := fmt.Sprint("10.77.0.", i+1)
				at[d.hosts[i]], at[d.hosts[i]+"."+namespace+".svc"] = addr, addr
				n.names(at)
				env, args := d.command(t, i+1, dirs[i])
				nodes[i] = n.machine(addr, append(env, more...), args...)
			}
			must := func(on *network, args string) {
				t.Helper()
				if out, err := on.run(args); err != nil {
					t.Fatalf("%s: %v\n%s", args, err, out)
				}
			}
			for i := range nodes {
				dirs[i] = filepath.Join(t.TempDir(), "data")
				start(i)
			}
			first := d.hosts[0] + "." + namespace + ".svc:7001"
			cluster := " --cluster-id 7 --targets " + first
			n.create(first)
			n.waitHealthy(first)
			must(n, "kv put a 1"+cluster)
			if changed {
				must(n, "members move 2=10.77.0.2:7001"+cluster)
				must(n, "members move 2="+d.hosts[1]+":7001"+cluster)
			}
			for i := range nodes {
				nodes[i].Process.Signal(syscall.SIGTERM)
				nodes[i].Wait()
				start(i, "PAXBENCH_PEER_DOMAIN="+d.domain)
				n.waitHealthy(first)
			}
			recipe := codeAfter(t, "operate/older-releases.md", "## Kubernetes", "sh")
			move, ok := strings.CutPrefix(strings.TrimSpace(recipe), "kubectl exec paxbench-1 -- paxbench ")
			if !ok {
				t.Fatalf("unknown commands: %s", recipe)
			}
			n.env = append(n.env, "PAXBENCH_PEER_DOMAIN="+d.domain) // kubectl exec runs a command in the pod's environment
			for i := 1; changed && i <= 3; i++ {
				must(n, strings.NewReplacer("127.0.0.1:7001", first,
					"1=paxbench-1", fmt.Sprintf("%d=paxbench-%[1]d", i)).Replace(move))
			}
			for _, short := range d.hosts {
				delete(at, short)
			}
			other.names(at)
			other.waitHealthy(first)
			must(other, "kv get a"+cluster)
			// A client may get by with some short names, and the names in --peers may hide the log's names.
			for i := range nodes {
				if out, err := other.run("members" + cluster); err != nil || strings.Count(string(out), ".svc:") != 3 {
					t.Fatalf("%v\n%s", err, out)
				}
				must(other, fmt.Sprint("transfer --to ", (i+1)%3+1, cluster))
			}
		})
	}
}
