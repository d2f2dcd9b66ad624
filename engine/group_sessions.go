package engine

import (
	"math/rand/v2"

	"github.com/paxbench/paxbench/wire"
)

// Two clusters must never hand out the same session ID, or a client left over from an earlier cluster could share a
// session with a new client. An ID derived from the log position alone would repeat in every cluster, and sessions can
// be opened before the cluster UUID is chosen. The node that proposes a session therefore adds a random salt, which is
// XORed into the ID.

// opensSession reports whether blk asks for a new session.
func opensSession(blk wire.Block) bool { return blk.Count() == 0 && blk.Session() == 0 }

// proposeSession is like propose, for a block that opens a session.
func (g *Group) proposeSession(frame *wire.Buffer, timeout uint64, done Completion) wire.Status {
	n := g.node
	salted := wire.Directive{Kind: wire.DirectiveSaltedOpen, Value: rand.Uint64()}
	if n.driver != nil {
		salted.Value = n.driver.c.Salt()
	}
	status := g.loop.ProposeDirective(salted, timeout, done)
	if status == wire.StatusOK {
		frame.Release()
	}
	return status
}
