package replica

import (
	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file holds the planted bugs that do more than skip a step (see package plant). Without the build tag "planted",
// each function does nothing.

// plantReplyBeforeChosen answers the clients of a batch that has only been proposed.
func plantReplyBeforeChosen(f *request.Inflight) {
	if !plant.Is(plant.ReplyBeforeChosen) {
		return
	}
	for i, c := range f.Waiters {
		c.Complete(&api.Result{Reply: wire.Reply{Slot: f.Slot, Index: uint32(i), Empty: true}})
	}
	f.Waiters = nil
}

// plantExpiredProposed tells a client that its block has expired, and leaves the block to be proposed all the same.
func (l *Loop) plantExpiredProposed(item *batching.Item[api.Completion]) {
	if !plant.Is(plant.ExpiredProposed) || item.Expires == 0 || l.now < item.Expires {
		return
	}
	l.proposer.refuseExpired(item.Waiter)
	item.Waiter = noWaiter
	item.Expires = 0
}

// plantReadJoinsEarlier adds new queries to a request that was sent before they arrived, and reports whether it has.
func (r *reads) plantReadJoinsEarlier() bool {
	if !plant.Is(plant.ReadJoinsEarlier) {
		return false
	}
	b := r.pending[r.token]
	if b == nil {
		return false
	}
	b.Queries = append(b.Queries, r.arrived...)
	r.arrived = r.arrived[:0]
	return true
}

// plantLeasePublishedLate sends the messages first, and only then publishes the lease.
func (l *Loop) plantLeasePublishedLate() {
	if !plant.Is(plant.LeasePublishedLate) {
		return
	}
	l.Flush()
	l.lease.publish(l.core.Lease())
}
