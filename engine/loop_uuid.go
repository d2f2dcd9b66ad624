package engine

import (
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// proposeUUID makes a leader propose the cluster UUID, or its confirmation, if either is due. It is called on every
// tick.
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
