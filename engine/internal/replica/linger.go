package replica

import (
	"github.com/paxbench/paxbench/engine/internal/linger"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// A leader waits for the clients of the last batch before it proposes the next one; package linger says why and when.

// lingerBytes is the largest block whose client is awaited. Larger blocks gain more from overlapping with each other
// than from sharing a commit.
const lingerBytes = 4 << 10

// noteArrival records that a client's block has been queued.
func (l *Loop) noteArrival(b wire.Block, at int64) {
	l.arrived += b.Count()
	l.linger.Arrived(uint64(b.Session()), at)
	if b.First() != b.Acked() {
		l.linger.Overlapped(uint64(b.Session()))
	} else if b.Session() != 0 && len(b.Bytes()) <= lingerBytes && len(l.blocked) < linger.ClientsMax {
		l.blocked = append(l.blocked, b.Session())
	}
}

// awaitClients starts the wait for the clients of a batch that has been chosen.
func (l *Loop) awaitClients(f *request.Inflight) {
	interval := (f.Learned - f.Proposed) / int64(l.window()) // between two slots
	for _, id := range f.Blocked {
		l.linger.Replied(uint64(id), 1, l.now, interval)
	}
}

// ready reports whether a batch should be proposed now.
func (l *Loop) ready() bool {
	return l.linger.Awaited(l.now) == 0 && l.batcher.Ready(l.now, l.inflights.len(), l.window())
}
