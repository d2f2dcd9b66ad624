package ops

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// killJobs kills the processes of this session that have mark in their environment. A daemon starts a session of its own
// in order to outlive its parent, and is spared. It finds processes on Linux only.
func killJobs(mark string) {
	for pause := time.Millisecond; !killMarked(mark) && pause < time.Second/2; pause *= 2 {
		time.Sleep(pause)
	}
}

// killMarked makes one search, and reports whether it is certain that no such process is left. A process may fork before
// it dies, and its environment reads as empty during execve.
func killMarked(mark string) (done bool) {
	own, _ := unix.Getsid(0)
	entries, _ := os.ReadDir("/proc")
	done = true
	for _, e := range entries {
		id, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if session, err := unix.Getsid(id); err == nil && session != own {
			continue
		}
		environ, err := os.ReadFile("/proc/" + e.Name() + "/environ")
		if bytes.Contains(environ, []byte(mark)) {
			_ = unix.Kill(id, unix.SIGKILL) // it may have exited
			done = false
		} else if len(environ) == 0 && !errors.Is(err, fs.ErrPermission) && !isZombie(id) {
			done = false
		}
	}
	return done
}
