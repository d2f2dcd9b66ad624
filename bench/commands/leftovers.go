package commands

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"golang.org/x/sys/unix"
)

// promptTimeout limits how long a prompt delays a run, because the terminal may be unattended.
const promptTimeout = 10 * time.Second

// leftovers warns about data that killed runs left in dataDir. On a terminal it offers to remove the data.
func (a *app) leftovers(dataDir string) {
	all := bench.Leftovers(dataDir)
	if len(all) == 0 {
		return
	}
	var bytes int64
	var dirs []string
	for _, l := range all {
		defer l.Release()
		bytes += l.Bytes
		dirs = append(dirs, l.Dir)
	}
	remove := "rm -r " + cli.Quoted(dirs)
	if !a.canPrompt() {
		a.Warnf("killed runs have left %s in %s. To remove it: %s", result.Bytes(float64(bytes)), dataDir, remove)
		return
	}
	a.Warnf("killed runs have left %s:\n  %s", result.Bytes(float64(bytes)), strings.Join(dirs, "\n  "))
	fmt.Fprintf(a.Stderr(), "Remove it? y = yes, n = no and do not ask again (the run starts in %s) ", promptTimeout)
	do := (*bench.Leftover).Remove
	switch answer := a.readAnswer(promptTimeout); strings.ToLower(answer) {
	case "y", "yes":
	case "n", "no":
		do = (*bench.Leftover).Keep
	default:
		fmt.Fprintf(a.Stderr(), "\nThe data was kept. To remove it: %s\n", remove)
		return
	}
	for _, l := range all {
		if err := do(l); err != nil {
			a.Warnf("%v", err)
		}
	}
}

// canPrompt reports whether the user can be asked a question. Standard input and standard error must be terminals, and
// the process must be in the foreground, because reading from the terminal suspends a background process.
func (a *app) canPrompt() bool {
	in, ok := a.In.(*os.File)
	if !ok || !cli.IsTerminal(in) || !cli.IsTerminal(a.Err) {
		return false
	}
	foreground, err := unix.IoctlGetInt(int(in.Fd()), unix.TIOCGPGRP)
	return err == nil && foreground == unix.Getpgrp()
}

// readAnswer reads a line from the terminal. It returns "" if no line arrives within limit.
func (a *app) readAnswer(limit time.Duration) string {
	in := a.In.(*os.File)
	ready := []unix.PollFd{{Fd: int32(in.Fd()), Events: unix.POLLIN}}
	for end := time.Now().Add(limit); ; {
		n, err := unix.Poll(ready, int(max(time.Until(end), 0).Milliseconds()))
		if err == unix.EINTR {
			continue
		}
		if n == 0 || err != nil {
			return ""
		}
		line := make([]byte, 256)
		n, _ = in.Read(line)
		return strings.TrimSpace(string(line[:n]))
	}
}
