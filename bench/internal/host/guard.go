package host

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
)

// guard is a shell that runs a script when this process ends, even by SIGKILL. It undoes what the kernel does not.
//
// The shell waits for EOF on a pipe. It has its own session, and its command line does not mention this program, so
// signals that are meant for this program miss it.
type guard struct {
	cmd  *exec.Cmd
	pipe io.WriteCloser
	once sync.Once
}

// startGuard starts a guard. The script finds files at descriptors 3 and up.
func startGuard(script string, files ...*os.File) (*guard, error) {
	cmd := exec.Command("/bin/sh", "-c", `trap '' HUP INT TERM; read -r _ || eval "$UNDO"`)
	cmd.Env = []string{"UNDO=" + script, "PATH=" + os.Getenv("PATH") + ":" + strings.Join(systemDirs, ":")}
	cmd.ExtraFiles, cmd.SysProcAttr = files, &syscall.SysProcAttr{Setsid: true}
	pipe, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start a shell for cleaning up: %w", err)
	}
	return &guard{cmd: cmd, pipe: pipe}, nil
}

// fire runs the script now and waits for it.
func (g *guard) fire() { g.end("") }

// dismiss ends the guard without running the script.
func (g *guard) dismiss() { g.end("\n") }

func (g *guard) end(line string) {
	g.once.Do(func() {
		_, _ = io.WriteString(g.pipe, line)
		g.pipe.Close()
		_ = g.cmd.Wait() // a script fails if there is nothing to undo
	})
}

// RemoveIfKilled removes dir and its contents if this process ends before it calls dismiss. It then also removes
// parent, if that is empty. parent may be "".
func RemoveIfKilled(dir, parent string) (dismiss func(), err error) {
	g, err := startGuard(removeScript(quote(dir)) + "; rmdir -- " + quote(parent))
	if err != nil {
		return nil, err
	}
	return g.dismiss, nil
}

// quote makes s one word for the shell.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// removeScript returns shell code that removes the given words. It retries, because dying processes may add files.
func removeScript(words string) string {
	return "for _ in 1 2 3 4 5; do rm -rf -- " + words + " 2>/dev/null && break; sleep 1; done"
}

// systemDirs are searched after PATH, which lacks them for most users.
var systemDirs = []string{"/usr/sbin", "/sbin", "/usr/bin", "/bin"}

// packages names the package that has each tool.
var packages = map[string]string{
	"ip": "iproute2", "nft": "nftables", "mkfs.ext4": "e2fsprogs", "fsfreeze": "util-linux", "cp": "coreutils",
}

func findTool(name string) (string, error) {
	path, err := exec.LookPath(name)
	for i := 0; err != nil && i < len(systemDirs); i++ {
		path, err = exec.LookPath(systemDirs[i] + "/" + name)
	}
	if err != nil {
		return "", fmt.Errorf("the program %s is missing; install the package %s", name, packages[name])
	}
	return path, nil
}

// runTool runs a system tool with the given input. Its error includes the tool's output.
func runTool(input, name string, args ...string) error {
	path, err := findTool(name)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	cmd := exec.Command(path, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &out
	ended, err := StartProcess(cmd)
	if err != nil {
		return err
	}
	if err := <-ended; err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(out.Bytes()))
	}
	return nil
}
