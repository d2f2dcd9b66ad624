package client

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// Block is a list of commands that the caller builds for Submit. It is not safe for concurrent use.
type Block struct {
	c *Client
	b *block
}

// NewBlock returns an empty block. The caller must pass it to Submit or call Release.
func (c *Client) NewBlock() *Block {
	c.mu.Lock()
	b := c.getBlock()
	c.mu.Unlock()
	return &b.user
}

// Add appends a copy of cmd to the block. It returns false, leaving the block unchanged, if the block is full or cmd
// exceeds wire.CommandBytesMax. An empty block accepts any command within that limit.
func (u *Block) Add(cmd []byte) bool { return u.block().add(&u.c.c, cmd) }

// Count returns the number of commands in the block.
func (u *Block) Count() int { return u.block().count }

// Release frees a block that will not be submitted.
func (u *Block) Release() {
	b, c := u.block(), u.c // read both first, because putBlock clears *u
	c.mu.Lock()
	c.putBlock(b)
	c.mu.Unlock()
}

func (u *Block) block() *block {
	if u.b == nil {
		panic("BUG: client: block used after Submit or Release")
	}
	return u.b
}

// block holds the state of a block from its first command until its reply. Blocks are reused through Client.free.
type block struct {
	user  Block        // the caller's handle; user.b is nil unless the caller owns the block
	frame *wire.Buffer // the Propose frame (header space, then commands); holds one reference
	count int

	dones   []Done    // one callback per command, if built by Client.Go or Client.Do
	doneAll BlockDone // one callback for the entire block, for Submit

	deadline int64 // when the block times out; 0 while the caller is still building it
	sealed   bool  // the frame was passed to a connection, which may still be using it

	// The following fields are set once the block has been sent.
	id       uint64 // request ID, consecutive in the order of first sends
	session  wire.SessionID
	first    wire.Seq
	sent     int64 // time of the first send
	lastSent int64
	ahead    int   // Client.bytes at that time
	on       *link // the connection of the latest attempt
	awaited  bool  // the client is still waiting for a reply to the latest attempt
	maybe    bool  // an earlier attempt got no answer, so the block may have been executed
	refused  bool  // a node refused the block at least once
	short    error // the resource shortage that caused the latest refusal, or nil
	again    bool  // the block is waiting to be resent
}

// blockBytesFirst is the initial size of a block's buffer. The buffer doubles as needed, using pooled buffers, so small
// blocks use little memory and nothing is allocated once the pools are warm.
const blockBytesFirst = 2 << 10

// headBytes is the number of bytes before the commands in a block's frame.
const headBytes = wire.ProposeHeadroom + wire.BlockHeaderSize

// add appends a command and reports whether it fit.
func (b *block) add(c *Config, cmd []byte) bool {
	n := len(cmd) + uvarintLen(len(cmd))
	size := b.frame.Len() + n
	if b.count > 0 && (b.count >= c.BlockCommands || size-headBytes > c.BlockBytes) || len(cmd) > wire.CommandBytesMax {
		return false
	}
	if size > b.frame.Cap() {
		next := wire.Get(max(size, min(2*b.frame.Cap(), headBytes+c.BlockBytes)))
		next.Append(b.frame.Bytes())
		b.frame.Release()
		b.frame = next
	}
	b.frame.SetBytes(wire.AppendCommand(b.frame.Bytes(), cmd))
	b.count++
	return true
}

func uvarintLen(n int) int {
	w := 1
	for ; n >= 0x80; n >>= 7 {
		w++
	}
	return w
}

// place assigns the block its request ID, session and sequence numbers. After that, the block's bytes never change;
// only the frame header in front of them may.
func (b *block) place(id uint64, session wire.SessionID, first, acked wire.Seq) {
	b.id, b.session, b.first = id, session, first
	p := b.frame.Bytes()
	wire.PutBlockHeader(p[wire.ProposeHeadroom:], session, first, acked, b.count, len(p)-headBytes)
}

// seal finishes the frame for one send attempt. The node may queue the block for up to maxWait nanoseconds.
func (b *block) seal(c *Config, maxWait int64) {
	if b.sealed {
		b.copyFrame()
	}
	b.sealed = true
	wire.SealPropose(b.frame, c.Cluster, c.Group, b.id, uint64(maxWait))
}

// copyFrame replaces the frame with a copy, because a connection may still be using the original.
func (b *block) copyFrame() {
	next := wire.Get(b.frame.Len())
	next.Append(b.frame.Bytes())
	b.frame.Release()
	b.frame = next
}

// unseal resets the block to its unsent state. The block must be known not to have been executed.
func (b *block) unseal() {
	b.copyFrame()
	b.sealed = false
	b.id, b.session, b.first, b.on, b.awaited, b.again = 0, 0, 0, nil, false, false
}

// getBlock returns an empty block whose user handle is valid. mu must be held.
func (c *Client) getBlock() *block {
	var b *block
	if n := len(c.free); n > 0 {
		b, c.free = c.free[n-1], c.free[:n-1]
	} else {
		b = &block{}
	}
	b.frame = wire.Get(blockBytesFirst)
	b.frame.Extend(headBytes)
	b.user = Block{c, b}
	return b
}

// putBlock recycles a block that is no longer in use. mu must be held.
func (c *Client) putBlock(b *block) {
	b.frame.Release()
	clear(b.dones)
	*b = block{dones: b.dones[:0]}
	if len(c.free) < c.c.Window+c.c.QueueBlocks {
		c.free = append(c.free, b)
	}
}

// blockRing is a growable queue of blocks. If the blocks have consecutive IDs, it can also look them up by ID.
type blockRing struct {
	slots []*block // the length is a power of two
	head  int
	count int
	base  uint64 // ID of the first block, if the IDs are consecutive
}

func (r *blockRing) at(i int) *block { return r.slots[(r.head+i)&(len(r.slots)-1)] }

func (r *blockRing) push(b *block) {
	if r.count == len(r.slots) {
		next := make([]*block, max(16, 2*len(r.slots)))
		for i := range r.count {
			next[i] = r.at(i)
		}
		r.slots, r.head = next, 0
	}
	r.slots[(r.head+r.count)&(len(r.slots)-1)] = b
	r.count++
}

func (r *blockRing) pop() *block {
	b := r.slots[r.head]
	r.slots[r.head] = nil
	r.head = (r.head + 1) & (len(r.slots) - 1)
	r.count--
	r.base++
	return b
}

// find returns the block with the given ID, or nil if it is not in the ring.
func (r *blockRing) find(id uint64) *block {
	if id-r.base >= uint64(r.count) {
		return nil
	}
	return r.at(int(id - r.base))
}

// remove removes the block with the given ID, and advances the head past all removed blocks.
func (r *blockRing) remove(id uint64) {
	if r.find(id) == nil {
		panic(fmt.Sprintf("BUG: client: block %d completed twice; the ring holds %d blocks starting at %d", id, r.count,
			r.base))
	}
	r.slots[(r.head+int(id-r.base))&(len(r.slots)-1)] = nil
	for r.count > 0 && r.at(0) == nil {
		r.pop()
	}
}
