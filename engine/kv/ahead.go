package kv

import "unsafe"

// A command waits for memory twice: for its key's entry, and then for the record. So commands pass through three steps, and the memory
// for the next step arrives while other commands are executed:
//
//	decode, ask for the entry  ->  ask for the record  ->  execute
//
// Asking changes nothing. If a command in between makes or moves the record, only the guess is lost.
const (
	aheadStep = 12 // commands between two steps
	aheadMax  = 32 // room for the commands of all steps
)

// prepared is a command that is decoded.
type prepared struct {
	Command
	ok   bool   // it is well-formed
	hash uint32 // of Key
}

// prepare is the first step.
func (m *KV) prepare(c *prepared, cmd []byte) {
	c.ok = c.decode(cmd)
	c.hash = m.fetchEntry(c.Key)
}

// fetchEntry asks for the entry of a key, and returns the key's hash.
func (m *KV) fetchEntry(key []byte) uint32 {
	hash := m.index.hash(key)
	prefetch(m.index.part(hash).home(hash))
	return hash
}

// fetchRecord asks for the record of a hash. moves: a write would move the record, and so needs its row too.
func (m *KV) fetchRecord(hash uint32, moves bool) {
	e, _ := m.index.part(hash).next(hash, int(hash))
	if e.at == 0 {
		return
	}
	prefetch(&m.records.record(e.at)[0])
	if moves {
		prefetch(m.records.rows.at(int(e.row)))
	}
}

// Foresee implements engine.Foreseer.
func (m *KV) Foresee(reqs [][]byte) {
	for len(reqs) > 0 {
		var hashes [aheadMax]uint32
		n := 0
		for _, req := range reqs[:min(len(reqs), aheadMax)] {
			if len(req) > 0 && req[0] == queryGet {
				hashes[n] = m.fetchEntry(req[1:])
				n++
			}
		}
		for _, hash := range hashes[:n] {
			m.fetchRecord(hash, false)
		}
		reqs = reqs[min(len(reqs), aheadMax):]
	}
}

// prefetch asks the processor for the cache line at p. Unlike a load, it does not hold up the instructions behind it.
func prefetch[T any](p *T) { prefetchLine(unsafe.Pointer(p)) }
