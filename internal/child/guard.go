package child

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
)

// SystemDirs are searched after PATH, which lacks them for most users.
var SystemDirs = []string{"/usr/sbin", "/sbin", "/usr/bin", "/bin"}

// Guard is a shell that runs a script when this process ends, even by SIGKILL. It undoes what the kernel does not.
//
// The shell waits for EOF on a pipe. It has its own session, and its command line does not mention this program, so
// signals that are meant for this program miss it.
type Guard struct {
	cmd  *exec.Cmd
	pipe io.WriteCloser
	once sync.Once
}

// StartGuard starts a guard. The script finds files at descriptors 3 and up.
func StartGuard(script string, files ...*os.File) (*Guard, error) {
	return startGuard(script, files, &syscall.SysProcAttr{Setsid: true})
}

func startGuard(script string, files []*os.File, attr *syscall.SysProcAttr) (*Guard, error) {
	cmd := exec.Command("/bin/sh", "-c", `trap '' HUP INT QUIT TERM; read -r _ || eval "$UNDO"`)
	cmd.Env = []string{"UNDO=" + script, "PATH=" + os.Getenv("PATH") + ":" + strings.Join(SystemDirs, ":")}
	cmd.ExtraFiles, cmd.SysProcAttr = files, attr
	pipe, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start a shell for cleaning up: %w", err)
	}
	return &Guard{cmd: cmd, pipe: pipe}, nil
}

// Fire runs the script now and waits for it.
func (g *Guard) Fire() { g.end("") }

// Dismiss ends the guard without running the script.
func (g *Guard) Dismiss() { g.end("\n") }

func (g *Guard) end(line string) {
	g.once.Do(func() {
		_, _ = io.WriteString(g.pipe, line)
		g.pipe.Close()
		_ = g.cmd.Wait() // a script fails if there is nothing to undo
	})
}
