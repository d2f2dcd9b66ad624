package engine

import (
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// proposeUUID is called on every tick. On the leader, it proposes a cluster UUID if the log has none yet. Once every
// member has stored the UUID, it proposes a second entry that confirms it.
func (l *loop) proposeUUID() {
	g := l.g
	reg := g.node.registry.Load()
	if reg == nil || !l.leading || l.proposingUUID || g.uuidConfirmed.Load() {
		return
	}
	number, step := uint64(0), wire.FoundingClosed
	if g.id == 1 {
		number, step = reg.Next(idsOf(g.members.Load().configs))
	} else if own := reg.Own(); own.Flags&transport.Closed != 0 {
		number = own.Founding
	}
	if number == 0 {
		return
	}
	l.proposingUUID = true
	blk := wire.GetCopy(wire.AppendFounding(nil, number, step))
	done := CompletionFunc(func(*Result) { g.mailbox.PutUrgent(event{kind: eventUUIDProposed}) })
	if g.ProposeBlock(blk, done) != nil {
		l.proposingUUID = false
	}
}
