//go:build !portable

package ops

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// holder is a shell command that runs $TEST_SCRIPT as "kv lock" does.
const holder = `"$0" -test.run '^TestPrompt$'`

// terminal is the user's side of a pseudo-terminal.
type terminal struct {
	t      *testing.T
	keys   *os.File
	screen *bufio.Reader
}

// atTerminal runs the shell command session on a new pseudo-terminal.
func atTerminal(t *testing.T, session, script string) terminal {
	t.Parallel()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	check(err)
	ours := os.NewFile(uintptr(fd), "ptmx")
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	check(errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0), ours.SetDeadline(time.Now().Add(30*time.Second))))
	theirs, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)
	defer theirs.Close()
	cmd := exec.Command("sh", "-c", session, os.Args[0])
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = append(os.Environ(), "TEST_SCRIPT="+script), theirs, theirs, theirs
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	check(cmd.Start())
	t.Cleanup(func() { ours.Close(); _ = cmd.Process.Kill(); _ = cmd.Wait() })
	return terminal{t, ours, bufio.NewReader(ours)}
}

// expect waits for a line with text, and returns the rest of that line.
func (u terminal) expect(text string) string {
	u.t.Helper()
	for {
		line, err := u.screen.ReadString('\n')
		if _, rest, ok := strings.Cut(line, text); ok {
			return strings.TrimSpace(rest)
		} else if err != nil {
			u.t.Fatalf("waiting for %q: %v", text, err)
		}
	}
}

func (u terminal) press(keys string) { _, _ = u.keys.WriteString(keys) } // the next read reports a failure

// expectEnd waits until no process has the terminal open.
func (u terminal) expectEnd() {
	u.t.Helper()
	if shown, err := io.ReadAll(u.screen); !errors.Is(err, syscall.EIO) {
		u.t.Fatalf("a process still runs: %v\n%s", err, shown)
	}
}

// A command whose input is a pipe must be able to prompt. In a process group of its own, the kernel would stop it.
func TestPrompt(t *testing.T) {
	if script := os.Getenv("TEST_SCRIPT"); script != "" {
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, os.Interrupt)
		cmd := exec.Command("sh", "-c", script)
		cmd.Stdin, cmd.Stdout = os.Stdin, os.Stdout
		_ = runLocked(context.Background(), cmd, hasTerminal(), signals, time.Second, t.Errorf)
		os.Exit(0)
	}
	u := atTerminal(t, "echo data | "+holder, `echo Password:; read word </dev/tty; echo "got $word $(cat)"`)
	u.expect("Password:")
	u.press("secret\n")
	u.expect("got secret data")
	u.expectEnd()
}

// Ctrl-C must end all of the command's work, although the terminal's signal misses some of it. Otherwise the lock would
// stay taken, or the work would go on beside the next holder's.
func TestCtrlC(t *testing.T) {
	for name, script := range map[string]string{
		"own process group": `exec timeout 60 sh -c 'echo ready; exec sleep 60'`,
		"background child":  `trap "" HUP; (trap "" INT; sleep 60 &); echo ready; exec sleep 60`,
	} {
		t.Run(name, func(t *testing.T) {
			u := atTerminal(t, "exec "+holder, script)
			u.expect("ready")
			u.press("\x03")
			u.expectEnd()
		})
	}
}

// Ctrl-Z stops the renewals, so it must also stop a command that ignores the signal or does not get it.
func TestCtrlZ(t *testing.T) {
	const work = `sh -c 'echo ready $$; exec sleep 60'`
	for name, script := range map[string]string{"ignored": `trap "" TSTP; exec ` + work, "missed": "exec timeout 60 " + work} {
		t.Run(name, func(t *testing.T) {
			u := atTerminal(t, "set -m; "+holder+"; echo suspended; read line; fg", script)
			pid := u.expect("ready")
			await := func(state string) {
				for end := time.Now().Add(30 * time.Second); ; time.Sleep(time.Millisecond) {
					if stat, _ := os.ReadFile("/proc/" + pid + "/stat"); strings.Contains(string(stat), ") "+state) {
						return
					} else if time.Now().After(end) {
						t.Fatalf("the command is not in state %s: %.30s", state, stat)
					}
				}
			}
			u.press("\x1a")
			u.expect("suspended")
			await("T")
			u.press("\n")
			await("S")
			u.press("\x03")
			u.expectEnd()
		})
	}
}
