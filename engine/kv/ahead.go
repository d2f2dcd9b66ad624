package kv

import (
	"unsafe"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// A command waits for memory twice: for its key's entry, and then for the record. So commands pass through three steps, and the memory
// for the next step arrives while other commands are executed:
//
//	hash, ask for the entry  ->  ask for the record  ->  execute
//
// Asking changes nothing. If a command in between makes or moves the record, only the guess is lost.
const (
	aheadStep = 12 // commands between two steps
	aheadMax  = 32 // room for the commands of all steps
)

// prepared is a command on its way through the steps.
type prepared struct {
	cmd   []byte
	key   []byte // empty if the command has none
	hash  uint32 // of key
	grown uint32 // index.grown when guess was made
	guess *entry // the first entry with this hash, or a free one
}

// applyBlock takes the commands of a block through the steps.
func (m *KV) applyBlock(s wire.Slot, blk wire.Block, out *engine.Replies) {
	var ring [aheadMax]prepared
	cmds, n, viewed := blk.Commands(), uint(blk.Count()), m.records.viewed()
	for i := range n + 2*aheadStep { // i is unsigned: before its first command, a step's number is above n
		if i < n {
			c := &ring[i%aheadMax]
			c.cmd, _ = cmds.Next()
			c.key = keyOf(c.cmd)
			c.hash = m.index.hash(c.key)
			prefetch(m.index.home(c.hash))
		}
		if at := i - aheadStep; at < n {
			c := &ring[at%aheadMax]
			c.guess, c.grown = m.index.first(c.hash), m.index.grown
			m.fetchRecord(c.guess, viewed)
			if c.guess.at == 0 { // a new key takes room in its part
				prefetch(m.index.door(c.hash).part)
			}
		}
		if at := i - 2*aheadStep; at < n {
			out.Append(m.execute(s, &ring[at%aheadMax]))
		}
	}
}

// fetchRecord asks for the record of an entry. moves: a write would move the record, and so needs its row too.
func (m *KV) fetchRecord(e *entry, moves bool) {
	if e.at == 0 {
		return
	}
	prefetch(&m.records.record(e.at)[0])
	if moves {
		prefetch(m.records.rows.at(int(e.row)))
	}
}

// execute is the last step. The result is valid until the next call.
func (m *KV) execute(s wire.Slot, c *prepared) []byte {
	e := c.guess
	if c.grown != m.index.grown || e.at == 0 || string(m.records.record(e.at).key()) != string(c.key) {
		e = m.index.find(&m.records, c.key, c.hash)
	}
	if value, ok := shortPut(c.cmd); ok {
		m.result = m.put(m.result[:0], s, e, c.key, c.hash, value)
	} else {
		m.result = m.apply(m.result[:0], s, c.cmd, c.hash, e)
	}
	if plant.Enabled {
		m.result = varies(m.result)
	}
	return m.result
}

// Foresee implements engine.Foreseer.
func (m *KV) Foresee(reqs [][]byte) {
	for len(reqs) > 0 {
		var hashes [aheadMax]uint32
		n := 0
		for _, req := range reqs[:min(len(reqs), aheadMax)] {
			if len(req) > 0 && req[0] == queryGet {
				hashes[n] = m.index.hash(req[1:])
				prefetch(m.index.home(hashes[n]))
				n++
			}
		}
		for _, hash := range hashes[:n] {
			m.fetchRecord(m.index.first(hash), false)
		}
		reqs = reqs[min(len(reqs), aheadMax):]
	}
}

// prefetch asks the processor for the cache line at p. Unlike a load, it does not hold up the instructions behind it.
func prefetch[T any](p *T) { prefetchLine(unsafe.Pointer(p)) }
