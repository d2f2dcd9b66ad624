package enginetest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"time"
	"unsafe"
	"weak"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// machine passes the engine's calls to the user's state machine, and records what it returns.
type machine struct {
	node    wire.NodeID
	log     *observed
	crashed atomic.Bool

	mu       mutex // lets the test's goroutine call sm too
	sm       engine.StateMachine
	at       position // zero until the first command after a start or a restore
	restored bool
	version  int       // of the last migration
	now      time.Time // of the last SetTime
	dir      string    // the store's directory, if sm is an engine.DiskStateMachine
	replies  engine.Replies
	lent     []lentBuffer
	size     int // of a typed state, when it was last compared

	cloneUnchanged func() error // see upkeep.Typed.TryClone
}

// mutex is a channel of capacity 1. Unlike a sync.Mutex, it lets virtual time pass while a goroutine waits for it.
type mutex chan struct{}

func (m mutex) Lock()   { m <- struct{}{} }
func (m mutex) Unlock() { <-m }

// lentBuffer is a copy of the commands that one Apply call received. It does not keep them from being collected.
type lentBuffer struct {
	first weak.Pointer[byte]
	size  int
}

func (m *machine) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.at.slot != s {
		m.at = position{slot: s}
	}
	st := step{slot: s, now: m.now, payload: bytes.Clone(b.Payload()), blocks: b.BlockCount(), commands: b.Commands(),
		level: b.Level(), from: b.Version(), version: b.Version()}
	lent := bytes.Clone(st.payload)
	m.lent = append(m.lent, lentBuffer{weak.Make(&lent[0]), len(lent)})
	m.log.addStep(m.at, st)
	var last []byte
	if err := st.apply(m.sm, lent, &m.replies, func(cmd, result []byte) {
		out.Append(result)
		last = cmd
		m.at.commands++
		m.log.commands.add(cmd)
		m.record(input{m.at, st.version, "command", string(cmd)}, string(result))
	}); err != nil {
		out.Fail(err)
	} else if m.size <= smallState {
		m.recordState(input{m.at, st.version, "the hash of the state after command", string(last)})
	}
}

// recordState records the hash of a typed state.
func (m *machine) recordState(in input) {
	if hash, size := typedState(m.sm); hash != "" {
		m.size = size
		m.record(in, hash)
		m.checkClone(in)
	}
}

func (m *machine) MigrateVersion(from, to int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.version = to
	st := step{migrates: true, from: from, version: to, now: m.now}
	m.log.addMigration(st)
	return st.migrate(m.sm)
}

// step is one call of Apply, MigrateVersion or RecordSchema.
type step struct {
	migrates         bool
	schema           []byte // only for RecordSchema
	from             int    // the version before the step
	slot             wire.Slot
	now              time.Time
	payload          []byte
	blocks, commands int
	level            uint8
	version          int
	queries          []string // the queries that were asked before the next step
}

func (s step) migrate(sm engine.StateMachine) error {
	if t, ok := sm.(upkeep.Typed); ok && s.schema != nil {
		return t.RecordSchema(s.from, s.version, s.schema)
	}
	if m, ok := sm.(engine.Migrator); ok {
		return m.MigrateVersion(s.from, s.version)
	}
	return nil
}

// apply passes lent, a copy of the payload, to sm. It calls each for every command, unless sm fails.
func (s step) apply(sm engine.StateMachine, lent []byte, replies *engine.Replies, each func(cmd, result []byte)) error {
	b := wire.Run(s.payload, s.blocks, s.commands)
	replies.Reset(b)
	sm.Apply(s.slot, wire.Run(lent, s.blocks, s.commands).WithLevel(s.level).WithVersion(s.version), replies)
	if err := replies.Err(); err != nil {
		return err
	}
	var results []byte
	for i := range s.blocks {
		block, _ := replies.Block(i)
		results = append(results, block...)
	}
	for cmd := range b.All() {
		size, n := binary.Uvarint(results)
		each(cmd, results[n:n+int(size)])
		results = results[n+int(size):]
	}
	return nil
}

func (m *machine) record(in input, result string) {
	m.log.record(in, output{result, m.node, m.restored})
}

func (m *machine) Query(dst, req []byte) ([]byte, error) {
	if string(req) == ping {
		return dst, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.log.addQuery(req)
	return m.sm.Query(dst, req)
}

func (m *machine) Snapshot() (engine.Snapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sm.Snapshot()
}

func (m *machine) Restore(src io.Reader) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.at, m.restored = position{}, true
	return m.sm.Restore(src)
}

func (m *machine) SetTime(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now = now
	if c, ok := m.sm.(engine.Clocked); ok {
		c.SetTime(now)
	}
}

func (m *machine) Upkeep() upkeep.Job {
	m.mu.Lock()
	defer m.mu.Unlock()
	if k, ok := m.sm.(upkeep.Machine); ok {
		return k.Upkeep()
	}
	return nil
}

func (m *machine) UseMemory(budget *upkeep.StoreMemory) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if b, ok := m.sm.(upkeep.Budgeted); ok {
		b.UseMemory(budget)
	}
}

// WrapsHasher implements upkeep.Wrapper.
func (m *machine) WrapsHasher() bool {
	_, ok := m.sm.(engine.Hasher)
	return ok
}

func (m *machine) StateHash() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if h, ok := m.sm.(engine.Hasher); ok {
		return h.StateHash()
	}
	return 0
}

// probe records the hash and the answers to the latest queries. The replica must have applied the given slot.
func (m *machine) probe(g *engine.Group, applied wire.Slot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at := m.at
	if at.slot == 0 {
		if at = m.log.end(); at.slot > applied {
			return // commands are still arriving, so the position of this state is unknown
		}
	}
	version := max(m.version, g.StateMachineVersion()) // the group reports a migration only after it has returned
	inspect(m.sm, m.log.queries.all(), func(what, arg, output string) { m.record(input{at, version, what, arg}, output) })
	m.recordState(input{at, version, "the hash of", "the state"})
}

// inspect reports the answers of sm to the queries, and its hash. As in the engine, a panic fails only that call.
func inspect(sm engine.StateMachine, queries []string, report func(what, arg, output string)) {
	try := func(what, arg string, call func() ([]byte, error)) {
		output := "a panic"
		defer func() { _ = recover(); report(what, arg, output) }()
		answer, err := call()
		if output = string(answer); err != nil {
			output = "error: " + err.Error()
		}
	}
	for _, req := range queries {
		try("query", req, func() ([]byte, error) { return sm.Query(nil, []byte(req)) })
	}
	if h, ok := sm.(engine.Hasher); ok {
		try("the call", "StateHash", func() ([]byte, error) { return fmt.Appendf(nil, "%x", h.StateHash()), nil })
	}
}

// checkRetained fails the test if the state depends on commands that Apply has kept. A garbage collection must precede
// it. A leftover pointer in scratch space does no harm, so checkRetained overwrites the kept commands for a moment,
// as the engine would, and looks for a change in the snapshot.
func (m *machine) checkRetained() {
	m.mu.Lock()
	defer m.mu.Unlock()
	var kept [][]byte
	for _, b := range m.lent {
		if first := b.first.Value(); first != nil {
			kept = append(kept, unsafe.Slice(first, b.size))
		}
	}
	if m.lent = nil; len(kept) == 0 {
		return
	}
	before, err := m.countBytes()
	if err == nil {
		invert(kept)
		after, _ := m.countBytes()
		if invert(kept); before == after {
			return
		}
	}
	m.log.fail("the state machine on node %d keeps the bytes of a command after Apply has returned, but the engine "+
		"reuses that memory: copy what you keep, for example with bytes.Clone", m.node)
}

func invert(buffers [][]byte) {
	for _, b := range buffers {
		for i := range b {
			b[i] = ^b[i]
		}
	}
}

// byteCounts counts how often each byte value is written. Unlike a hash, it does not depend on the order of a map.
type byteCounts [256]int

func (c *byteCounts) Write(p []byte) (int, error) {
	for _, b := range p {
		c[b]++
	}
	return len(p), nil
}

// countBytes returns the byteCounts of a snapshot. A state machine on disk cannot take one between two commits, so its
// answers to the latest queries are counted instead.
func (m *machine) countBytes() (c byteCounts, err error) {
	if _, ok := m.sm.(engine.DiskStateMachine); ok {
		for _, req := range m.log.queries.all() {
			answer, _ := m.sm.Query(nil, []byte(req))
			_, _ = c.Write(answer)
		}
		return c, nil
	}
	s, err := m.sm.Snapshot()
	if err != nil {
		return c, err
	}
	defer s.Release()
	_, err = s.WriteTo(&c)
	return c, err
}

// takesSnapshots reports whether the state machine supports snapshots. They are optional only for engine.Simple.
func takesSnapshots(sm engine.StateMachine) bool {
	s, simple := sm.(engine.Simple)
	return !simple || s.Save != nil
}
