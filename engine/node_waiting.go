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

// waiting says what the node's log waits for: room on its disk, or file descriptors. The syncer writes it, others read it.
type waiting struct {
	now   atomic.Pointer[shortage] // nil: it does not wait
	times aligned.Uint64
	nanos aligned.Uint64 // of all that are over

	mu   sync.Mutex
	told transient.Cause // what the node's logger was told last, and not yet that it is over
	over *time.Timer     // tells it that
}

// shortage is a cause for which the log waits.
type shortage struct {
	cause transient.Cause
	err   error
	since int64 // nanotime
}

// waitingOver is how long the log must be written again before that is logged. A disk that is nearly full has room now and then, and would
// cause two lines each time.
const waitingOver = time.Second

// waits notes that the log could not be written because of err.
func (n *Node) waits(err error) {
	var full *wal.FullError
	if errors.As(err, &full) {
		err = full.Err // the rest of its text repeats the cause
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
	if w.told != s.cause {
		w.told = s.cause
		n.log.Error(s.cause.String()+": nothing is voted or accepted until this has passed", "dir", n.c.walDir(), "err", err, "do", s.cause.Remedy())
	}
}

// goesOn notes that the log was written.
func (n *Node) goesOn() {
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
		if w.now.Load() == nil && w.told != transient.None {
			w.told = transient.None
			n.log.Info("the log is written again", "dir", n.c.walDir(), "was", s.cause.String(), "waited", time.Duration(took).Round(time.Millisecond))
		}
	})
}

// refusal returns the status for clients while the log waits; StatusOK: it does not.
func (w *waiting) refusal() wire.Status {
	switch s := w.now.Load(); {
	case s == nil:
		return wire.StatusOK
	case s.cause == transient.Resources:
		return wire.StatusBusy
	}
	return wire.StatusDiskFull
}

// missing returns what StatusDiskFull stands for (wire.Reply.Index).
func (w *waiting) missing() uint32 {
	if s := w.now.Load(); s != nil && s.cause == transient.Files {
		return wire.MissingFiles
	}
	return wire.MissingRoom
}

// short returns what clients that look for a leader are told (Welcome.Short).
func (w *waiting) short() string {
	switch {
	case w.refusal() != wire.StatusDiskFull:
		return ""
	case w.missing() == wire.MissingFiles:
		return "files"
	}
	return "room"
}

// String is for people; empty: the log does not wait.
func (w *waiting) String() string {
	if s := w.now.Load(); s != nil {
		return s.cause.String() + ": " + s.err.Error()
	}
	return ""
}
