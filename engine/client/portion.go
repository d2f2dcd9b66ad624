package client

import (
	"encoding/binary"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// How much is asked for at once, so that the results arrive. The replicas keep a session's results for retries up to
// wire.SessionReplyBytesMax, and a node cuts off a client for whom more than twice that waits. So the results of all blocks
// under way should take no more than the first, and those of one block a part of it: then no result is lost, not even with the
// connection or the leader.

// blockResultBytes is what the results of a block of single commands should take.
const blockResultBytes = wire.SessionReplyBytesMax / 4

// loneResultBytes is the size of results from which each command has a block of its own. Sharing one saves nothing beside so many bytes, and
// two results that are larger still might not fit it together.
const loneResultBytes = 256 << 10

// together is how many single commands should share a block. mu is held.
func (c *Client) together() int {
	if c.portion.Expect(1) >= loneResultBytes {
		return 1
	}
	return c.portion.Commands()
}

// digestible reports whether the results of b, or of the part of it that would be sent, are likely to have room. mu is held.
func (c *Client) digestible(b *block) bool {
	count := b.count
	if b.whole == nil {
		count = min(count, c.together())
	}
	return c.inFlight == 0 || c.portion.Expect(c.commands+count) <= wire.SessionReplyBytesMax
}

// learn takes the size of a block's results. mu is held.
func (c *Client) learn(b *block, r *wire.Reply) {
	size := len(r.Results)
	if r.Status != wire.StatusOK { // they were too large to keep
		size = 2 * wire.SessionReplyBytesMax
	}
	c.portion.Learn(b.count, size)
}

// part takes out of b, which waits and is not sent yet, the commands that should be sent now; b itself if it is all of them.
// mu is held.
func (c *Client) part(b *block) *block {
	n := c.together()
	if b.whole != nil || b.count <= n {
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

// landed takes a block out that is under way no more. mu is held.
func (c *Client) landed(b *block) {
	c.flight.remove(b.id)
	c.inFlight--
	c.commands -= b.count
	b.awaited = false
}
