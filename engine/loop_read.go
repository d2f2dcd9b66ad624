package engine

import (
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// askReads requests a single read index from the core for all queries received in this iteration.
func (l *loop) askReads() {
	if len(l.asked) == 0 {
		return
	}
	if b := l.reads[l.token]; b != nil && plant.Is(plant.ReadJoinsEarlier) {
		b.queries = append(b.queries, l.asked...)
		l.asked = l.asked[:0]
		return
	}
	l.token++
	outcome := l.core.Read(l.token)
	if outcome == paxos.Taken {
		b := getReadBatch()
		b.queries, b.epoch = append(b.queries, l.asked...), l.ballot
		l.reads[l.token] = b
	} else {
		status := wire.StatusNotLeader
		if outcome == paxos.Busy {
			status = wire.StatusBusy
		}
		for _, q := range l.asked {
			q.fail(l.g, status)
		}
	}
	clear(l.asked)
	l.asked = l.asked[:0]
}

// readReady passes queries whose read index is confirmed to the applier, which answers them once that slot is applied.
func (l *loop) readReady(r paxos.ReadReady) {
	b := l.reads[r.Token]
	if b == nil {
		panic("BUG: engine: answer to a read that was not asked")
	}
	delete(l.reads, r.Token)
	if !r.OK {
		b.fail(l.g, wire.StatusNotLeader)
		return
	}
	b.slot = r.Slot
	l.g.applier.put(applyItem{kind: applyReads, reads: b})
}

// publishLease publishes the core's lease. It must be called in every iteration, before the core's messages are sent.
func (l *loop) publishLease() {
	if l.node.c.Lease > 0 && !plant.Is(plant.LeasePublishedLate) {
		l.g.lease.publish(l.core.Lease())
	}
}
