package client

import (
	"encoding/binary"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// This file sizes blocks so that their results are not lost. The replicas keep up to wire.SessionReplyBytesMax of a
// session's results for retries, and a node disconnects a client that has more than twice that amount waiting to be
// sent. The client therefore keeps the expected results of all in-flight blocks within wire.SessionReplyBytesMax, and
// the results of one block within a fraction of it. Results then survive even a lost connection or a leader change.

// blockResultBytes is the target size for the results of a block built by Go and Do.
const blockResultBytes = wire.SessionReplyBytesMax / 4

// loneResultBytes is the result size from which each command is sent in its own block. Batching saves nothing at that
// size, and two even larger results might not fit in one reply.
const loneResultBytes = 256 << 10

// commandsPerBlock returns how many commands from Go and Do should share a block. mu must be held.
func (c *Client) commandsPerBlock() int {
	if c.portion.Expect(1) >= loneResultBytes {
		return 1
	}
	return c.portion.Commands()
}

// resultsFit reports whether the expected results of b, or of the part of b that would be sent, fit in the session's
// reply cache together with the results of the in-flight blocks. mu must be held.
func (c *Client) resultsFit(b *block) bool {
	count := b.count
	if b.doneAll == nil {
		count = min(count, c.commandsPerBlock())
	}
	return c.inFlight == 0 || c.portion.Expect(c.commands+count) <= wire.SessionReplyBytesMax
}

// observeResults updates the estimate of the result size from a reply. mu must be held.
func (c *Client) observeResults(b *block, r *wire.Reply) {
	size := len(r.Results)
	if r.Status != wire.StatusOK { // the results were too large to keep
		size = 2 * wire.SessionReplyBytesMax
	}
	c.portion.Learn(b.count, size)
}

// splitOff removes the commands that should be sent now from the unsent block b, and returns them as a new block. It
// returns b itself if all of b should be sent. mu must be held.
func (c *Client) splitOff(b *block) *block {
	n := c.commandsPerBlock()
	if b.doneAll != nil || b.count <= n {
		return b
	}
	all, end := b.frame.Bytes(), headBytes
	for range n {
		size, w := binary.Uvarint(all[end:])
		end += w + int(size)
	}
	p := c.getBlock()
	p.user.b = nil
	p.frame.Release()
	p.frame = wire.GetCopy(all[:end])
	p.count, p.deadline, p.refused, p.short = n, b.deadline, b.refused, b.short
	p.dones = append(p.dones, b.dones[:n]...)

	left := copy(all[headBytes:], all[end:])
	b.frame.SetBytes(all[:headBytes+left])
	b.count -= n
	b.dones = slices.Delete(b.dones, 0, n)
	return p
}

// removeFromWindow removes a block that is no longer in flight. mu must be held.
func (c *Client) removeFromWindow(b *block) {
	c.window.remove(b.id)
	c.inFlight--
	c.commands -= b.count
	b.awaited = false
}
