package engine

import (
	"bytes"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testlong"
)

// lockedBuffer is a bytes.Buffer for log output that is safe for concurrent use.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) lines() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Split(strings.TrimSpace(l.b.String()), "\n")
}

// TestWaitingIsLoggedOnce checks that a full disk is logged only once, even if writes succeed now and then, and that
// the line names the directory and the remedy.
func TestWaitingIsLoggedOnce(t *testing.T) {
	testlong.Slow(t)
	var log lockedBuffer
	n := &Node{c: Config{Dir: "/data/n1"}, log: slog.New(slog.NewTextHandler(&log, nil))}
	full := fmt.Errorf("begin segment: %w", &fs.PathError{Op: "open", Path: "/data/n1/wal/seg-2", Err: syscall.ENOSPC})
	for range 3 {
		n.logBlocked(full)
		n.logBlocked(full)
		n.logResumed()
	}
	if lines := log.lines(); len(lines) != 1 || !strings.Contains(lines[0], "the disk is full") ||
		!strings.Contains(lines[0], "dir=/data/n1/wal") ||
		!strings.Contains(lines[0], "seg-2") || !strings.Contains(lines[0], "free space") {
		t.Fatalf("%q", lines)
	}
	eventually(t, "the end of the wait is logged", func() bool { return len(log.lines()) == 2 })
	n.logBlocked(full)
	if lines := log.lines(); len(lines) != 3 || !strings.Contains(lines[1], "written again") {
		t.Errorf("%q", lines)
	}
	if times := n.waiting.times.Load(); times != 4 {
		t.Errorf("it waited %d times", times)
	}
}
