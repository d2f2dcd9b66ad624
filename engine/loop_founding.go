package engine

import (
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// proposeUUID makes a leader propose the cluster UUID, or its confirmation, if either is due. It is called on every
// tick.
func (l *loop) charter() {
	g := l.g
	book := g.node.standing.Load()
	if book == nil || !l.leading || l.chartering || g.closed.Load() {
		return
	}
	number, step := uint64(0), wire.FoundingClosed
	if g.id == 1 {
		number, step = book.Next(idsOf(g.members.Load().configs))
	} else if own := book.Own(); own.Flags&transport.Closed != 0 {
		number = own.Founding
	}
	if number == 0 {
		return
	}
	l.chartering = true
	blk := wire.GetCopy(wire.AppendFounding(nil, number, step))
	done := CompletionFunc(func(*Result) { g.mailbox.PutUrgent(event{kind: eventChartered}) })
	if g.ProposeBlock(blk, done) != nil {
		l.chartering = false
	}
}
