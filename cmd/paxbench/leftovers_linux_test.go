package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestLeftoversOffered checks that a run reports the data directory that a killed run left behind, which can take
// hundreds of megabytes, and prints the command that removes it. On a terminal the run must offer to remove the
// directory, and do so only if the user answers yes.
func TestLeftoversOffered(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	data := t.TempDir()
	kill := func() string {
		t.Helper()
		cmd, _, children, _ := startLongRun(t, small(t, "--duration", "60s", "-q=false", "--nodes", "1", "--data-dir",
			data)...)
		cmd.Process.Kill()
		cmd.Wait()
		mustEnd(t, children)
		left, err := filepath.Glob(filepath.Join(data, "run-*"))
		if err != nil || len(left) != 1 {
			t.Fatalf("%v, %v", left, err)
		}
		return left[0]
	}
	next := small(t, "--nodes", "1", "--duration", "200ms", "--data-dir", data)
	left := kill()
	code, out, errs := spawn(t, next...)
	decode(t, code, out, errs)
	if !strings.Contains(errs, "rm -r "+left+"\n") {
		t.Errorf("got %s", errs)
	}
	for _, c := range []struct {
		answer string
		there  bool
	}{{"n", true}, {"yes", false}} {
		if c.answer == "yes" {
			if err := os.RemoveAll(left); err != nil { // the previous answer kept it, and it is not offered twice
				t.Fatal(err)
			}
			left = kill()
		}
		shown := atTerminal(t, "Remove it?", c.answer, next...)
		if _, err := os.Stat(left); (err == nil) != c.there || !strings.Contains(shown, left) {
			t.Errorf("%q: %v\n%s", c.answer, err, shown)
		}
		if code, out, errs := spawn(t, next...); strings.Contains(errs, "killed runs") {
			t.Errorf("after %q: %s", c.answer, errs)
		} else {
			decode(t, code, out, errs)
		}
	}
}

// atTerminal runs paxbench on a new pseudo-terminal, types answer when question appears, and returns the terminal
// output.
func atTerminal(t *testing.T, question, answer string, args ...string) string {
	t.Helper()
	ours, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	defer ours.Close()
	n, err := unix.IoctlGetInt(int(ours.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(ours.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	theirs, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, args...)
	cmd.Stdin, cmd.Stderr = theirs, theirs
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	theirs.Close()
	var shown strings.Builder
	for buf := make([]byte, 4096); ; {
		n, err := ours.Read(buf)
		if err != nil { // the process has exited
			break
		}
		before := strings.Contains(shown.String(), question)
		shown.Write(buf[:n])
		if !before && strings.Contains(shown.String(), question) {
			if _, err := ours.WriteString(answer + "\n"); err != nil {
				t.Fatal(err)
			}
		}
	}
	cmd.Wait()
	return shown.String()
}
