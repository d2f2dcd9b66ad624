package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var roles = map[string]func() error{
	AgentCommand: func() error { return Agent(context.Background(), os.Stdin, os.Stdout) },
	"listen":     listen,
	"doomed":     doomedRun,
}

// TestMain lets the test binary play the agent, a node, and a run that gets killed.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || roles[os.Args[1]] == nil {
		os.Exit(m.Run())
	}
	if err := roles[os.Args[1]](); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// listen runs an echo server at the address in its argument.
func listen() error {
	l, err := net.Listen("tcp", os.Args[2])
	if err != nil {
		return err
	}
	fmt.Println("listening")
	acceptAll(l, func(conn net.Conn) { _, _ = io.Copy(conn, conn) })
	return nil
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// open opens a site that is closed with the test.
func open(t *testing.T, p Plan) *Site {
	t.Helper()
	if p.Dir == "" {
		p.Dir = t.TempDir()
	}
	s, err := Open(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(false); err != nil {
			t.Error(err)
		}
	})
	return s
}

// startShell starts a script on a host. The script's $1 is arg.
func startShell(h Host, script, arg string) Process {
	return must(h.Start(context.Background(), Command{Path: "sh", Args: []string{"sh", "-c", script, "sh", arg}}))
}

// run runs a script on a host and returns its output.
func run(h Host, script, arg string) string {
	p := startShell(h, script, arg)
	defer p.Out().Close()
	out := must(io.ReadAll(p.Out()))
	<-p.Exited()
	return strings.TrimSpace(string(out))
}

// serve starts an echo server on a host and returns its address.
func serve(h Host) (string, Process) {
	ctx := context.Background()
	addr := must(h.ReservePort(ctx))
	p := must(h.Start(ctx, Command{Path: must(h.Install(ctx, SelfBinary)), Args: []string{"node", "listen", addr}}))
	must(bufio.NewReader(p.Out()).ReadString('\n'))
	return addr, p
}

// reaches reports whether from gets an answer from the echo server at addr within limit.
func reaches(from Host, addr string, limit time.Duration) bool {
	conn, err := net.DialTimeout("tcp", must(from.Forward(context.Background(), addr)), limit)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(limit))
	_, _ = conn.Write([]byte{1})
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

// eventually waits until problem returns "".
func eventually(t *testing.T, problem func() string) {
	t.Helper()
	for begin := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		if text := problem(); text == "" {
			return
		} else if time.Since(begin) > 30*time.Second {
			t.Fatal(text)
		}
	}
}

// need skips the test unless the shell command succeeds.
func need(t *testing.T, what, command string) {
	t.Helper()
	if out, err := exec.Command("sh", "-c", "PATH=$PATH:/usr/sbin:/sbin; "+command).CombinedOutput(); err != nil {
		t.Skipf("needs %s: %s: %v: %s", what, command, err, out)
	}
}

func needNamespaces(t *testing.T) {
	need(t, "network namespaces and nftables",
		"unshare -n $([ $(id -u) = 0 ] || echo -Ur) sh -c 'ip link add name b type bridge && nft add table inet t'")
}

func needVolumes(t *testing.T) {
	need(t, "root and loop devices", "unshare -m true && test -w /dev/loop-control && command -v mkfs.ext4")
}

// inLab reports whether the test runs inside lab.sh. If not, it runs the test there, with the given flags.
func inLab(t *testing.T, flags ...string) bool {
	t.Helper()
	if os.Getenv("LAB_DISK") != "" {
		return true
	}
	t.Parallel()
	self := must(os.Executable())
	cmd := exec.Command(filepath.Join("..", "..", "lab.sh"), append(flags, self, "-test.v", "-test.timeout=2m",
		"-test.run=^"+t.Name()+"$")...)
	out, err := cmd.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 77 {
		t.Skipf("%s", out)
	} else if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatalf("%v:\n%s", err, out)
	}
	t.Logf("%s", out)
	return false
}
