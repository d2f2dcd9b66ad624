package headroom

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// LogWait tracks whether the node's log is blocked by a transient error, such as a lack of disk space or file
// descriptors. The syncer updates it and other goroutines read it.
type LogWait struct {
	Log       *slog.Logger
	Dir       string // of the write-ahead log
	Now       func() int64
	Simulated bool // no timer may run

	Times aligned.Uint64 // number of waits
	Nanos aligned.Uint64 // total duration of the completed waits

	now atomic.Pointer[shortage] // nil if the log is not blocked

	mu     sync.Mutex
	logged fileutil.Shortage // cause of the wait that was last logged; None after "can be written again" is logged
	over   *time.Timer       // logs the end of the wait
}

// shortage is a transient error that is blocking the log.
type shortage struct {
	cause fileutil.Shortage
	err   error
	since int64 // by LogWait.Now
}

// waitingOver is how long writes to the write-ahead log must keep succeeding before the node reports that it is
// writable again. Without the delay, a disk that alternates between full and not full would flood the logger.
const waitingOver = time.Second

// Blocked records that a log write failed with the transient error err.
func (w *LogWait) Blocked(err error) {
	if full, ok := errors.AsType[*wal.FullError](err); ok {
		err = full.Err // log only the cause, because the text of FullError would repeat it
	}
	s := &shortage{cause: fileutil.ShortageOf(err), err: err, since: w.Now()}
	if was := w.now.Load(); was == nil {
		w.Times.Inc()
	} else {
		s.since = was.since
	}
	w.now.Store(s)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.over != nil {
		w.over.Stop()
	}
	if w.logged != s.cause {
		w.logged = s.cause
		w.Log.Error(s.cause.String()+": this node does not vote or accept commands until that is fixed", "dir",
			w.Dir, "err", err, "do", s.cause.Remedy())
	}
}

// Resumed records that a log write succeeded, which ends any wait.
func (w *LogWait) Resumed() {
	s := w.now.Swap(nil)
	if s == nil {
		return
	}
	took := max(w.Now()-s.since, 0) // a simulated clock may jump
	w.Nanos.Add(uint64(took))
	if w.Simulated {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over = time.AfterFunc(waitingOver, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.now.Load() == nil && w.logged != fileutil.NoShortage {
			w.logged = fileutil.NoShortage
			w.Log.Info("the log can be written again", "dir", w.Dir, "was", s.cause.String(), "waited",
				time.Duration(took).Round(time.Millisecond))
		}
	})
}

// Refusal returns the status with which to reject clients while the log is blocked, or StatusOK if it is not blocked.
func (w *LogWait) Refusal() wire.Status {
	switch s := w.now.Load(); {
	case s == nil:
		return wire.StatusOK
	case s.cause == fileutil.ResourcesExhausted:
		return wire.StatusBusy
	}
	return wire.StatusDiskFull
}

// Missing returns which resource the log lacks: wire.MissingFiles for file descriptors, or else wire.MissingRoom for
// disk space. A reply with StatusDiskFull carries this value in its Index field.
func (w *LogWait) Missing() uint32 {
	if s := w.now.Load(); s != nil && s.cause == fileutil.FilesExhausted {
		return wire.MissingFiles
	}
	return wire.MissingRoom
}

// Short names the resource that the log lacks, for Welcome.Short: "room" (disk space), "files" (file descriptors), or
// "" if it lacks neither.
func (w *LogWait) Short() string {
	switch {
	case w.Refusal() != wire.StatusDiskFull:
		return ""
	case w.Missing() == wire.MissingFiles:
		return "files"
	}
	return "room"
}

// String describes the error that is blocking the log, or returns "" if there is none.
func (w *LogWait) String() string {
	if s := w.now.Load(); s != nil {
		return s.cause.String() + ": " + s.err.Error()
	}
	return ""
}

// Active reports whether the log is blocked.
func (w *LogWait) Active() bool { return w.now.Load() != nil }
