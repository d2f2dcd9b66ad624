// Package session provides exactly-once execution for commands sent in a session. A client resends a block if it gets
// no reply. The session table recognizes the duplicate by its session ID and first sequence number, and returns the
// cached reply from the first execution.
//
// The table depends only on the log, so it is the same on every replica. It is included in every snapshot. Otherwise a
// retry that reached a new leader after a snapshot would be executed again (docs/reference/faults.md F28).
package session

import (
	"bytes"
	"cmp"
	"container/list"
	"fmt"
	"sort"

	"github.com/paxbench/paxbench/engine/internal/results"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Table holds the sessions of one group. It is not safe for concurrent use.
//
// It tracks a window of blocks per session rather than just the last sequence number. Clients pipeline their blocks, so
// one that was lost or rejected as busy can arrive after its successors.
type Table struct {
	Commands uint64 // commands executed since the group's first slot, with or without a session
	Time     int64  // the highest batch time applied so far, in Unix nanoseconds; 0 if no batch had a time
	Results  uint64 // running hash of all results since level 2 came into force; 0 before then

	byID       map[wire.SessionID]*entry
	lru        list.List // of *entry, from the least to the most recently used session in log order
	replyBytes int64     // total size of all sessions' cached replies
	smallBytes int64     // total size of all blocks' small results
	extraBytes int64     // total size of all blocks' extra results
	limits     Limits
}

// Limits bounds the size of a Table. The limits affect the replicated state, so they must be the same on every node.
// The zero value of a field selects its default.
type Limits struct {
	Sessions   int   // number of sessions, enforced by LRU eviction; the default is wire.SessionsMax
	Blocks     int   // blocks tracked per session; the default is wire.SessionBlocksMax
	Replies    int64 // bytes of cached replies per session; the default is wire.SessionReplyBytesMax
	AllReplies int64 // total bytes of cached replies, enforced by LRU eviction; the default is 256 MiB
}

func (l Limits) withDefaults() Limits {
	l.Sessions = cmp.Or(l.Sessions, wire.SessionsMax)
	l.Blocks = cmp.Or(l.Blocks, wire.SessionBlocksMax)
	l.Replies = cmp.Or(l.Replies, wire.SessionReplyBytesMax)
	l.AllReplies = cmp.Or(l.AllReplies, 256<<20)
	return l
}

// entry is one client's session.
type entry struct {
	id         wire.SessionID
	acked      wire.Seq // the client has received the replies for all lower sequence numbers
	fence      wire.Seq // no new block may start below it. Invariant: it is 0, or above acked
	replyBytes int64
	smallBytes int64
	place      *list.Element // in Table.lru

	// blocks is a ring of the blocks executed at or above acked, ascending by first sequence number.
	// Invariant: len(blocks) is a power of two; count <= Limits.Blocks; ranges do not overlap.
	blocks []Block
	head   int
	count  int
}

// Block is an executed block, kept until the client acknowledges the reply.
type Block struct {
	first   wire.Seq
	slot    wire.Slot
	index   uint32
	count   uint32
	state   state
	results *wire.Buffer // holds one reference if state is kept, and is nil otherwise

	// small holds the smaller results if state is forgotten, for the callers that shared the block with a large one. It
	// is not part of the replicated state: it affects no decision, and snapshots omit it.
	small []byte

	// extra holds all results if state is forgotten only because their length prefixes take them over Limits.Replies.
	// Like small, it is not replicated: released builds forget such a block, and refuse a snapshot that has it.
	extra []byte
}

type state uint8

const (
	pending   state = iota // admitted, not executed yet
	empty                  // executed, all results empty
	kept                   // executed, results kept
	forgotten              // executed, results were too large to keep
)

// New returns an empty table. The caller must call Release when done with it.
func New(l Limits) *Table {
	return &Table{byID: make(map[wire.SessionID]*entry), limits: l.withDefaults()}
}

// Release releases all of the table's buffers. The table must not be used afterwards.
func (t *Table) Release() {
	for t.lru.Len() > 0 {
		t.remove(t.oldest())
	}
}

// Len returns the number of sessions.
func (t *Table) Len() int { return len(t.byID) }

// ReplyMax returns the size in bytes of the largest reply that is cached for retries.
func (t *Table) ReplyMax() int64 { return t.limits.Replies }

// Open adds a session. If the table is full it evicts the least recently used one.
func (t *Table) Open(id wire.SessionID) {
	if t.byID[id] != nil {
		panic(fmt.Sprintf("BUG: session: %d opened twice", id))
	}
	for len(t.byID) >= t.limits.Sessions && !plant.Is(plant.SessionsUnbounded) {
		t.remove(t.oldest())
	}
	e := &entry{id: id, blocks: make([]Block, 4)}
	t.byID[id], e.place = e, t.lru.PushBack(e)
}

// Has reports whether a session is open.
func (t *Table) Has(id wire.SessionID) bool { return t.byID[id] != nil }

// Close removes a session and reports whether it existed.
func (t *Table) Close(id wire.SessionID) bool {
	e := t.byID[id]
	if e == nil {
		return false
	}
	t.remove(e)
	return true
}

func (t *Table) remove(e *entry) {
	for e.count > 0 {
		t.dropFirst(e)
	}
	t.lru.Remove(e.place)
	delete(t.byID, e.id)
}

// Verdict is Admit's decision about a block.
type Verdict uint8

const (
	Fresh   Verdict = iota // a new block: execute it, then call Executed
	Repeat                 // a duplicate: answer with the cached reply
	Pending                // a duplicate of a block not yet executed: execute that one, then call Admit again
	Refused                // an invalid block: reject it with the returned status
)

// Admit decides what to do with b, a non-empty block at the given index in the slot's batch. For a Repeat it returns
// the original block, which is valid until the next call on the table.
func (t *Table) Admit(b wire.Block, slot wire.Slot, index int) (v Verdict, repeated *Block, refused wire.Status) {
	e := t.byID[b.Session()]
	if e == nil {
		return Refused, nil, wire.StatusSessionGone
	}
	first, end, acked := b.First(), b.First()+wire.Seq(b.Count()), b.Acked()
	if acked > first {
		return Refused, nil, wire.StatusInvalid // the block acknowledges its own reply
	}
	t.lru.MoveToBack(e.place)
	t.acknowledge(e, acked)
	if first < e.acked {
		return Refused, nil, wire.StatusInvalid // a late duplicate whose reply the client has acknowledged
	}
	if fence := b.Fence(); fence > e.acked {
		e.fence = max(e.fence, fence)
	}
	if plant.Is(plant.RepeatExecuted) {
		for e.count > 0 {
			t.dropFirst(e)
		}
	}
	i := e.search(first)
	if i < e.count {
		if at := e.at(i); at.first == first {
			switch {
			case int(at.count) != b.Count():
				return Refused, nil, wire.StatusInvalid
			case at.state == pending:
				return Pending, nil, 0
			}
			return Repeat, at, 0
		}
		if end > e.at(i).first {
			return Refused, nil, wire.StatusInvalid // overlaps the next block
		}
	}
	if i > 0 && e.at(i-1).end() > first {
		return Refused, nil, wire.StatusInvalid // overlaps the previous block
	}
	if first < e.fence {
		return Refused, nil, wire.StatusExpired // no copy of the block was executed, and none will be
	}
	if e.count >= t.limits.Blocks {
		return Refused, nil, wire.StatusInvalid // the session has too many unacknowledged blocks
	}
	*e.insert(i) = Block{first: first, slot: slot, index: uint32(index), count: uint32(b.Count()), state: pending}
	return Fresh, nil, 0
}

// Executed caches the results of a block for which Admit returned Fresh. Set allEmpty if every result is empty.
func (t *Table) Executed(id wire.SessionID, first wire.Seq, results []byte, allEmpty bool) {
	e, at := t.find(id, first)
	if at == nil {
		return // the session was closed or the block acknowledged, so the reply is not needed
	}
	if at.state != pending {
		panic(fmt.Sprintf("BUG: session: block %d of session %d executed twice", first, id))
	}
	switch {
	case allEmpty:
		at.state = empty
		return
	case results == nil || int64(len(results)) > t.limits.Replies:
		t.Overflowed(id, first, results)
		return
	}
	at.state, at.results = kept, wire.GetCopy(results)
	e.replyBytes += int64(len(results))
	t.replyBytes += int64(len(results))
	for j := 0; e.replyBytes > t.limits.Replies; j++ {
		if b := e.at(j); b.state == kept {
			t.keepSmall(e, b, b.results.Bytes())
			t.forget(e, b)
		}
	}
	for t.replyBytes > t.limits.AllReplies && t.lru.Len() > 1 {
		t.remove(t.oldest())
	}
}

// KeepExtra follows Executed for results that exceed ReplyMax only with their length prefixes; see Block.extra.
func (t *Table) KeepExtra(id wire.SessionID, first wire.Seq, encoded []byte) {
	if b, size := t.Find(id, first), int64(len(encoded)); b != nil && t.extraBytes+size <= t.limits.AllReplies/2 {
		b.extra, t.extraBytes = bytes.Clone(encoded), t.extraBytes+size
	}
}

// Overflowed is like Executed, for results that exceed ReplyMax. Some of them may have been dropped already.
func (t *Table) Overflowed(id wire.SessionID, first wire.Seq, encoded []byte) {
	if e, b := t.find(id, first); b != nil {
		b.state = forgotten
		t.keepSmall(e, b, encoded)
	}
}

// keepSmall sets b.small. A block takes at most half of the space that is left, so that some remains for the next.
func (t *Table) keepSmall(e *entry, b *Block, encoded []byte) {
	left := min(t.limits.Replies/2-e.smallBytes, t.limits.AllReplies/4-t.smallBytes)
	b.small = results.Shed(encoded, int(b.count), int(left/2))
	e.smallBytes += int64(len(b.small))
	t.smallBytes += int64(len(b.small))
}

// Find returns the session's block that starts at sequence number first, or nil if the table no longer has it.
func (t *Table) Find(id wire.SessionID, first wire.Seq) *Block {
	_, b := t.find(id, first)
	return b
}

func (t *Table) find(id wire.SessionID, first wire.Seq) (*entry, *Block) {
	e := t.byID[id]
	if e == nil {
		return nil, nil
	}
	i := e.search(first)
	if i == e.count || e.at(i).first != first {
		return nil, nil
	}
	return e, e.at(i)
}

// forget drops a cached reply but remembers that the block was executed.
func (t *Table) forget(e *entry, b *Block) {
	if b.state != kept {
		return
	}
	n := int64(b.results.Len())
	e.replyBytes -= n
	t.replyBytes -= n
	b.results.Release()
	b.results, b.state = nil, forgotten
}

// acknowledge drops the blocks whose sequence numbers are all below acked.
func (t *Table) acknowledge(e *entry, acked wire.Seq) {
	if acked <= e.acked {
		return
	}
	e.acked = acked
	if e.fence <= acked {
		e.fence = 0
	}
	for e.count > 0 && e.at(0).end() <= acked {
		t.dropFirst(e)
	}
}

func (t *Table) dropFirst(e *entry) {
	b := e.at(0)
	t.forget(e, b)
	e.smallBytes -= int64(len(b.small))
	t.smallBytes -= int64(len(b.small))
	t.extraBytes -= int64(len(b.extra))
	*b = Block{}
	e.head = (e.head + 1) & (len(e.blocks) - 1)
	e.count--
}

// Fill copies the block's outcome into r. r.Results is valid only as long as the block is.
func (b *Block) Fill(r *wire.Reply) {
	r.Slot, r.Index, r.Count, r.First = b.slot, b.index, b.count, b.first
	switch b.state {
	case empty:
		r.Status, r.Empty = wire.StatusOK, true
	case kept:
		r.Status, r.Results = wire.StatusOK, b.results.Bytes()
	case forgotten:
		r.Status, r.Results = wire.StatusUnknown, b.small
		if b.extra != nil {
			r.Status, r.Results = wire.StatusOK, b.extra
		}
	default:
		panic(fmt.Sprintf("BUG: session: reply of a block in state %d", b.state))
	}
}

func (b *Block) end() wire.Seq { return b.first + wire.Seq(b.count) }

func (e *entry) at(i int) *Block { return &e.blocks[(e.head+i)&(len(e.blocks)-1)] }

// search returns the position of the block with this first sequence number, or where to insert it. Blocks mostly come
// in order, so it looks at the end first.
func (e *entry) search(first wire.Seq) int {
	if e.count == 0 || e.at(e.count-1).first < first {
		return e.count
	}
	return sort.Search(e.count-1, func(i int) bool { return e.at(i).first >= first })
}

// insert opens a gap at position i and returns a pointer to it.
func (e *entry) insert(i int) *Block {
	if e.count == len(e.blocks) {
		next := make([]Block, 2*len(e.blocks))
		for j := range e.count {
			next[j] = *e.at(j)
		}
		e.blocks, e.head = next, 0
	}
	for j := e.count; j > i; j-- {
		*e.at(j) = *e.at(j - 1)
	}
	e.count++
	return e.at(i)
}

// oldest returns the least recently used session. The table must not be empty.
func (t *Table) oldest() *entry { return t.lru.Front().Value.(*entry) }

// all yields the sessions, the least recently used first.
func (t *Table) all(yield func(*entry) bool) {
	for at := t.lru.Front(); at != nil && yield(at.Value.(*entry)); at = at.Next() {
	}
}

// Usage describes the size of a Table.
type Usage struct {
	Sessions int
	Blocks   int // the largest number of blocks in any session
	Replies  int64
}

// Usage returns the table's current size. It is for simulators.
func (t *Table) Usage() Usage {
	u := Usage{Sessions: len(t.byID), Replies: t.replyBytes}
	for e := range t.all {
		u.Blocks = max(u.Blocks, e.count)
	}
	return u
}

// Bounds returns the upper bounds for Usage. The bound on replies allows for one extra session's worth, which can exist
// while results are being stored.
func (t *Table) Bounds() Usage {
	return Usage{t.limits.Sessions, t.limits.Blocks, t.limits.AllReplies + t.limits.Replies}
}
