package replica

import (
	"cmp"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// askReads requests a single read index from the core for all queries received in this iteration.
func (l *Loop) askReads() {
	if len(l.asked) == 0 {
		return
	}
	if b := l.reads[l.token]; b != nil && plant.Is(plant.ReadJoinsEarlier) {
		b.Queries = append(b.Queries, l.asked...)
		l.asked = l.asked[:0]
		return
	}
	l.token++
	outcome := paxos.NotLeader
	if l.leading {
		outcome = l.core.Read(l.token)
	} else if l.host.ServesFollowers(l.core.Status().Leader) { // handle has admitted only queries for any node
		outcome = l.core.ReadIndex(l.token)
	}
	if outcome == paxos.Taken {
		b := request.GetReadBatch()
		b.Queries, b.Epoch = append(b.Queries, l.asked...), l.ballot
		l.reads[l.token] = b
	} else {
		status := l.notLeading()
		if outcome == paxos.Busy {
			status = wire.StatusBusy
		}
		for _, q := range l.asked {
			q.Fail(l.requests, status)
		}
	}
	clear(l.asked)
	l.asked = l.asked[:0]
}

// readReady passes queries whose read index is confirmed to the applier, which answers them once that slot is applied.
func (l *Loop) readReady(r paxos.ReadReady) {
	b := l.reads[r.Token]
	if b == nil {
		panic("BUG: engine: answer to a read that was not asked")
	}
	delete(l.reads, r.Token)
	if !r.OK {
		b.Fail(l.requests, l.notLeading())
		return
	}
	b.Slot, b.Epoch = r.Slot, cmp.Or(r.Ballot, b.Epoch)
	for _, q := range b.Queries {
		q.Confirming = l.now - q.Since
		q.Since = l.now
	}
	l.applier.Reads(b)
}

// publishLease publishes the core's lease. It must be called in every iteration, before the core's messages are sent.
func (l *Loop) publishLease() {
	if l.c.Lease > 0 && !plant.Is(plant.LeasePublishedLate) {
		l.lease.publish(l.core.Lease())
	}
}
