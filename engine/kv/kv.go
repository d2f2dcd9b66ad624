package kv

import (
	"bytes"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// KV is the key-value state machine. It implements engine.StateMachine and engine.Hasher. Like every state machine it
// is used by one goroutine, while another goroutine may write out a snapshot.
type KV struct {
	// index maps keys to records. Records are never removed, so a snapshot needs only the number of records and no copy
	// of the index.
	index   index
	records records

	slot     wire.Slot // slot of the last batch applied
	commands uint64    // number of commands applied since slot 1, including malformed ones
	hash     chain

	executor
	result []byte // buffer for the current command's result
	order  order
}

// executor holds the part of executing commands that the in-memory and the on-disk store share.
type executor struct {
	part []byte // buffer for the result of one command within a multi
	left int    // bytes still available for the current block's results
}

var (
	_ engine.StateMachine = (*KV)(nil)
	_ engine.Hasher       = (*KV)(nil)
	_ engine.Foreseer     = (*KV)(nil)
)

// New returns an empty store.
func New() *KV { return &KV{index: newIndex(), records: newRecords()} }

// StateHash returns the chained hash over every applied slot.
func (m *KV) StateHash() uint64 { return uint64(m.hash) }

// Apply implements engine.StateMachine.
func (m *KV) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	runLeft := runResultsMax
	for blocks := b.Blocks(); ; {
		blk, ok := blocks.Next()
		if !ok {
			break
		}
		m.left = min(blockResultsMax, runLeft)
		runLeft -= m.left
		m.applyBlock(s, blk, out)
		runLeft += m.left
	}
	m.slot = s
	m.commands += uint64(b.Commands())
	m.hash.addRun(s, b, out)
}

// plantNondeterminism implements the planted bugs that make a result depend on more than the command and the state.
func plantNondeterminism(result []byte) []byte {
	if plant.Is(plant.RandomInApply) && plant.OneIn(100) {
		return append(result, 0)
	}
	if plant.Is(plant.ClockInApply) && time.Now().UnixNano()/100%100 == 0 {
		return append(result, 0)
	}
	if plant.Is(plant.MapOrderInApply) {
		for k := range map[int]bool{0: true, 1: true, 2: true, 3: true} {
			if k == 0 {
				result = append(result, 0)
			}
			break
		}
	}
	return result
}

// These constants limit the bytes of values returned for one block and for one batch. A value beyond the limit is
// omitted (StatusTooLarge). Without the limits, many gets of one long value could make a replica build a reply of
// gigabytes. blockResultsMax keeps a block's reply, including the result headers, small enough for the engine to keep
// for retries. The limits affect results, so they must be the same on all replicas.
const (
	blockResultsMax = wire.SessionReplyBytesMax - wire.BlockCommandsMax*16
	runResultsMax   = 4 * wire.SessionReplyBytesMax
)

// apply executes one command and appends its result to dst. hash and e are the hash and the index entry of keyOf(cmd);
// e is nil if the key has never existed.
func (m *KV) apply(dst []byte, s wire.Slot, cmd []byte, hash uint32, e *entry) []byte {
	var c Command
	if !c.decode(cmd) {
		return appendResult(dst, StatusMalformed, 0)
	}
	switch c.Op {
	case OpMulti:
		return m.multi(m, dst, s, c.Multi)
	case OpPut:
		return m.put(dst, s, e, c.Key, hash, c.Value)
	case OpGet:
		return m.get(dst, e)
	case OpDelete:
		return m.remove(dst, s, e)
	case OpCAS:
		return m.cas(dst, s, &c, hash, e)
	default:
		return m.incr(dst, s, &c, hash, e)
	}
}

// applyOne implements store.
func (m *KV) applyOne(dst []byte, s wire.Slot, cmd []byte) []byte {
	key := keyOf(cmd)
	hash := m.index.hash(key)
	return m.apply(dst, s, cmd, hash, m.index.find(&m.records, key, hash))
}

// put sets the value of key. e is the key's index entry, or nil if the key is new.
func (m *KV) put(dst []byte, s wire.Slot, e *entry, key []byte, hash uint32, value []byte) []byte {
	if e == nil {
		return m.create(dst, s, key, hash, value)
	}
	if plant.Is(plant.WriteLost) && s%64 == 0 {
		return appendResult(dst, StatusOK, m.records.record(e.at).version()+1)
	}
	r := m.records.edit(e, len(value))
	version := r.version() + 1
	r.set(version, s, true, value)
	return appendResult(dst, StatusOK, version)
}

// lookup returns the record of key for reading, or neverWritten.
func (m *KV) lookup(key []byte) record {
	if e := m.index.find(&m.records, key, m.index.hash(key)); e != nil {
		return m.records.record(e.at)
	}
	return neverWritten
}

// create creates the record of a new key and appends the result.
func (m *KV) create(dst []byte, s wire.Slot, key []byte, hash uint32, value []byte) []byte {
	if uint64(m.records.len()) >= rowsMax {
		return appendResult(dst, StatusTooLarge, 0)
	}
	m.add(key, hash, len(value)).set(1, s, true, value)
	return appendResult(dst, StatusOK, 1)
}

// add inserts a new key and returns its record, which has space for a value of valueLen bytes.
func (m *KV) add(key []byte, hash uint32, valueLen int) record {
	row, at, r := m.records.grow(key, valueLen)
	m.index.add(entry{hash, uint32(row), at})
	return r
}

func (m *KV) get(dst []byte, e *entry) []byte {
	if e == nil {
		return appendResult(dst, StatusNotFound, 0)
	}
	r := m.records.record(e.at)
	if !r.present() {
		return appendResult(dst, StatusNotFound, r.version())
	}
	return m.returning(dst, StatusOK, r)
}

// returning appends a result that includes the record's value. If the block's reply has no space for the value, it
// appends StatusTooLarge instead.
func (m *executor) returning(dst []byte, status Status, r record) []byte {
	if len(r.value()) > m.left {
		return appendResult(dst, StatusTooLarge, r.version())
	}
	m.left -= len(r.value())
	return append(appendResult(dst, status, r.version()), r.value()...)
}

func (m *KV) remove(dst []byte, s wire.Slot, e *entry) []byte {
	if e == nil {
		return appendResult(dst, StatusNotFound, 0)
	}
	if r := m.records.record(e.at); !r.present() {
		return appendResult(dst, StatusNotFound, r.version())
	}
	r := m.records.edit(e, 0)
	version := r.version() + 1
	r.set(version, s, false, nil)
	return appendResult(dst, StatusOK, version)
}

func (m *KV) cas(dst []byte, s wire.Slot, c *Command, hash uint32, e *entry) []byte {
	if e == nil {
		if c.Expect {
			return appendResult(dst, StatusMismatch, 0)
		}
		return m.create(dst, s, c.Key, hash, c.Value)
	}
	r := m.records.record(e.at)
	if r.present() == c.Expect && (!c.Expect || bytes.Equal(r.value(), c.Old)) {
		return m.put(dst, s, e, c.Key, hash, c.Value)
	}
	return m.returning(dst, StatusMismatch, r)
}

func (m *KV) incr(dst []byte, s wire.Slot, c *Command, hash uint32, e *entry) []byte {
	var v [8]byte
	if e != nil {
		r := m.records.record(e.at)
		if r.present() && len(r.value()) != 8 {
			return appendResult(dst, StatusBadValue, r.version())
		}
		copy(v[:], r.value())
	}
	le.PutUint64(v[:], le.Uint64(v[:])+uint64(c.Delta))
	n := len(dst)
	dst = m.put(dst, s, e, c.Key, hash, v[:])
	if Status(dst[n]) != StatusOK {
		return dst
	}
	return append(dst, v[:]...)
}
