package engine

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// committer implements commit.Host for a node.
type committer struct{ n *Node }

func (c committer) Now() int64                               { return c.n.nanotime() }
func (c committer) Send(to wire.NodeID, f *wire.Buffer) bool { return c.n.links.Send(to, f) }
func (c committer) Resumed()                                 { c.n.logResumed() }
func (c committer) Fail(err error)                           { c.n.fail(err) }

func (c committer) Recovering() bool { return c.n.admission.State() != admission.Intact }

func (c committer) Synced(nanos int64) {
	c.n.logTimes.add(uint64(nanos))
	if c.n.c.Fsync.Mode == wal.Always { // with other policies, commits don't wait for the sync
		c.n.syncNanos.Store(nanos)
		c.n.syncedAt.Store(c.n.nanotime())
	}
}

func (c committer) Written(records []wire.Record, nanos int64) {
	if c.n.driver != nil {
		return
	}
	commands := 0
	for i := range records {
		if r := &records[i]; r.Kind == wire.KindAccept {
			commands += wire.TrustedValue(r.Frame).Commands()
		}
	}
	c.n.perCommand.disk.recordMany(nanos, int64(commands))
}

// waitPause is the delay before a log write is retried after a transient error.
const waitPause = 20 * time.Millisecond

// Wait pauses before the syncer retries a log write that failed with a transient error, such as a full disk. It returns
// false if the syncer should stop retrying. Until a write succeeds, the node does not vote, and a leader eventually
// steps down.
func (c committer) Wait(err error) bool {
	c.n.logBlocked(err)
	return c.n.driver == nil && c.n.sleep(waitPause)
}
