package replica

import (
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// TestGatedMessagesStayWithinBudget keeps producing messages that wait for a disk which hangs, as a joining node does in
// every tick. They must not pile up beyond the budget, and must be accepted again once the disk has caught up.
func TestGatedMessagesStayWithinBudget(t *testing.T) {
	f := newFixture(t, 0)
	b := budget.New(64<<10, 1)
	f.memory.sync.Part = b.Sync
	m := wire.Message{Kind: wire.KindBack, Group: 1, From: 1}
	send := func() {
		f.dispatchRecords(&paxos.Output{
			LastLSN: f.recorded, Messages: []paxos.Outgoing{{To: 2, Frame: m.Encode(1), Gate: f.recorded}},
		})
	}
	for range b.Sync.Max() {
		send()
	}
	if used, most := f.SyncBacklog(), b.Sync.Max()+wire.AcceptHeadroom; used > most {
		t.Errorf("%d bytes wait for the disk, want at most %d", used, most)
	}
	f.run()
	send()
	if used := f.SyncBacklog(); used != wire.AcceptHeadroom {
		t.Errorf("%d bytes wait after the disk has caught up, want one message", used)
	}
}
