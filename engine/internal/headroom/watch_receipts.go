package headroom

import (
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/aligned"
	"go.uber.org/atomic"
)

// receiptPurger removes a store's old receipts of idempotency keys during a shortage. Writes remove them too, but only from
// the lists that they touch. It implements CommandDone.
type receiptPurger struct {
	proposing atomic.Bool
	dueAt     aligned.Int64
	part      int
}

// purgePause is the time between two commands while most receipts are still needed, in nanoseconds.
const purgePause = int64(5 * time.Second)

// step proposes the purge of the next part, if that is due. wall is the time of the voters' clocks.
func (p *receiptPurger) step(g *duty.Group, now, wall int64) {
	if g.Applier.Sizes.ReceiptLists() == 0 || now < p.dueAt.Load() || p.proposing.Swap(true) {
		return
	}
	p.dueAt.Store(now + purgePause)
	p.part = (p.part + 1) % upkeep.ReceiptParts
	if g.Propose(upkeep.AppendPurgeReceipts(nil, p.part, wall/int64(time.Second)), p) != nil {
		p.proposing.Store(false)
	}
}

func (p *receiptPurger) CommandDone(r *api.CommandResult) {
	if r.Err != nil || upkeep.PurgedMost(r.Result) {
		p.dueAt.Store(0)
	}
	p.proposing.Store(false)
}
