package host

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestOpenRefuses checks that a plan that cannot work is refused with its cause before ssh runs, and leaves nothing.
func TestOpenRefuses(t *testing.T) {
	for want, p := range map[string]Plan{
		"not an ssh destination":    {Nodes: 1, Hosts: []string{"-v"}},
		"not an IP address":         {Nodes: 1, Hosts: []string{"a=b"}},
		"two addresses":             {Nodes: 2, Hosts: []string{"a=127.0.0.1", "a=127.0.0.2"}},
		"nodes 1 and 3 share a":     {Nodes: 3, Hosts: []string{"a", "b"}, Filter: true},
		"along with node 2":         {Nodes: 2, Hosts: []string{"a", "b"}, LoadHosts: []string{"b"}, Filter: true},
		"add --hosts":               {Nodes: 3, LoadHosts: []string{"a"}},
		"2 hosts are listed":        {Nodes: 1, Hosts: []string{"a", "b"}},
		"that the run starts":       {Filter: true},
		"a: cannot log in: refused": {Nodes: 1, Hosts: []string{"a"}},
	} {
		p.Dir, p.SSH = filepath.Join(t.TempDir(), "cluster"), []string{"sh", "-c", "echo refused >&2"}
		if _, err := Open(t.Context(), p); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if _, err := os.Stat(p.Dir); err == nil {
			t.Errorf("%s: the directory remains", want)
		}
	}
}

// checkCut checks that Cut drops exactly the intended links of three nodes, and that Heal restores them.
func checkCut(t *testing.T, s *Site) {
	from := []Host{s.Load[0], s.Nodes[0].Host, s.Nodes[1].Host, s.Nodes[2].Host}
	addrs := make([]string, len(from))
	for i := 1; i < len(from); i++ {
		addrs[i], _ = serve(from[i])
	}
	links := func(cut string) { // "01" is the link from the load to node 1
		t.Helper()
		var wg sync.WaitGroup
		for i := range from {
			for j := 1; j < len(from); j++ {
				want, limit := true, 20*time.Second
				if strings.Contains(cut, fmt.Sprint(10*i + j + 100)[1:]) {
					want, limit = false, 200*time.Millisecond
				}
				wg.Go(func() {
					if got := reaches(from[i], addrs[j], limit); got != want {
						t.Errorf("with %q cut, %d reaches %d: %t", cut, i, j, got)
					}
				})
			}
		}
		wg.Wait()
	}
	for _, c := range []struct {
		nodes          []int
		peers, clients bool
		cut            string
	}{
		{[]int{1}, true, false, "12 13 21 31"},
		{[]int{2}, false, true, "02"},
		{[]int{1, 2}, true, true, "01 02 13 23 31 32"},
	} {
		check(s.Cut(t.Context(), c.nodes, c.peers, c.clients))
		links(c.cut)
		check(s.Heal(t.Context()))
	}
	links("")
}

// checkVolume checks that a power loss keeps synced data and loses the rest, and that a freeze blocks writes.
func checkVolume(t *testing.T, n Place) {
	ctx := t.Context()
	for range 2 {
		check(n.Volume.PowerOff(ctx))
		check(n.Volume.Remount(ctx))
		if got := run(n.Host, `ls -A "$1" && echo end`, n.Dir); got != "end" {
			t.Fatalf("the new directory is not durable and empty: %q", got)
		}
	}
	run(n.Host, `cd "$1"; echo synced >file; sync file .; echo unsynced >>file`, n.Dir)
	check(n.Volume.PowerOff(ctx))
	check(n.Volume.Remount(ctx))
	if got := run(n.Host, `cat "$1/file"`, n.Dir); got != "synced" {
		t.Errorf("after a power loss, the file holds %q", got)
	}
	check(n.Volume.Freeze(ctx))
	writer := startShell(n.Host, `echo thawed >"$1/file"`, n.Dir)
	select {
	case <-writer.Exited():
		t.Error("a write to a frozen volume ended")
	case <-time.After(200 * time.Millisecond):
	}
	check(n.Volume.Thaw(ctx))
	check(n.Volume.Thaw(ctx))
	if <-writer.Exited(); !writer.Exit().Success {
		t.Errorf("the write failed after the thaw: %s", writer.Exit().Text)
	}
}

// checkHost checks the processes and files of a host.
func checkHost(t *testing.T, h Host) {
	ctx := t.Context()
	const size = 20 << 20
	p := startShell(h, "cat; exit 3", "")
	go func() {
		_, _ = p.In().Write(make([]byte, size))
		p.In().Close()
	}()
	if n, err := io.Copy(io.Discard, p.Out()); n != size || err != nil {
		t.Errorf("%d of %d bytes came back: %v", n, size, err)
	}
	if <-p.Exited(); p.Exit().Text != "exit status 3" || p.Signal(syscall.SIGTERM) != nil {
		t.Errorf("exit: %+v", p.Exit())
	}
	deaf := startShell(h, "exec sleep 600 <&-", "")
	_, _ = deaf.In().Write(make([]byte, size)) // the broken pipe must not end the host's agent
	if check(deaf.Signal(syscall.SIGKILL)); run(h, "echo alive", "") != "alive" {
		t.Error("the host does not answer after a broken pipe")
	}
	if _, err := h.Start(ctx, Command{Path: "no-such-program"}); err == nil || !strings.Contains(err.Error(), "PATH") {
		t.Errorf("a missing program: %v", err)
	}
	path := filepath.Join(h.Dir(), "a b", "c")
	if _, err := h.Open(ctx, path, 0); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	check(h.WriteFile(ctx, path, []byte("one\ntwo\n")))
	if got := tailOf(h, path, 6); got != "two\n" || must(h.Size(ctx, filepath.Dir(path))) == 0 {
		t.Errorf("the tail is %q, or the size is 0", got)
	}
}

// TestNamespaces checks partitions on this machine. As root, it runs again without privileges.
func TestNamespaces(t *testing.T) {
	testutil.Long(t)
	needNamespaces(t)
	t.Parallel()
	s := open(t, Plan{Nodes: 3, Filter: true, NoProbe: true})
	checkCut(t, s)
	checkHost(t, s.Nodes[0].Host)
	if os.Geteuid() == 0 {
		cmd := exec.Command(SelfBinary, "-test.run=^TestNamespaces$", "-test.v")
		cmd.Dir, cmd.Env = "/", append(os.Environ(), "TMPDIR=/tmp")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		out, err := cmd.CombinedOutput()
		if t.Logf("without root:\n%s", out); err != nil {
			t.Error(err)
		}
	}
}

// TestHostFirewall checks that the namespaces neither depend on the machine's firewall nor change it. Docker sets the
// policy of forwarding to drop, which br_netfilter applies to bridges too. A namespace plays the machine here, and it
// also drops all other packets except on loopback, so that the test works without br_netfilter.
func TestHostFirewall(t *testing.T) {
	testutil.Long(t)
	needNamespaces(t)
	t.Parallel()
	if os.Getenv("TEST_IN_FIREWALL") == "" {
		cmd := exec.Command("sh", "-c", `exec unshare -n $([ $(id -u) = 0 ] || echo -Ur) "$@"`, "sh",
			must(os.Executable()), "-test.run=^TestHostFirewall$", "-test.v")
		cmd.Env = append(os.Environ(), "TEST_IN_FIREWALL=1")
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
			t.Fatalf("%v:\n%s", err, out)
		}
		return
	}
	state := func() string {
		return sh(t, "PATH=$PATH:/usr/sbin:/sbin; nft list ruleset && ip -o link && cat /proc/sys/net/ipv4/ip_forward")
	}
	if links := must(net.Interfaces()); slices.ContainsFunc(links, func(l net.Interface) bool {
		return l.Flags&net.FlagUp != 0
	}) {
		t.Fatalf("TEST_IN_FIREWALL is set outside a new network namespace: %v", links)
	}
	check(runTool("link set lo up\n", "ip", "-batch", "-"))
	check(runTool(`table ip filter {
		chain FORWARD { type filter hook forward priority 0; policy drop; }
		chain INPUT { type filter hook input priority 0; policy drop; iif lo accept; }
	}`+"\n", "nft", "-f", "-"))
	before := state()
	s := open(t, Plan{Nodes: 3, Filter: true, NoProbe: true})
	checkCut(t, s)
	check(s.Cut(t.Context(), []int{1}, true, true))
	if after := state(); after != before {
		t.Errorf("the machine had\n%s\nand now has\n%s", before, after)
	}
}

// TestVolumes checks disk faults on this machine, with and without namespaces, and that KeepData saves the files.
func TestVolumes(t *testing.T) {
	testutil.Long(t)
	needVolumes(t)
	needNamespaces(t)
	t.Parallel()
	for _, filter := range []bool{false, true} {
		dir := t.TempDir()
		s := open(t, Plan{Nodes: 2, Dir: dir, Volumes: true, Filter: filter, KeepData: true})
		if s.Load[0].Direct() == filter {
			t.Errorf("with Filter %t, the load is direct: %[1]t", filter)
		}
		checkVolume(t, s.Nodes[1])
		check(s.Nodes[0].Volume.PowerOff(t.Context()))
		check(s.Nodes[1].Volume.Freeze(t.Context()))
		check(s.Close(true))
		if got, err := os.ReadFile(filepath.Join(dir, "node2", "file")); string(got) != "thawed\n" {
			t.Errorf("the kept file holds %q: %v", got, err)
		}
	}
}

// doomedRun opens the plan in its argument, applies every fault, prints what must disappear, and waits to be killed.
func doomedRun() error {
	ctx := context.Background()
	var p Plan
	check(json.Unmarshal([]byte(os.Args[2]), &p))
	must(RemoveIfKilled(p.Dir, ""))
	s := must(Open(ctx, p))
	var devices []string
	for _, n := range s.Nodes {
		_, server := serve(n.Host)
		check(server.Signal(syscall.SIGSTOP))
		devices = append(devices, run(n.Host, `basename $(findmnt -no SOURCE -T "$1")`, n.Dir))
		check(n.Volume.Freeze(ctx))
		// The second shell is a grandchild, and blocks in a write.
		writer := startShell(n.Host, `sh -c 'echo; echo >"$1/file"; sleep 600' sh "$1" & sleep 600`, n.Dir)
		must(writer.Out().Read(make([]byte, 1)))
	}
	if p.Filter {
		check(s.Cut(ctx, []int{1}, true, true))
	}
	fmt.Println(strings.Join(devices, " "))
	time.Sleep(time.Minute)
	return nil
}

// checkKill kills a run while its nodes are paused, frozen and cut off, and waits until its processes, loop devices and
// files are gone. If agents is true, it kills the agents at the same moment, as 'pkill -9 paxbench' would.
func checkKill(t *testing.T, p Plan, agents bool) {
	p.Dir, p.Volumes, p.NoProbe = filepath.Join(t.TempDir(), "run"), true, true
	cmd := exec.Command(SelfBinary, "doomed", string(must(json.Marshal(struct {
		Plan
		Log any `json:",omitempty"` // hides the function
	}{Plan: p}))))
	// All processes of the run inherit this variable, or on ssh hosts SSH_CONNECTION.
	mark := "DOOMED=" + p.Dir
	cmd.Env, cmd.Stderr = append(os.Environ(), mark), os.Stderr
	if p.Hosts != nil {
		mark = "SSH_CONNECTION="
	}
	piped := must(child.StartPiped(cmd, child.Single))
	defer piped.Out().Close()
	devices := strings.Fields(must(bufio.NewReader(piped.Out()).ReadString('\n')))
	// A device may be reused at once by another run, so it is identified by its image.
	image := func(device string) string {
		name, _ := os.ReadFile("/sys/block/" + device + "/loop/backing_file")
		return strings.TrimSuffix(filepath.Base(string(name)), " (deleted)\n")
	}
	images := map[string]string{}
	for _, device := range devices {
		if images[device] = image(device); !strings.HasPrefix(images[device], "image") {
			t.Fatalf("%s has the image %q", device, images[device])
		}
	}
	processes := func() map[int]string {
		found := map[int]string{}
		for _, dir := range must(filepath.Glob("/proc/[0-9]*")) {
			environ, _ := os.ReadFile(dir + "/environ")
			if args, _ := os.ReadFile(dir + "/cmdline"); strings.Contains(string(environ), mark) {
				var pid int
				must(fmt.Sscanf(dir, "/proc/%d", &pid))
				found[pid] = strings.ReplaceAll(string(args), "\x00", " ")
			}
		}
		return found
	}
	victims := []int{cmd.Process.Pid}
	all := processes()
	for pid, args := range all {
		if agents && strings.HasSuffix(args, " "+AgentCommand+" ") {
			victims = append(victims, pid)
		}
	}
	if len(all) < 4*p.Nodes || agents && len(victims) == 1 {
		t.Errorf("found only these processes of the run: %v", all)
	}
	for _, sig := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} { // stopped, none can react to another's end
		for _, pid := range victims {
			_ = syscall.Kill(pid, sig)
		}
	}
	<-piped.Exited()
	eventually(t, func() string {
		for device, name := range images {
			if image(device) == name {
				return device + " is still attached"
			}
		}
		if left := processes(); len(left) > 0 {
			return fmt.Sprint("processes remain: ", left)
		}
		if _, err := os.Stat(p.Dir); err == nil {
			return "the files remain"
		}
		return ""
	})
}

// TestKill checks that a killed run on this machine leaves nothing behind.
func TestKill(t *testing.T) {
	testutil.Long(t)
	needVolumes(t)
	needNamespaces(t)
	t.Parallel()
	checkKill(t, Plan{Nodes: 2}, true)
	checkKill(t, Plan{Nodes: 2, Filter: true}, false)
	checkKill(t, Plan{Nodes: 2, Filter: true}, true)
}
