package kv

import (
	"unsafe"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// A command causes two cache misses, one for its key's index entry and one for its record. To hide them, commands pass
// through a three-stage pipeline, in which the memory for a command's next stage loads while other commands execute:
//
//	hash, prefetch the entry  ->  prefetch the record  ->  execute
//
// Prefetching has no effect on the state. If an earlier command creates or moves the record in the meantime, the
// prefetch is merely wasted.
const (
	prefetchDistance = 12 // number of commands between two stages
	pipelineMax      = 32 // capacity for the commands in all stages
)

// prepared is a command in the prefetch pipeline.
type prepared struct {
	cmd   []byte
	key   []byte // empty if the command has none
	hash  uint32 // hash of key
	grown uint32 // value of index.grown when guess was set
	guess *entry // the first entry that has this hash or is free
}

// applyBlock runs the commands of a block through the pipeline.
func (m *KV) applyBlock(blk wire.Block, out *engine.Replies) {
	var ring [pipelineMax]prepared
	cmds, n, viewed := blk.Commands(), uint(blk.Count()), m.records.viewed()
	for i := range n + 2*prefetchDistance { // i is unsigned, so a stage that has not started gets an index above n
		if i < n {
			c := &ring[i%pipelineMax]
			c.cmd, _ = cmds.Next()
			c.key = keyOf(c.cmd)
			c.hash = m.index.hash(c.key)
			prefetch(m.index.home(c.hash))
		}
		if at := i - prefetchDistance; at < n {
			c := &ring[at%pipelineMax]
			c.guess, c.grown = m.index.first(c.hash), m.index.grown
			m.fetchRecord(c.guess, viewed)
			if c.guess.at == 0 { // inserting a new key will update the part
				prefetch(m.index.partOf(c.hash).part)
			}
		}
		if at := i - 2*prefetchDistance; at < n {
			out.Append(m.finish(&ring[at%pipelineMax]))
		}
	}
}

// fetchRecord prefetches the record of an entry. If moves is true, a write would move the record, so its row is
// prefetched too.
func (m *KV) fetchRecord(e *entry, moves bool) {
	if e.at == 0 {
		return
	}
	prefetch(&m.records.record(e.at)[0])
	if moves {
		prefetch(m.records.rows.at(int(e.row)))
	}
}

// finish is the pipeline's last stage. The result is valid until the next call.
func (m *KV) finish(c *prepared) []byte {
	if m.found = c.guess; c.grown != m.index.grown {
		m.found = nil
	}
	if value, ok := shortPut(c.cmd); ok {
		var r record
		if e := m.found; e != nil && e.at != 0 {
			r = m.records.record(e.at)
		}
		if r == nil || r.flags() != flagPresent || string(r.key()) != string(c.key) {
			if r = m.probe(c.key, c.hash); m.expired(r) {
				r = m.current(c.key)
			}
		}
		m.result = m.put(m.result[:0], r, c.key, value, 0)
	} else {
		m.result = m.execute(m.result[:0], c.cmd)
	}
	if plant.Enabled {
		m.result = plantNondeterminism(m.result)
	}
	return m.result
}

// Foresee implements engine.Foreseer.
func (m *KV) Foresee(reqs [][]byte) {
	for len(reqs) > 0 {
		var hashes [pipelineMax]uint32
		n := 0
		for _, req := range reqs[:min(len(reqs), pipelineMax)] {
			if len(req) > 0 && req[0] == queryGet {
				hashes[n] = m.index.hash(req[1:])
				prefetch(m.index.home(hashes[n]))
				n++
			}
		}
		for _, hash := range hashes[:n] {
			m.fetchRecord(m.index.first(hash), false)
		}
		reqs = reqs[min(len(reqs), pipelineMax):]
	}
}

// prefetch asks the CPU to load the cache line at p. Unlike a normal load, it does not stall later instructions.
func prefetch[T any](p *T) { prefetchLine(unsafe.Pointer(p)) }
