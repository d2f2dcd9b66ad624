package host

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

var labHosts = []string{"h1", "h2", "h3"}

// sh runs a script beside the lab's hosts and returns its output.
func sh(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.Command("sh", "-c", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// awaitClean waits until the hosts have no files, firewall rules or processes other than sshd.
func awaitClean(t *testing.T, hosts ...string) {
	t.Helper()
	for _, h := range hosts {
		eventually(t, func() string {
			return sh(t, `ls -A "$LAB_DISK/`+h+`"; ip netns exec `+h+` nft list ruleset; for p in $(ip netns pids `+h+
				`); do grep -shvxE 'sshd.*|unshare' /proc/$p/comm; done; true`)
		})
	}
}

// TestSSH checks every service of a site over ssh, with delayed links, a noisy login and an awkward directory.
func TestSSH(t *testing.T) {
	testutil.Long(t)
	needVolumes(t)
	needNamespaces(t)
	if !inLab(t, "--delay", "5ms", "--load-hosts", "1") {
		return
	}
	ctx, dir := t.Context(), t.TempDir()
	const hostDir = `/var/tmp/it's a "$dir"`
	sh(t, `for h in h1 h2 h3 l1; do mkdir "$LAB_DISK/$h/"`+quote(filepath.Base(hostDir))+`; done`)
	s := open(t, Plan{
		Nodes: 3, Dir: dir, Hosts: []string{"h1", "h2=10.77.0.2", "h3"}, LoadHosts: []string{"l1"}, HostDir: hostDir,
		Filter: true, Volumes: true, SSH: []string{"sh", "-c", `printf 'welcome\nno newline'; exec ssh "$@"`, "ssh"},
	})
	end := s.Measure(ctx)
	run(s.Nodes[0].Host, "head -c 50000000 /dev/zero | sha256sum", "")
	if spans := end(); len(spans) != 4 || spans["h1"].Own == 0 {
		t.Errorf("CPU use: %+v", spans)
	}
	for i, h := range s.Report() {
		node := i < 3
		if h.Info.Host != h.Name || h.Load == node || (h.FsyncP50 > 0) != node || h.RTTP50 == 0 ||
			node && h.RTTP50 < int64(10*time.Millisecond) || i == 0 && (h.RunCores == 0 || h.BusyCores == 0) {
			t.Errorf("report: %+v", h)
		}
		t.Logf("%s: round trip %s, fsync %s", h.Name, time.Duration(h.RTTP50), time.Duration(h.FsyncP50))
	}
	checkCut(t, s)
	checkVolume(t, s.Nodes[1])
	checkHost(t, s.Load[0])

	h, tree := s.Nodes[0].Host, t.TempDir()
	sh(t, `cd `+tree+`; mkdir lib; echo jar >real; ln -s ../real lib/link; ln -s gone lib/dangling; ln -s . lib/loop`)
	path := must(h.Install(ctx, tree+"/lib"))
	if got := run(h, `cd "$1"; find . ! -type l ! -name .; cat link`, path); got != "./link\njar" {
		t.Errorf("installed: %q", got)
	}
	if again := must(h.Install(ctx, tree+"/lib/loop")); again != path {
		t.Errorf("installed twice: %s and %s", path, again)
	}
	check(s.Cut(ctx, []int{1, 2, 3}, true, true))
	if got := sh(t, "ssh h1 nft list tables"); !strings.Contains(got, "paxbench") { // ssh's port is not cut
		t.Errorf("tables during a cut: %q", got)
	}
	check(h.WriteFile(ctx, s.Nodes[0].Log, []byte("log")))
	check(s.Close(true))
	if got, err := os.ReadFile(filepath.Join(dir, "node1.log")); string(got) != "log" || s.Err() != nil {
		t.Errorf("the copied log holds %q: %v; lost: %v", got, err, s.Err())
	}
	sh(t, `rmdir "$LAB_DISK"/*/*`)
	awaitClean(t, "h1", "h2", "h3", "l1")
}

// TestSSHRefuses checks that Open names the host and the cause of each problem, and leaves nothing on any host.
func TestSSHRefuses(t *testing.T) {
	testutil.Long(t)
	needNamespaces(t)
	if !inLab(t, "--load-hosts", "0") {
		return
	}
	foreign := filepath.Join(t.TempDir(), "foreign")
	program := must(os.ReadFile("/bin/true"))
	program[18], program[19] = 2, 0 // the ELF header's machine: SPARC
	check(os.WriteFile(foreign, program, 0o755))
	sh(t, `mkdir /run/noexec /run/small; mkdir -m 777 /run/open; ssh h1 'mount -t tmpfs -o noexec x /run/noexec; mount -t tmpfs -o size=1m x /run/small'`)
	one := labHosts[:1]
	for want, p := range map[string]Plan{
		"Host key verification failed":  {Hosts: one, SSH: []string{"ssh", "-o", "UserKnownHostsFile=/dev/null"}},
		"was built for SPARC":           {Hosts: one, Binary: foreign},
		"does not start":                {Hosts: one, Binary: "/bin/false"},
		"cannot create a directory in":  {Hosts: one, HostDir: "/var/tmp/missing"},
		"mounted with noexec":           {Hosts: one, HostDir: "/run/noexec"},
		"has only 1 MiB free":           {Hosts: one, HostDir: "/run/small"},
		"it has no sticky bit":          {Hosts: one, HostDir: "/run/open"},
		"the host's own addresses":      {Hosts: []string{"h1=10.77.0.2"}},
		"host h2 cannot connect to":     {Hosts: []string{"h1=127.0.0.1", "h2"}},
		"cannot separate host h1 from ": {Hosts: []string{"h1", "root@h1"}, Filter: true},
	} {
		p.Nodes, p.Dir, p.NoProbe = len(p.Hosts), t.TempDir(), true
		_, err := Open(t.Context(), p)
		if t.Log(err); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "host h1") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if left := sh(t, `ssh h1 find /run/noexec /run/small -mindepth 1`); left != "" {
		t.Errorf("files remain: %s", left)
	}
	awaitClean(t, labHosts...)
}

// TestNeverMaster asks ssh what it makes of the arguments. A master would end the sessions that share its socket.
func TestNeverMaster(t *testing.T) {
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip("needs ssh: ", err)
	}
	for _, command := range []string{"ssh -M", "ssh -MM", "ssh -CMq", "env ssh -M", "ssh -o ControlMaster=yes"} {
		args := sshArgs(strings.Fields(command+" -G -F /dev/null -S/My/socket"), "127.0.0.1") // -G only prints
		out, err := exec.Command(args[0], args[1:]...).Output()
		if !strings.Contains(string(out), "controlmaster false") || !strings.Contains(string(out), "controlpath /My/socket") {
			t.Errorf("%q makes a master, or loses the socket: %v", args, err)
		}
	}
}

// TestControlMaster checks that a site neither ends the user's other session to a host nor ends with it, although the
// user's configuration shares connections.
func TestControlMaster(t *testing.T) {
	testutil.Long(t)
	needNamespaces(t)
	if !inLab(t, "--hosts", "1", "--load-hosts", "0") {
		return
	}
	sh(t, `printf 'Host *\nControlMaster auto\nControlPath /run/lab/master\n' >>/run/lab/ssh_config`)
	plan := Plan{Nodes: 1, Hosts: labHosts[:1], NoProbe: true}
	insisting := plan
	insisting.SSH = []string{"ssh", "-o", "ControlMaster=auto", "-o", "ControlPath=/run/lab/master"}
	first := open(t, plan)
	third := open(t, insisting)
	if _, err := os.Stat("/run/lab/master"); err == nil {
		t.Fatal("the site's connection is a master")
	}
	check(third.Close(false))
	user := exec.CommandContext(t.Context(), "ssh", "h1", "cat")
	defer must(user.StdinPipe()).Close()
	check(user.Start())
	eventually(t, func() string { return sh(t, "ssh -O check h1 2>/dev/null || echo no master") })
	second := open(t, plan)
	check(first.Close(false))
	sh(t, "ssh -O exit h1") // this fails if the user's session has ended
	_ = user.Wait()
	if got := run(second.Nodes[0].Host, "echo alive", ""); got != "alive" {
		t.Errorf("the site ended with the user's session: %s", got)
	}
}

// TestLostHost checks that a site notices a host that dies or goes silent before that host's processes count as exited,
// and that all hosts end up clean, even the one that cannot be reached.
func TestLostHost(t *testing.T) {
	testutil.Long(t)
	needNamespaces(t)
	if !inLab(t, "--hosts", "2", "--load-hosts", "0") {
		return
	}
	for _, lose := range []func(Host){
		func(h Host) {
			_, _ = h.Start(t.Context(), Command{Path: "sh", Args: []string{"sh", "-c", "kill -9 $PPID"}})
		},
		func(Host) { sh(t, "ip link set h2 down") },
	} {
		s := open(t, Plan{Nodes: 2, Hosts: labHosts[:2], Filter: true, NoProbe: true})
		h := s.Nodes[1].Host
		_, p := serve(h)
		check(s.Cut(t.Context(), []int{2}, false, true))
		lose(h)
		<-p.Exited()
		if t.Log(s.Err()); s.Err() == nil || !strings.Contains(s.Err().Error(), "host h2 was lost") {
			t.Errorf("when the process had exited, Err returned %v", s.Err())
		}
		if _, err := h.ReservePort(t.Context()); err != s.Err() {
			t.Errorf("a call to the lost host: %v", err)
		}
		if r := s.Report(); r[0].Failed != "" || r[1].Failed == "" || run(s.Nodes[0].Host, "echo alive", "") != "alive" {
			t.Errorf("the wrong host failed: %+v", r)
		}
		check(s.Close(true))
		awaitClean(t, labHosts[:2]...)
	}
}

// TestKillOverSSH checks that a killed run leaves nothing on its hosts.
func TestKillOverSSH(t *testing.T) {
	testutil.Long(t)
	needVolumes(t)
	needNamespaces(t)
	if !inLab(t, "--hosts", "2", "--load-hosts", "0") {
		return
	}
	for _, agents := range []bool{false, true} {
		checkKill(t, Plan{Nodes: 2, Hosts: labHosts[:2], Filter: true}, agents)
		awaitClean(t, labHosts[:2]...)
	}
}
