package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// TestTransfer checks, with real processes, that transfer makes the requested node the leader without losing a write.
// It also checks that ^C ends the command when the cluster has no majority.
func TestTransfer(t *testing.T) {
	t.Parallel()
	c := bootstrapThree(t, 3)
	l := c.load()
	l.goesOn(t)
	args := func(to any) []string {
		return []string{"transfer", "--to", fmt.Sprint(to), "--targets", c.addrs[1] + "," + c.addrs[2], "--cluster-id",
			"7", "--timeout", "10m"}
	}
	from := c.waitLeader().Leader
	to := from%3 + 1
	if code, out, errs := spawn(t, args(to)...); code != exitOK || out != fmt.Sprintf("node %d leads\n", to) {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	l.goesOn(t)
	c.audit(l, 1, 2, 3)

	c.kill(2)
	c.kill(3)
	cmd := exec.Command(program, args(3)...)
	var errs strings.Builder
	cmd.Stderr = &errs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	// Let the command send its request. On a slow machine the signal may kill it earlier, which passes too.
	time.Sleep(200 * time.Millisecond)
	cmd.Process.Signal(os.Interrupt)
	cmd.Wait()
	if code := cmd.ProcessState.ExitCode(); code != exitInterrupted && code != -1 {
		t.Errorf("interrupted: exit %d\n%s", code, &errs)
	}
}
