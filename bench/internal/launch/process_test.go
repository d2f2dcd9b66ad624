package launch

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"golang.org/x/sys/unix"
)

// roleEnv is the environment variable that makes the test binary act as a helper process: either a fake node, or a
// parent that the test will kill.
const roleEnv = "CLUSTER_TEST_ROLE"

func TestMain(m *testing.M) {
	switch os.Getenv(roleEnv) {
	case "":
		os.Exit(m.Run())
	case "parent":
		playParent()
	default:
		playChild(os.Getenv(roleEnv))
	}
}

// playChild imitates `paxbench serve` as its parent sees it. The role selects the behavior:
//   - "node" is healthy.
//   - "dies" exits right after it reports ready.
//   - "dies on request" exits on the first disk control request, without replying.
//   - "broken" never becomes ready.
func playChild(role string) {
	flags := map[string]string{}
	for i := 2; i+1 < len(os.Args); i++ {
		flags[os.Args[i]] = os.Args[i+1]
	}
	if role == "broken" {
		fmt.Fprintln(os.Stderr, "the disk is on fire")
		os.Exit(1)
	}
	l, err := net.Listen("tcp", flags["--listen"])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	node, _ := strconv.Atoi(flags["--node"])
	json.NewEncoder(os.Stdout).Encode(admin.Ready{Ready: true, Node: uint32(node), Addr: l.Addr().String(), PID: os.Getpid()})
	if role == "dies on request" {
		bufio.NewReader(os.Stdin).ReadString('\n')
		fmt.Fprintln(os.Stderr, "the disk is on fire")
		os.Exit(1)
	}
	if role == "dies" {
		fmt.Fprintln(os.Stderr, "BUG: a broken invariant")
		os.Exit(3)
	}
	select {} // ignore standard input, so that only a signal ends this process
}

// playParent starts a cluster, prints the children's PIDs, and waits to be killed.
func playParent() {
	os.Setenv(roleEnv, "node")
	c, err := Start(context.Background(), Config{Nodes: 2, Dir: os.Args[1], Binary: os.Args[0]})
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	for _, m := range c.members {
		fmt.Println(m.PID())
	}
	select {}
}

// fakeCluster starts a cluster whose children run playChild with the given role.
func fakeCluster(t *testing.T, role string, nodes int) (*Cluster, error) {
	t.Helper()
	t.Setenv(roleEnv, role)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	c, err := Start(context.Background(), Config{Nodes: nodes, Dir: t.TempDir(), Binary: self})
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func listens(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// TestKillAndRestart checks that a killed node stops listening, restarts at the same address, and is not reported as a
// failure.
func TestKillAndRestart(t *testing.T) {
	c, err := fakeCluster(t, "node", 3)
	if err != nil {
		t.Fatal(err)
	}
	m := c.Member(2)
	for round := range 3 {
		if !listens(m.Addr()) {
			t.Fatalf("round %d: node 2 does not listen at %s", round, m.Addr())
		}
		if err := m.Kill(); err != nil {
			t.Fatal(err)
		}
		if running, _ := m.Running(); running || listens(m.Addr()) {
			t.Fatalf("round %d: node 2 is killed and still there", round)
		}
		if err := m.Kill(); err != nil {
			t.Fatalf("a second kill: %v", err)
		}
		if err := m.Start(context.Background()); err != nil {
			t.Fatal(err)
		}
		if running, starts := m.Running(); !running || starts != round+2 {
			t.Fatalf("round %d: running %v, %d starts", round, running, starts)
		}
	}
	select {
	case err := <-c.Failed():
		t.Fatalf("a deliberate kill was reported as a failure: %v", err)
	default:
	}
	addrs := c.Addrs()
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	for _, addr := range addrs {
		if listens(addr) {
			t.Errorf("%s is still served after Close", addr)
		}
	}
	if err := c.Close(); err != nil {
		t.Fatalf("a second close: %v", err)
	}
}

// TestPauseAndResume checks that Pause really suspends the process, that Resume continues it, and that Close can kill a
// paused process.
func TestPauseAndResume(t *testing.T) {
	c, err := fakeCluster(t, "node", 1)
	if err != nil {
		t.Fatal(err)
	}
	m := c.Member(1)
	pid := m.PID()
	if err := m.Pause(); err != nil {
		t.Fatal(err)
	}
	waitState(t, pid, "T")
	if running, _ := m.Running(); running {
		t.Error("a paused node counts as running")
	}
	if err := m.Resume(); err != nil {
		t.Fatal(err)
	}
	waitState(t, pid, "SR")
	if err := m.Pause(); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatalf("close of a cluster with a paused node: %v", err)
	}
	if processState(pid) != "" {
		t.Error("the paused process outlived the cluster")
	}
}

// processState returns the state letter of a process, or "" if the process does not exist.
func processState(pid int) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	_, rest, _ := strings.Cut(string(text), ") ")
	return rest[:1]
}

func waitState(t *testing.T, pid int, states string) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		if s := processState(pid); s != "" && strings.Contains(states, s) {
			return
		}
	}
	t.Fatalf("process %d is in state %q, not in %q", pid, processState(pid), states)
}

// TestUnexpectedExit checks that a node that exits on its own is reported promptly, with the tail of its log. Otherwise
// a run would carry on and measure a smaller cluster than it reports.
func TestUnexpectedExit(t *testing.T) {
	c, err := fakeCluster(t, "dies", 1)
	if err == nil {
		select {
		case err = <-c.Failed():
		case <-time.After(30 * time.Second):
			t.Fatal("the death went unnoticed")
		}
	}
	for _, want := range []string{"node 1", "exit status 3", "BUG: a broken invariant"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error does not say %q: %v", want, err)
		}
	}
}

// TestBrokenDiskEndsNodeAtOnce covers a node that exits before replying to a disk control request. After FailSync the
// exit is expected and must not abort the run. After a condition that does not explain an exit, it must be reported as
// an error.
func TestBrokenDiskEndsNodeAtOnce(t *testing.T) {
	for _, conditions := range []faultdisk.Conditions{{FailSync: true}, {Stall: true}} {
		c, err := fakeCluster(t, "dies on request", 1)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Member(1).BreakDisk(context.Background(), conditions)
		if !conditions.FailSync {
			if err == nil || !strings.Contains(err.Error(), "exited unexpectedly") {
				t.Errorf("%+v: error %v", conditions, err)
			}
			continue
		}
		if err != nil {
			t.Fatalf("%+v: %v", conditions, err)
		}
		if _, words, err := c.Member(1).MendDisk(context.Background(), 30*time.Second); err != nil ||
			!strings.Contains(words, "the disk is on fire") {
			t.Errorf("exit message %q, error %v", words, err)
		}
		select {
		case err := <-c.Failed():
			t.Errorf("an expected exit was reported as a failure: %v", err)
		default:
		}
	}
}

// TestBrokenStart checks that Start fails, and shows the child's log, when a child never becomes ready.
func TestBrokenStart(t *testing.T) {
	_, err := fakeCluster(t, "broken", 3)
	if err == nil || !strings.Contains(err.Error(), "the disk is on fire") {
		t.Fatalf("error %v", err)
	}
}

// TestChildrenDieWithParent checks that children exit even when their parent is killed with SIGKILL. Otherwise every
// aborted run would leave processes behind that slow down the next run.
func TestChildrenDieWithParent(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	parent := exec.Command(self, t.TempDir())
	parent.Env = append(os.Environ(), roleEnv+"=parent")
	out, err := parent.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := parent.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	var pids []int
	for len(pids) < 2 && lines.Scan() {
		pid, err := strconv.Atoi(lines.Text())
		if err != nil {
			t.Fatalf("the parent says: %s", lines.Text())
		}
		pids = append(pids, pid)
	}
	if err := parent.Process.Signal(unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	io.Copy(io.Discard, out)
	parent.Wait()
	for _, pid := range pids {
		for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(time.Millisecond) {
			if s := processState(pid); s == "" || s == "Z" {
				break // a zombie has exited and is only waiting for init to reap it
			}
			if time.Now().After(deadline) {
				unix.Kill(pid, unix.SIGKILL)
				t.Errorf("child %d outlived its parent", pid)
				break
			}
		}
	}
}

// TestInProcessHasNoCrashes checks that an in-process node rejects a process fault instead of silently ignoring it.
func TestInProcessHasNoCrashes(t *testing.T) {
	if err := (inProcess{}).Pause(); !errors.Is(err, ErrNeedsProcess) {
		t.Errorf("error %v", err)
	}
}
