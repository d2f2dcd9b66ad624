//go:build !portable

package host

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/prometheus/procfs"
)

// These scripts start a companion that prints its process ID, in the node's process group or in a session of its own.
const (
	inGroup   = `sh -c 'echo $$; exec sleep 120' & read -r _`
	inSession = `setsid ` + inGroup
)

// awaitState waits until the process is in one of the states. A process that has ended is in state Z.
func awaitState(t *testing.T, pid int, states string) {
	t.Helper()
	eventually(t, func() string {
		stat := procfs.ProcStat{State: "Z"}
		if p, err := procfs.NewProc(pid); err == nil {
			if s, err := p.Stat(); err == nil {
				stat = s
			}
		}
		if strings.Contains(states, stat.State) {
			return ""
		}
		return fmt.Sprintf("the companion is in state %s, want %s", stat.State, states)
	})
}

func companionOf(t *testing.T, p Process) (pid int) {
	t.Cleanup(func() { p.Out().Close() })
	must(fmt.Fscanln(bufio.NewReader(p.Out()), &pid))
	return pid
}

// TestFaultsReachChildren checks that a node's own children are paused, resumed and killed with it. Otherwise a part of
// the node would work through the fault, and outlive the run.
func TestFaultsReachChildren(t *testing.T) {
	for name, script := range map[string]string{"group": inGroup, "session": inSession,
		"wrapper": `exec setsid sh -c "$1"`} {
		t.Run(name, func(t *testing.T) {
			p := startShell(NewLocal(""), script, inGroup)
			companion := companionOf(t, p)
			for _, step := range []struct {
				sig    syscall.Signal
				states string
			}{{syscall.SIGSTOP, "T"}, {syscall.SIGCONT, "S"}, {syscall.SIGKILL, "Z"}} {
				check(p.Signal(step.sig))
				awaitState(t, companion, step.states)
			}
		})
	}
}

// TestChildrenEndWithNode checks that nothing is left of a node that exits on its own, or that obeys SIGTERM while its
// child does not.
func TestChildrenEndWithNode(t *testing.T) {
	p := startShell(NewLocal(""), inGroup, "")
	companion := companionOf(t, p)
	p.In().Close()
	awaitState(t, companion, "Z")

	p = startShell(NewLocal(""), strings.Replace(inSession, "echo", `trap "" TERM; echo`, 1), "")
	companion = companionOf(t, p)
	check(p.Signal(syscall.SIGTERM))
	awaitState(t, companion, "Z")
}

// TestChildrenEndWithRun checks that a node's children end even if the run is killed, when the kernel ends only the node.
func TestChildrenEndWithRun(t *testing.T) {
	p := must(NewLocal("").Start(t.Context(), Command{Args: []string{"run", "parent"}}))
	companion := companionOf(t, p)
	check(syscall.Kill(p.PID(), syscall.SIGKILL))
	awaitState(t, companion, "Z")
}

func init() {
	roles["parent"] = func() error {
		_, err := io.Copy(os.Stdout, startShell(NewLocal(""), inGroup, "").Out())
		return err
	}
}

// TestEnvironment checks that a node with CleanEnv gets none of the user's settings, and that any other program keeps
// the variables that it may need.
func TestEnvironment(t *testing.T) {
	for name := range strings.FieldsSeq("ETCD_WAL_DIR http_proxy LANG LC_ALL PAXBENCH_WINDOW JAVA_HOME") {
		t.Setenv(name, "C")
	}
	const script = `echo $ETCD_WAL_DIR,$http_proxy,$LANG,$LC_ALL,$PAXBENCH_WINDOW,$JAVA_HOME,$ADDED`
	for clean, want := range map[bool]string{true: ",,,C.UTF-8,,C,1\n", false: "C,C,C,C,,C,1\n"} {
		p := must(NewLocal("").Start(context.Background(),
			Command{Path: "sh", Args: []string{"sh", "-c", script}, Env: []string{"ADDED=1"}, CleanEnv: clean}))
		if got := string(must(io.ReadAll(p.Out()))); got != want {
			t.Errorf("CleanEnv %v: got %q, want %q", clean, got, want)
		}
		p.Out().Close()
	}
}
