package apply

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"

	"github.com/paxbench/paxbench/wire"
)

// ResultsBytesMax is the limit on the total size of a slot's results that are buffered for clients. Results beyond it
// are dropped, and their clients get ErrResultLost. Package kv never exceeds it.
const ResultsBytesMax = 12 * wire.SessionReplyBytesMax

// Replies collects the results of one StateMachine.Apply call, in command order. It belongs to the engine and must not
// be used after Apply returns. Results are stored in their wire encoding: a uvarint length followed by the bytes.
//
// Apply must add exactly one result per command. Append panics if there are too many, and the engine panics after Apply
// if there are too few.
//
// Once the results exceed ResultsBytesMax, the engine moves or drops some of them while Apply is running, so Block may
// return fewer results than were added.
type Replies struct {
	buf    []byte
	blocks []replyMark
	next   int // index of the first block that has no results yet
	left   int // results still expected for block next-1

	keeper  resultKeeper // if nil, all results are kept
	max     int          // size that buf may reach before o.keeper is asked which results to keep
	limit   int          // if buf would grow beyond this length, Append must call o.reserve first
	evicted int          // o.keeper.keep has been called for the blocks before this index

	err error // see Fail

	idle int // consecutive Apply calls that used only a small part of buf
}

// replyMark locates one block's results in Replies.buf.
type replyMark struct {
	count  int  // results expected
	start  int  // offset of the block's results in buf
	end    int  // end offset in buf; set once the block is complete
	filled int  // total length of the results; 0 if all are empty
	cut    bool // trailing results were dropped for lack of space
	gone   bool // the results were removed from buf because resultKeeper.keep returned false
}

// resultKeeper decides which results remain in a Replies buffer once it exceeds its size limit, Replies.max.
type resultKeeper interface {
	// keep receives the results of the completed block i and reports whether they must also stay in Replies.
	keep(i int) bool
	// fits reports whether the results of the incomplete block i may grow. The size argument is the block's new size in
	// bytes, and total is the new size of all results.
	fits(i int, size, total int) bool
}

// Reset empties o and prepares it for the results of b. The engine calls it before Apply. Call it yourself only when
// testing a state machine.
func (o *Replies) Reset(b wire.Batch) {
	o.shrink()
	o.err = nil
	o.buf, o.blocks, o.next, o.left, o.evicted = o.buf[:0], o.blocks[:0], 0, 0, 0
	for it := b.Blocks(); ; {
		blk, ok := it.Next()
		if !ok {
			return
		}
		o.blocks = append(o.blocks, replyMark{count: blk.Count()})
	}
}

// A buffer of up to repliesSpareBytes is always kept. A larger one is freed after repliesSpareRuns consecutive
// Apply calls that did not need it.
const (
	repliesSpareBytes = 1 << 20
	repliesSpareRuns  = 64
)

// shrink frees a large buffer that recent Apply calls have not needed.
func (o *Replies) shrink() {
	if cap(o.buf) <= repliesSpareBytes || len(o.buf) > cap(o.buf)/4 {
		o.idle = 0
		return
	}
	if o.idle++; o.idle > repliesSpareRuns {
		o.buf, o.idle = nil, 0
	}
}

// Append adds the result of the next command. The bytes are copied.
func (o *Replies) Append(result []byte) {
	if o.left == 0 {
		o.advance()
	}
	o.left--
	o.blocks[o.next-1].filled += len(result)
	if len(o.buf)+len(result) > o.limit && !o.reserve(uvarintLen(len(result))+len(result)) {
		return
	}
	if len(result) < 0x80 {
		o.buf = append(o.buf, byte(len(result)))
	} else {
		o.buf = binary.AppendUvarint(o.buf, uint64(len(result)))
	}
	o.buf = append(o.buf, result...)
}

// Fail stops the node because the state machine cannot execute the commands, for example after an error of its disk.
// Apply should then return. Its results are discarded, and the clients get theirs from another node.
func (o *Replies) Fail(err error) { o.err = cmp.Or(o.err, err) }

// Err returns the first error that was passed to Fail since Reset.
func (o *Replies) Err() error { return o.err }

// uvarintLen returns the length in bytes of n encoded as a uvarint.
func uvarintLen(n int) int { return (bits.Len(uint(n)|1) + 6) / 7 }

// AppendEmpty adds an empty result for each of the next n commands, across block boundaries.
func (o *Replies) AppendEmpty(n int) {
	for n > 0 {
		if o.left == 0 {
			o.advance()
		}
		k := min(n, o.left)
		o.left -= k
		n -= k
		if len(o.buf)+k > o.limit && !o.reserve(k) {
			continue
		}
		at := len(o.buf)
		if cap(o.buf)-at < k {
			o.buf = append(o.buf, make([]byte, k)...)
		} else {
			o.buf = o.buf[:at+k]
			clear(o.buf[at:])
		}
	}
}

// reserve makes space for n more bytes of the current block's results. If it returns false, those bytes and all later
// results of the block are dropped.
func (o *Replies) reserve(n int) bool {
	m := &o.blocks[o.next-1]
	if m.cut {
		return false
	}
	o.evict()
	if o.keeper.fits(o.next-1, len(o.buf)-m.start+n, len(o.buf)+n) {
		return true
	}
	m.cut = true
	o.limit = -1
	return false
}

// evict frees space in o.buf. It removes the results of every completed block that o.keeper does not want to keep
// there, and closes the gaps.
func (o *Replies) evict() {
	at := 0
	if o.evicted > 0 {
		at = o.blocks[o.evicted-1].end
	}
	for ; o.evicted < o.next-1; o.evicted++ {
		m, n := &o.blocks[o.evicted], 0
		if m.gone = !o.keeper.keep(o.evicted); !m.gone {
			n = copy(o.buf[at:], o.buf[m.start:m.end])
		}
		m.start, m.end = at, at+n
		at += n
	}
	if m := &o.blocks[o.next-1]; at < m.start {
		n := copy(o.buf[at:], o.buf[m.start:])
		o.buf, m.start = o.buf[:at+n], at
	}
}

// Len returns the number of results added so far.
func (o *Replies) Len() int {
	n := -o.left
	for _, m := range o.blocks[:o.next] {
		n += m.count
	}
	return n
}

// Block returns the encoded results of block i of the batch passed to Apply, and the number of results. The slice is
// valid until Reset. Block panics if the block's results have not all been added.
func (o *Replies) Block(i int) (results []byte, count int) {
	if i >= o.next || i == o.next-1 && o.left > 0 {
		panic(fmt.Sprintf("BUG: engine: results of block %d requested, but only %d blocks are started and %d results are missing", i, o.next, o.left))
	}
	m := &o.blocks[i]
	end := len(o.buf)
	if i+1 < o.next {
		end = m.end
	}
	return o.buf[m.start:end:end], m.count
}

// allEmpty reports whether all results of the i-th block are empty.
func (o *Replies) allEmpty(i int) bool { return o.blocks[i].filled == 0 }

// advance moves on to the next block that expects results.
func (o *Replies) advance() {
	for o.left == 0 {
		if o.next == len(o.blocks) {
			panic(fmt.Sprintf("BUG: engine: the state machine gave more results than the %d of its run", o.Len()))
		}
		o.begin()
	}
}

// begin ends the current block and starts the next one.
func (o *Replies) begin() {
	if o.next > 0 {
		o.blocks[o.next-1].end = len(o.buf)
	}
	o.blocks[o.next].start = len(o.buf)
	o.left = o.blocks[o.next].count
	o.next++
	if o.limit = math.MaxInt; o.keeper != nil {
		o.limit = o.max
	}
}

// finish panics unless the state machine has added a result for every command passed to Apply.
func (o *Replies) finish(s wire.Slot) {
	for o.left == 0 && o.next < len(o.blocks) && o.blocks[o.next].count == 0 {
		o.begin()
	}
	if o.left != 0 || o.next != len(o.blocks) {
		want := 0
		for _, m := range o.blocks {
			want += m.count
		}
		panic(fmt.Sprintf("BUG: engine: the state machine gave %d results for the %d commands of a run in slot %d",
			o.Len(), want, s))
	}
}
