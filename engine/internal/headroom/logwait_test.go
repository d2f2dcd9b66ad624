package headroom

import (
	"bytes"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/internal/clock"
)

// TestWaitingIsLoggedOnce checks that a full disk is logged only once, even if writes succeed now and then, and that
// the line names the directory and the remedy.
func TestWaitingIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		w := &LogWait{Dir: "/data/n1/wal", Now: clock.Now, Log: slog.New(slog.NewTextHandler(&log, nil))}
		logged := func() []string {
			synctest.Wait()
			w.mu.Lock() // the timer logs under this lock
			defer w.mu.Unlock()
			return strings.Split(strings.TrimSpace(log.String()), "\n")
		}
		full := fmt.Errorf("begin segment: %w", &fs.PathError{Op: "open", Path: "/data/n1/wal/seg-2", Err: syscall.ENOSPC})
		for range 3 {
			w.Blocked(full)
			w.Blocked(full)
			w.Resumed()
		}
		if lines := logged(); len(lines) != 1 || !strings.Contains(lines[0], "the disk is full") ||
			!strings.Contains(lines[0], "dir=/data/n1/wal") ||
			!strings.Contains(lines[0], "seg-2") || !strings.Contains(lines[0], "free space") {
			t.Fatalf("%q", lines)
		}
		time.Sleep(waitingOver)
		if lines := logged(); len(lines) != 2 {
			t.Fatalf("the end of the wait is not logged: %q", lines)
		}
		w.Blocked(full)
		if lines := logged(); len(lines) != 3 || !strings.Contains(lines[1], "written again") {
			t.Errorf("%q", lines)
		}
		if times := w.Times.Load(); times != 4 {
			t.Errorf("it waited %d times", times)
		}
	})
}
