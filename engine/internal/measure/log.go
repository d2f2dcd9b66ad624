package measure

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/clock"
	"github.com/paxbench/paxbench/wire"
)

// Log times the writes of a node's log. Only the syncer records, and any goroutine may read.
type Log struct {
	Writes, Nanos, Fastest aligned.Uint64
	Fsync                  Histogram // the system call alone

	// The duration and the end of the last write with its sync. They stay 0 if commits do not wait for syncs.
	SyncNanos, SyncedAt aligned.Int64

	began aligned.Int64 // by clock.Now; 0 between writes
}

// Add records a write.
func (l *Log) Add(nanos uint64) {
	l.Nanos.Add(nanos)
	if l.Writes.Inc() == 1 || nanos < l.Fastest.Load() {
		l.Fastest.Store(nanos)
	}
}

// Writing returns how long the current write has been running, or 0 if there is none.
func (l *Log) Writing() time.Duration {
	if began := l.began.Load(); began != 0 {
		return time.Duration(max(clock.Now()-began, 1))
	}
	return 0
}

// Observe returns a log whose writes show in Writing.
func (l *Log) Observe(log commit.Log) commit.Log { return timedLog{log, &l.began} }

// timedLog wraps the node's log and records when the current write began.
type timedLog struct {
	commit.Log
	since *aligned.Int64
}

func (l timedLog) Append(recs []wire.Record) (wire.LSN, error) {
	l.since.Store(clock.Now())
	lsn, err := l.Log.Append(recs)
	if err != nil {
		l.since.Store(0)
	}
	return lsn, err
}

func (l timedLog) Sync() (wire.LSN, error) {
	defer l.since.Store(0)
	return l.Log.Sync()
}
