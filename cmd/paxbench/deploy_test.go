package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/testlong"
)

// deployment describes how one of the files in deploy/ starts the nodes of a cluster.
type deployment struct {
	args  []string           // command-line arguments, the same for every node
	pods  map[string]string  // under Kubernetes, the content of each pod's --config file
	env   func(int) []string // returns the environment of node 1, 2 or 3
	hosts [3]string          // host names of the nodes
	stop  time.Duration      // grace period between SIGTERM and SIGKILL

	domain    string // under Kubernetes, the value of PAXBENCH_PEER_DOMAIN, which env leaves out
	published bool   // clients connect through ports published on the host, which this test does not emulate
}

// namespace is the Kubernetes namespace of the pods.
const namespace = "prod"

var peersFlag = regexp.MustCompile(`1=([^:,]+):7001,2=([^:,]+):7001,3=([^:,]+):7001`)

// readDeployment parses a systemd, Compose or Kubernetes file in deploy/.
func readDeployment(t *testing.T, file string) (d deployment) {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join("../../deploy", file))
	if err != nil {
		t.Fatal(err)
	}
	text := string(raw)
	seconds := func(pattern string) time.Duration {
		found := regexp.MustCompile(pattern).FindStringSubmatch(text)
		if found == nil {
			t.Fatalf("%s: nothing like %s", file, pattern)
		}
		limit, err := time.ParseDuration(found[1] + "s")
		if err != nil {
			t.Fatal(err)
		}
		return limit
	}
	d.env = func(i int) []string { return []string{fmt.Sprintf("PAXBENCH_NODE=%d", i)} }
	switch file {
	case "paxbench.service":
		d.args = strings.Fields(regexp.MustCompile(`(?m)^ExecStart=\S+ (.*)$`).FindStringSubmatch(text)[1])
		if len(d.args) > 1 {
			t.Errorf("node.env cannot override the flags %q", d.args[1:])
		}
		env := strings.Fields(regexp.MustCompile(`(?m)^Environment=(.*)$`).FindStringSubmatch(text)[1])
		for _, line := range regexp.MustCompile(`(?m)^#   (PAXBENCH_.*)$`).FindAllStringSubmatch(text, -1) {
			env = append(env, line[1])
		}
		d.env = func(i int) []string { return append(slices.Clip(env), fmt.Sprintf("PAXBENCH_NODE=%d", i)) }
		d.stop = seconds(`TimeoutStopSec=(\d+)\n`)
	case "compose.yaml":
		var compose struct {
			Services map[string]struct {
				Command     []string
				Environment map[string]string
				Ports       []string
				Build       any
			}
		}
		if err := yaml.Unmarshal(raw, &compose); err != nil {
			t.Fatal(err)
		}
		for i := 1; i <= 3; i++ {
			s := compose.Services[fmt.Sprintf("n%d", i)]
			if d.args = s.Command; s.Environment["PAXBENCH_NODE"] != fmt.Sprint(i) ||
				s.Environment["PAXBENCH_KV_AUTO_COMPACT"] != "true" {
				t.Errorf("service n%d has the environment %v", i, s.Environment)
			}
			if (s.Build != nil) != (i == 1) {
				t.Errorf("service n%d: n1, and only n1, must build the image", i)
			}
			// Clients are redirected to the node's address in --peers, so that port must be published.
			if len(s.Ports) == 0 || !strings.Contains(s.Environment["PAXBENCH_PEERS"],
				fmt.Sprintf("%d=%s", i, strings.TrimSuffix(s.Ports[0], ":7001"))) {
				t.Errorf("service n%d publishes %q, but has the environment %v", i, s.Ports, s.Environment)
			}
			d.published = true
		}
		d.env = func(i int) []string {
			return []string{fmt.Sprint("PAXBENCH_NODE=", i),
				"PAXBENCH_PEERS=" + compose.Services[fmt.Sprint("n", i)].Environment["PAXBENCH_PEERS"]}
		}
		d.stop = seconds(`stop_grace_period: (\d+)s`)
	case "kubernetes.yaml":
		var set struct {
			Spec struct {
				Template struct {
					Spec struct {
						Containers []struct {
							Args []string
							Env  []struct {
								Name, Value string
								ValueFrom   struct {
									FieldRef struct {
										FieldPath string `yaml:"fieldPath"`
									} `yaml:"fieldRef"`
								} `yaml:"valueFrom"`
							}
						}
					}
				}
			}
		}
		documents := strings.Split(text, "\n---\n")
		if err := yaml.Unmarshal([]byte(documents[len(documents)-1]), &set); err != nil {
			t.Fatal(err)
		}
		var config struct{ Data map[string]string }
		if err := yaml.Unmarshal([]byte(documents[0]), &config); err != nil {
			t.Fatal(err)
		}
		d.args, d.pods = set.Spec.Template.Spec.Containers[0].Args, config.Data
		var earlier []string // Kubernetes expands only the variables that are defined earlier in the list
		for _, v := range set.Spec.Template.Spec.Containers[0].Env {
			if v.ValueFrom.FieldRef.FieldPath == "metadata.namespace" {
				earlier = append(earlier, "$("+v.Name+")", namespace)
			} else if v.Name == "PAXBENCH_PEER_DOMAIN" {
				d.domain = strings.NewReplacer(earlier...).Replace(v.Value)
			}
		}
		d.env = func(int) []string { return nil }
		d.stop = seconds(`terminationGracePeriodSeconds: (\d+)`)
	}
	names := peersFlag.FindStringSubmatch(d.settings())
	if names == nil {
		t.Fatalf("%s: no addresses in %q", file, d.args)
	}
	copy(d.hosts[:], names[1:])
	return d
}

// settings returns the text of all settings of node 1.
func (d deployment) settings() string {
	return strings.Join(slices.Concat(d.env(1), d.args), " ") + " " + d.pods["paxbench-1"]
}

// command returns the environment and the arguments of machine i, with dir as its data directory. The replacements,
// which are pairs of old and new text, apply to all settings.
func (d deployment) command(t *testing.T, i int, dir string, replacements ...string) (env, args []string) {
	t.Helper()
	config := filepath.Join(t.TempDir(), "config")
	r := strings.NewReplacer(append(replacements, "%S/paxbench", dir, "/data", dir, "/config/$(POD_NAME)", config)...)
	if err := os.WriteFile(config, []byte(r.Replace(d.pods[fmt.Sprint("paxbench-", i)])), 0o600); err != nil {
		t.Fatal(err)
	}
	local := func(list []string) []string { return strings.Fields(r.Replace(strings.Join(list, " "))) }
	return append(local(d.env(i)), "PAXBENCH_SEGMENT_BYTES=1MiB"), local(d.args)
}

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

// TestDeployedCommandLines runs a cluster with the command line from each file in deploy/. It checks that:
//   - the same command line works for the first start and for restarts;
//   - a node keeps running while its peers' names do not resolve yet;
//   - a node that restarts at a new IP address, as pods do, is found again;
//   - a node stops well within the grace period.
func TestDeployedCommandLines(t *testing.T) {
	testlong.Only(t)
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("SKIPPED: no 'ip' on this machine: 'apt install iproute2' has it")
	}
	for _, file := range []string{"paxbench.service", "compose.yaml", "kubernetes.yaml"} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			d := readDeployment(t, file)
			n := newNetwork(t)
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
			healthy := func(first string) {
				if d.published {
					first += ":7001," + at[d.hosts[1]] + ":7001," + at[d.hosts[2]]
				}
				n.waitHealthy(first + ":7001")
			}
			for i := range nodes {
				dirs[i] = filepath.Join(t.TempDir(), "data")
				start(i)
			}
			time.Sleep(time.Second) // let the nodes run while no name resolves
			n.names(at)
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
	testlong.Only(t)
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("SKIPPED: no 'ip' on this machine: 'apt install iproute2' has it")
	}
	for _, changed := range []bool{false, true} {
		t.Run(fmt.Sprint("changed=", changed), func(t *testing.T) {
			t.Parallel()
			d, n := readDeployment(t, "kubernetes.yaml"), newNetwork(t)
			other := &network{t: t, hosts: filepath.Join(t.TempDir(), "hosts")}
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
			recipe := codeAfter(t, "operate/deploy.md", "**Clients in other namespaces**", "sh")
			move, ok := strings.CutPrefix(strings.TrimSpace(recipe), "kubectl exec paxbench-1 -- paxbench ")
			if !ok {
				t.Fatalf("unknown commands: %s", recipe)
			}
			n.env = []string{"PAXBENCH_PEER_DOMAIN=" + d.domain} // kubectl exec runs a command in the pod's environment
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

// TestDeployedUnit checks the systemd unit for mistakes. They are easy to miss, because systemd logs and ignores an
// invalid line and loads the unit anyway.
func TestDeployedUnit(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("SKIPPED: no systemd-analyze on this machine")
	}
	text, err := os.ReadFile("../../deploy/paxbench.service")
	if err != nil {
		t.Fatal(err)
	}
	verify := func(text string) string {
		file := filepath.Join(t.TempDir(), "paxbench.service")
		if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "/usr/local/bin/paxbench", program)),
			0o644); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("systemd-analyze", "verify", "--man=no", file).CombinedOutput()
		if err != nil {
			return fmt.Sprintf("%v\n%s", err, out)
		}
		return string(out)
	}
	if said := verify(string(text)); strings.Contains(said, "paxbench.service") {
		t.Error(said)
	}
	if said := verify(strings.Replace(string(text), "RestartSec=", "RestartSecs=", 1)); !strings.Contains(said,
		"RestartSecs") {
		t.Errorf("systemd-analyze missed a misspelled key: %q", said)
	}
}

// TestDeployedUnitAllowsEnough checks that the systemd unit's SystemCallFilter allows every system call that a node
// makes. A forbidden call would kill the node, possibly as late as its first snapshot.
func TestDeployedUnitAllowsEnough(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	for _, name := range []string{"systemd-analyze", "strace"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("SKIPPED: no %s on this machine", name)
		}
	}
	allowed := map[string]bool{}
	var allow func(set string)
	allow = func(set string) {
		out, err := exec.Command("systemd-analyze", "syscall-filter", set).Output()
		if err != nil {
			t.Skipf("SKIPPED: systemd-analyze does not know %s: %v", set, err)
		}
		for _, line := range strings.Split(string(out), "\n")[1:] {
			switch name := strings.TrimSpace(line); {
			case strings.HasPrefix(name, "@"):
				allow(name)
			default:
				allowed[name] = true
			}
		}
	}
	unit, err := os.ReadFile("../../deploy/paxbench.service")
	if err != nil {
		t.Fatal(err)
	}
	allow(regexp.MustCompile(`(?m)^SystemCallFilter=(\S+)$`).FindStringSubmatch(string(unit))[1])

	calls, addr := filepath.Join(t.TempDir(), "calls"), freeAddrs(t, 1)[0]
	args := append([]string{"-f", "-qq", "-o", calls, program}, serveArgs(1, filepath.Join(t.TempDir(), "data"),
		"1="+addr, "--start", "alone", "--http", "127.0.0.1:0", "--snapshot-bytes", "4KiB")...)
	s := startBuild(t, "strace", nil, args...)
	getUntil(t, s.ready.HTTP, "/readyz", 200)
	if code, out, errs := spawn(t, "load", "--targets", addr, "--cluster-id", "7", "--duration", "0", "--ops", "500",
		"--warmup", "0", "--inflight", "8", "-q"); code != exitOK && code != exitInvalid {
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
	if _, metrics := get(t, s.ready.HTTP, "/metrics"); strings.Contains(metrics,
		`paxbench_snapshots_total{cluster="7",node="1"} 0`) {
		t.Error("no snapshot was written")
	}
	if err := syscall.Kill(s.ready.PID, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	s.cmd.Wait()
	text, err := os.ReadFile(calls)
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`(?m)^\d+ +([a-z_0-9]+)\(`).FindAllStringSubmatch(string(text), -1)
	if len(found) < 1000 {
		t.Fatalf("only %d system calls were seen", len(found))
	}
	for _, call := range found {
		if !allowed[call[1]] {
			t.Errorf("the unit does not allow %s", call[1])
			allowed[call[1]] = true
		}
	}
}
