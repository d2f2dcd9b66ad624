package engine

import (
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// receiptPurger removes a store's old receipts of idempotency keys during a shortage. Writes remove them too, but only from
// the lists that they touch. It implements CommandDone.
type receiptPurger struct {
	proposing atomic.Bool
	dueAt     atomic.Int64
	part      int
}

// purgePause is the time between two commands while most receipts are still needed, in nanoseconds.
const purgePause = int64(5 * time.Second)

// step proposes the purge of the next part, if that is due.
func (p *receiptPurger) step(g *Group, now int64) {
	if g.applier.ReceiptLists() == 0 || now < p.dueAt.Load() || p.proposing.Swap(true) {
		return
	}
	p.dueAt.Store(now + purgePause)
	p.part = (p.part + 1) % upkeep.ReceiptParts
	if g.Go(upkeep.AppendPurgeReceipts(nil, p.part, g.node.wallTime()/int64(time.Second)), p) != nil {
		p.proposing.Store(false)
	}
}

func (p *receiptPurger) CommandDone(r *CommandResult) {
	if r.Err != nil || upkeep.PurgedMost(r.Result) {
		p.dueAt.Store(0)
	}
	p.proposing.Store(false)
}
