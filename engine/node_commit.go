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
func (c committer) Resumed()                                 { c.n.waiting.Resumed() }
func (c committer) Fail(err error)                           { c.n.fail(err) }

func (c committer) Recovering() bool { return c.n.admission.State() != admission.Intact }

func (c committer) Synced(nanos int64) {
	c.n.disk.Add(uint64(nanos))
	if c.n.c.Fsync.Mode == wal.Always { // with other policies, commits don't wait for the sync
		c.n.disk.SyncNanos.Store(nanos)
		c.n.disk.SyncedAt.Store(c.n.nanotime())
	}
}

func (c committer) Written(records []wire.Record, nanos int64) {
	if c.n.driver == nil {
		c.n.perCommand.Written(records, nanos)
	}
}

// waitPause is the delay before a log write is retried after a transient error.
const waitPause = 20 * time.Millisecond

// Wait pauses before the syncer retries a log write that failed with a transient error, such as a full disk. It returns
// false if the syncer should stop retrying. Until a write succeeds, the node does not vote, and a leader eventually
// steps down.
func (c committer) Wait(err error) bool {
	c.n.waiting.Blocked(err)
	return c.n.driver == nil && c.n.view.Sleep(waitPause)
}
