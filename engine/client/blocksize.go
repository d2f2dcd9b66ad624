package client

import (
	"encoding/binary"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// This file sizes blocks so that their results are not lost. Two limits apply. The replicas cache up to
// wire.SessionReplyBytesMax of results per session, for retries. A node also disconnects a client if more than twice
// that amount is waiting to be sent to it.
//
// The client therefore keeps the expected results of all in-flight blocks within wire.SessionReplyBytesMax, and the
// results of one block within a fraction of that. Results then survive even a lost connection or a leader change.

// blockResultBytes is the target for the total size of a block's results, when the client does the batching.
const blockResultBytes = wire.SessionReplyBytesMax / 4

// loneResultBytes is a threshold for the expected size of one result. At or above it, each command is sent in its own
// block. Batching saves nothing at that size, and two very large results might not fit in one reply.
const loneResultBytes = 256 << 10

// commandsPerBlock returns how many commands the client should batch into one block. mu must be held.
func (c *Client) commandsPerBlock() int {
	if c.portion.Expect(1) >= loneResultBytes {
		return 1
	}
	return c.portion.Commands()
}

// resultsFit reports whether the session's reply cache has space for the expected results of b, in addition to those of
// the blocks in flight. If b will be split, only its first part counts. mu must be held.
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

// splitOff splits the unsent block b if it has too many commands. It removes the first commands from b and returns them
// as a new block. If no split is needed, it returns b itself. mu must be held.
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
	c.streaming = c.inFlight > 0
	c.commands -= b.count
	c.bytes -= b.frame.Len()
	b.awaited = false
}
