package engine

import (
	"errors"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/aligned"
	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// waiting tracks whether the node's log is blocked by a transient error, such as a lack of disk space or file
// descriptors. The syncer updates it and other goroutines read it.
type waiting struct {
	now   atomic.Pointer[shortage] // nil if the log is not blocked
	times aligned.Uint64
	nanos aligned.Uint64 // total duration of the completed waits

	mu     sync.Mutex
	logged transient.Cause // cause of the wait that was last logged; None after "can be written again" is logged
	over   *time.Timer     // logs the end of the wait
}

// shortage is a transient error that is blocking the log.
type shortage struct {
	cause transient.Cause
	err   error
	since int64 // in nanotime
}

// waitingOver is how long writes to the write-ahead log must keep succeeding before the node reports that it is
// writable again. Without the delay, a disk that alternates between full and not full would flood the logger.
const waitingOver = time.Second

// logBlocked records that a log write failed with the transient error err.
func (n *Node) logBlocked(err error) {
	var full *wal.FullError
	if errors.As(err, &full) {
		err = full.Err // log only the cause, because the text of FullError would repeat it
	}
	w, s := &n.waiting, &shortage{cause: transient.Of(err), err: err, since: n.nanotime()}
	if was := w.now.Load(); was == nil {
		w.times.Inc()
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
		n.log.Error(s.cause.String()+": this node does not vote or accept commands until that is fixed", "dir",
			n.c.walDir(), "err", err, "do", s.cause.Remedy())
	}
}

// logResumed records that a log write succeeded, which ends any wait.
func (n *Node) logResumed() {
	w := &n.waiting
	s := w.now.Swap(nil)
	if s == nil {
		return
	}
	took := max(n.nanotime()-s.since, 0) // a simulated clock may jump
	w.nanos.Add(uint64(took))
	if n.driver != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over = time.AfterFunc(waitingOver, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.now.Load() == nil && w.logged != transient.None {
			w.logged = transient.None
			n.log.Info("the log can be written again", "dir", n.c.walDir(), "was", s.cause.String(), "waited",
				time.Duration(took).Round(time.Millisecond))
		}
	})
}

// refusal returns the status with which to reject clients while the log is blocked, or StatusOK if it is not blocked.
func (w *waiting) refusal() wire.Status {
	switch s := w.now.Load(); {
	case s == nil:
		return wire.StatusOK
	case s.cause == transient.Resources:
		return wire.StatusBusy
	}
	return wire.StatusDiskFull
}

// missing returns which resource the log lacks: wire.MissingFiles for file descriptors, or else wire.MissingRoom for
// disk space. A reply with StatusDiskFull carries this value in its Index field.
func (w *waiting) missing() uint32 {
	if s := w.now.Load(); s != nil && s.cause == transient.Files {
		return wire.MissingFiles
	}
	return wire.MissingRoom
}

// short names the resource that the log lacks, for Welcome.Short: "room" (disk space), "files" (file descriptors), or
// "" if it lacks neither.
func (w *waiting) short() string {
	switch {
	case w.refusal() != wire.StatusDiskFull:
		return ""
	case w.missing() == wire.MissingFiles:
		return "files"
	}
	return "room"
}

// String describes the error that is blocking the log, or returns "" if there is none.
func (w *waiting) String() string {
	if s := w.now.Load(); s != nil {
		return s.cause.String() + ": " + s.err.Error()
	}
	return ""
}
