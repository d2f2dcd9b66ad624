//go:build !portable

package ops

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// script says when its child runs. The child holds the output open for much longer than a test may take.
const script = `sh -c 'trap "" TERM; echo started; exec sleep 3600'; true`

// A child of the command must not outlive the lock, whether the lock is lost or its holder is killed. The output ends
// only when all of them have ended.
func TestChildrenEnd(t *testing.T) {
	run := func(held context.Context, out *os.File, terminal bool) {
		cmd := exec.Command("sh", "-c", script)
		if terminal { // timeout starts a process group of its own, and cannot pass on SIGKILL
			cmd = exec.Command("timeout", "3600", "sh", "-c", script)
		}
		cmd.Stdout = out
		_ = runLocked(held, cmd, terminal, nil, time.Millisecond, t.Errorf)
	}
	if how := os.Getenv("TEST_HOLDER"); how != "" {
		run(context.Background(), os.Stdout, how != "killed")
	}
	for _, how := range []string{"lost", "lost with a terminal", "killed", "killed with a terminal"} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		held, end := context.WithCancel(t.Context())
		defer end()
		holder := exec.Command(os.Args[0], "-test.run", t.Name())
		killed := strings.HasPrefix(how, "killed")
		if !killed {
			go func() { run(held, w, how != "lost"); w.Close() }()
		} else {
			holder.Env, holder.Stdout = append(os.Environ(), "TEST_HOLDER="+how), w
			if err := holder.Start(); err != nil {
				t.Fatal(err)
			}
			w.Close()
		}
		_ = r.SetDeadline(time.Now().Add(30 * time.Second))
		if _, err := bufio.NewReader(r).ReadString('\n'); err != nil {
			t.Fatalf("%s: %v", how, err)
		}
		if end(); killed {
			_ = holder.Process.Kill()
			_ = holder.Wait()
		}
		if _, err := io.ReadAll(r); err != nil {
			t.Errorf("%s: a child still runs: %v", how, err)
		}
	}
}

// A job that the command leaves behind would run beside the next holder. The output ends only when the job has ended.
func TestBackgroundJobEnds(t *testing.T) {
	for _, terminal := range []bool{false, true} {
		for _, script := range []string{"sleep 60 &", "timeout 60 sh -c 'kill $0; exec sleep 60' $$ & trap exit TERM; wait"} {
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			cmd := exec.Command("sh", "-c", script)
			cmd.Stdout = w
			_ = runLocked(t.Context(), cmd, terminal, nil, time.Second, t.Errorf)
			w.Close()
			_ = r.SetDeadline(time.Now().Add(10 * time.Second))
			if _, err := io.ReadAll(r); err != nil {
				t.Errorf("%s (terminal: %t): the job still runs: %v", script, terminal, err)
			}
		}
	}
}

// TestLateChildEnds lets a child appear only after the guard's first search, as one does that is in execve at that time.
func TestLateChildEnds(t *testing.T) {
	grep, err := exec.LookPath("grep")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	// The first search removes this directory. The guard outlives the test, so it must not create anything in dir.
	if err := os.Mkdir(dir+"/grep.first", 0o755); err != nil {
		t.Fatal(err)
	}
	blind := `#!/bin/sh
[ "$1" != -lsF ] || ! rmdir "$0.first" 2>/dev/null || exit 1
exec ` + grep + ` "$@"`
	if err := os.WriteFile(dir+"/grep", []byte(blind), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	holder := exec.Command(os.Args[0], "-test.run", "^TestChildrenEnd$")
	holder.Env, holder.Stdout = append(os.Environ(), "TEST_HOLDER=killed with a terminal"), w
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	w.Close()
	_ = r.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := bufio.NewReader(r).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	_ = holder.Process.Kill()
	_ = holder.Wait()
	if _, err := io.ReadAll(r); err != nil {
		t.Errorf("a child still runs: %v", err)
	}
	if _, err := os.Stat(dir + "/grep.first"); err == nil {
		t.Error("no search was made to miss the child")
	}
}

// A command under sudo cannot be stopped. Its holder must say so while the command runs, and must keep the lock until
// the command's background job has ended too.
func TestWaitsForAnotherUser(t *testing.T) {
	as := func(user uint32, cmd *exec.Cmd) *exec.Cmd {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, NoSetGroups: true}}
		cmd.Dir = "/"
		return cmd
	}
	if os.Getenv("TEST_HOLDER") != "" {
		cmd := as(61002, exec.Command("/bin/sh", "-c", "(read line <&3; sleep 1; echo done >&4) & echo >&4; read line"))
		in, errIn := cmd.StdinPipe()
		gate, open, errGate := os.Pipe()
		r, w, errOut := os.Pipe()
		if err := errors.Join(errIn, errGate, errOut); err != nil {
			t.Fatal(err)
		}
		cmd.ExtraFiles = []*os.File{gate, w}
		warnings := 0
		_ = runLocked(t.Context(), cmd, false, nil, time.Second, func(string, ...any) {
			warnings++
			if warnings > 1 { // the command has exited
				open.Close()
				return
			}
			_, _ = r.Read(make([]byte, 1)) // the job has started
			time.AfterFunc(2*unreachablePoll, func() { in.Close() })
		})
		if n, err := unix.Poll([]unix.PollFd{{Fd: int32(r.Fd()), Events: unix.POLLIN}}, 0); n != 1 {
			t.Errorf("the lock is released while the job runs (%v)", err)
		}
		return
	}
	if os.Getuid() != 0 {
		t.Skip("it takes root to become other users")
	}
	const capSetuid = 7
	holder := as(61001, exec.Command("/proc/self/exe", "-test.run", t.Name(), "-test.timeout", "30s"))
	holder.SysProcAttr.AmbientCaps = []uintptr{capSetuid}
	holder.Env = append(os.Environ(), "TEST_HOLDER=1")
	if out, err := holder.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
