package recovery

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/api"
)

// emptyFile holds the size of the state machine's snapshot at the node's first start.
const emptyFile = "empty-size"

// checkEmpty looks for a state machine that keeps its state from one start to the next, although it is not a
// DiskStateMachine. Replaying the log would execute commands on it a second time. The engine cannot know what an empty
// state looks like, so it compares the size of a snapshot with the size at the first start. A new build may legitimately
// differ, so the finding is only logged, and errors are ignored.
func (l *Loader) checkEmpty(sm api.StateMachine) {
	path := filepath.Join(l.Dir, emptyFile)
	if l.Bootstrap {
		if size, ok := l.snapshotSize(sm, 1<<20); ok {
			_ = os.WriteFile(path, fmt.Appendln(nil, size), 0o600)
		}
		return
	}
	var first int64
	text, _ := os.ReadFile(path)
	if _, err := fmt.Sscan(string(text), &first); err != nil {
		return
	}
	if size, _ := l.snapshotSize(sm, first); size > first {
		l.Log.Error("the state machine does not seem to be empty at startup, so replaying the log will execute commands "+
			"twice: NewStateMachine must return an empty state, or an engine.DiskStateMachine", "empty_snapshot_bytes", first)
	}
}

// snapshotSize returns the size of a snapshot of sm. It stops soon after limit, and ok is then false.
func (l *Loader) snapshotSize(sm api.StateMachine, limit int64) (size int64, ok bool) {
	defer func() {
		if p := recover(); p != nil { // a program that never reaches its first snapshot may not have implemented them
			l.Log.Error("the state machine panicked in a snapshot of its empty state; if it left a lock held, it will hang",
				"panic", p)
		}
	}()
	view, err := sm.Snapshot()
	if err != nil {
		return 0, false
	}
	defer view.Release()
	w := &countingWriter{limit: limit}
	_, err = view.WriteTo(w)
	return w.n, err == nil
}

type countingWriter struct{ n, limit int64 }

func (w *countingWriter) Write(p []byte) (int, error) {
	if w.n += int64(len(p)); w.n > w.limit {
		return 0, io.ErrShortWrite
	}
	return len(p), nil
}
