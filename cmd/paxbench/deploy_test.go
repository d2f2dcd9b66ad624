package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// deployment describes how one of the files in deploy/ starts the nodes of a cluster.
type deployment struct {
	args  []string           // command-line arguments, the same for every node
	pods  map[string]string  // under Kubernetes, the content of each pod's --config file
	env   func(int) []string // returns the environment of node 1, 2 or 3
	hosts [3]string          // host names of the nodes
	stop  time.Duration      // grace period between SIGTERM and SIGKILL

	certs     string // certificate directory; if it is empty, command turns TLS off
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
	if shipped := regexp.MustCompile(`(?i)cluster.id[= ]\d|[-_]start\b|--bootstrap`).Find(raw); shipped != nil {
		t.Errorf("%s has %q: it must neither choose a cluster ID, nor create a cluster", file, shipped)
	}
	raw = regexp.MustCompile(`\$\{NODE_CLUSTER_ID:\?.*\}|NUMBER`).ReplaceAll(raw, []byte("7"))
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
		var env []string
		for _, line := range regexp.MustCompile(`(?m)^Environment=(.*)$`).FindAllStringSubmatch(text, -1) {
			env = append(env, strings.Fields(line[1])...)
		}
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
			env := compose.Services[fmt.Sprint("n", i)].Environment
			return []string{fmt.Sprint("PAXBENCH_NODE=", i), "PAXBENCH_PEERS=" + env["PAXBENCH_PEERS"],
				"PAXBENCH_INSECURE=" + env["PAXBENCH_INSECURE"]}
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
		var env []string
		var earlier []string // Kubernetes expands only the variables that are defined earlier in the list
		for _, v := range set.Spec.Template.Spec.Containers[0].Env {
			if v.ValueFrom.FieldRef.FieldPath == "metadata.namespace" {
				earlier = append(earlier, "$("+v.Name+")", namespace)
			} else if v.Name == "PAXBENCH_CLUSTER_ID" {
				env = append(env, v.Name+"=7")
			} else if v.Name == "PAXBENCH_PEER_DOMAIN" {
				d.domain = strings.NewReplacer(earlier...).Replace(v.Value)
			}
		}
		d.env = func(int) []string { return slices.Clip(env) }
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
	cert := ""
	if d.certs != "" {
		cert = filepath.Join(d.certs, fmt.Sprint("node-", i))
	}
	replacements = append(replacements, "/etc/paxbench/node", cert, "/certs/node", cert)
	r := strings.NewReplacer(append(replacements, "%S/paxbench", dir, "/data", dir, "/config/$(POD_NAME)", config)...)
	if err := os.WriteFile(config, []byte(r.Replace(d.pods[fmt.Sprint("paxbench-", i)])), 0o600); err != nil {
		t.Fatal(err)
	}
	local := func(list []string) []string { return strings.Fields(r.Replace(strings.Join(list, " "))) }
	return append(local(d.env(i)), "PAXBENCH_SEGMENT_BYTES=1MiB"), local(d.args)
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
		if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "/usr/local/bin/paxbench", `"`+program+`"`)),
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
	testutil.Long(t)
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
