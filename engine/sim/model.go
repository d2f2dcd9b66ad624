package sim

import (
	"bytes"
	"slices"

	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/wire"
)

// model is the reference model: a deliberately simple second implementation of applying chosen slots, which keeps every
// version of every key. It shares only the decoders with the engine's sessions and the kv state machine.
type model struct {
	slot wire.Slot // last applied slot
	modelKeys
	sessions map[wire.SessionID]*modelSession // includes evicted sessions
	// ids maps the log position at which a session was opened, as encoded by wire.NewSessionID, to the session ID that
	// the client receives.
	ids          map[wire.SessionID]wire.SessionID
	closed       wire.SessionID // the cluster UUID once it is final; XORed into new session IDs
	max          int            // maximum number of live sessions
	liveSessions int
	blocks       uint64   // number of blocks seen so far
	commands     []uint64 // total number of commands executed up to each slot
	version      int      // of the state machine
	versions     []int    // the version after each slot

	uuids []uint64         // every cluster UUID in the log
	calls map[string]*call // the calls of Group.Do, by command
	log   []applied        // the slots from 1 on; kept only for Knobs.Disasters
}

// applied is a slot that the model has applied.
type applied struct {
	value    []byte // nil if the log has jumped over the slot
	restored bool   // several nodes were restored from a backup of this slot
}

type modelSession struct {
	used  uint64    // value of model.blocks when the session was last used
	gone  wire.Slot // slot at which the session was evicted, or 0 if it is live
	acked wire.Seq
	fence wire.Seq
	done  map[wire.Seq]modelResult
}

type modelResult struct {
	slot    wire.Slot
	index   uint32
	results []byte // encoded as in a reply
}

func (m *model) init(sessionsMax int) {
	m.max = sessionsMax
	m.keys, m.sessions, m.commands = map[string][]version{}, map[wire.SessionID]*modelSession{}, []uint64{0}
	m.versions = []int{0}
	m.receipts = map[string][]byte{}
	m.lists = map[string][]string{}
	m.ids, m.calls = map[wire.SessionID]wire.SessionID{}, map[string]*call{}
}

// newCluster ends all sessions, and sets the cluster UUID.
func (m *model) newCluster(uuid uint64) {
	clear(m.sessions)
	m.liveSessions, m.closed = 0, wire.SessionID(uuid)
}

// restored continues from the last slot as a cluster of several nodes that has no UUID yet.
func (m *model) restored() {
	m.newCluster(0)
	m.log[len(m.log)-1].restored = true
}

// apply executes the next slot.
func (m *model) apply(w *world, s wire.Slot, b wire.Batch) {
	m.slot = s
	if w.k.Disasters > 0 {
		m.log = append(m.log, applied{value: bytes.Clone(b.Bytes())})
	}
	n := m.commands[s-1]
	if b.BlockCount() > 0 {
		buf := wire.Get(b.RawLen())
		defer buf.Release()
		plain, err := b.Plain(buf)
		if err != nil {
			w.fail("S18", 0, s, "chosen value does not decode: %v", err)
		}
		for i, blk := range slices.Collect(plain.Blocks().All()) {
			n += m.block(w, s, i, blk)
		}
	}
	m.commands = append(m.commands, n)
	m.versions = append(m.versions, m.version)
	if target := numbering.Target(b); target != 0 {
		m.jump(s, target)
	}
}

// block executes a block of client commands, unless it was executed before or its session is unknown. It returns the
// number of commands executed.
func (m *model) block(w *world, s wire.Slot, i int, blk wire.Block) uint64 {
	if m.blocks++; blk.Level() != 0 {
		m.marked, m.mark = s, blk.Level()
		m.raise(w, s, blk.Version())
		return 0
	}
	if number, step := blk.Founding(); number != 0 {
		if m.uuids = append(m.uuids, number); step == wire.FoundingAnew {
			m.newCluster(number)
		} else if step == wire.FoundingClosed && m.closed == 0 {
			m.closed = wire.SessionID(number)
			w.counts["clusters closed"]++
		}
		return 0
	}
	if _, ok := blk.Time(); ok || blk.Directive().Kind == wire.DirectiveJump {
		return 0
	}
	if blk.Session() == 0 && blk.Count() > 0 { // a job's commands need no session
		m.execute(w, s, blk)
		return uint64(blk.Count())
	}
	if blk.Session() == 0 {
		if m.liveSessions >= m.max {
			m.evict(w, s)
		}
		m.liveSessions++
		id := wire.NewSessionID(s, i)
		m.ids[id] = id ^ m.closed
		if d := blk.Directive(); d.Kind == wire.DirectiveSaltedOpen {
			m.ids[id] ^= wire.SessionID(d.Value)
			w.counts["salted sessions"]++
		}
		m.sessions[m.ids[id]] = &modelSession{used: m.blocks, done: map[wire.Seq]modelResult{}}
		return 0
	}
	c := m.sessions[blk.Session()]
	if c == nil || c.gone != 0 {
		return 0
	}
	c.used = m.blocks
	c.acked = max(c.acked, blk.Acked())
	if blk.First() < c.acked {
		return 0
	}
	c.fence = max(c.fence, blk.Fence())
	if _, ok := c.done[blk.First()]; ok {
		w.counts["repeats answered from a session"]++
		return 0
	}
	if blk.First() < c.fence {
		w.counts["blocks stopped by a fence"]++
		return 0
	}
	m.checkNotRefused(w, s, blk)
	c.done[blk.First()] = modelResult{slot: s, index: uint32(i), results: m.execute(w, s, blk)}
	return uint64(blk.Count())
}

// execute executes the commands of a block, and returns their encoded results.
func (m *model) execute(w *world, s wire.Slot, blk wire.Block) (results []byte) {
	for cmd := range blk.Commands().All() {
		if m.marked == s {
			m.level = max(m.level, m.mark)
		}
		result := m.command(w, s, cmd)
		if c := m.calls[string(cmd)]; c != nil {
			c.executed(w, s, blk, result)
		}
		results = wire.AppendCommand(results, result)
	}
	return results
}

// checkNotRefused is called when a block executes. It fails if every node that received the block has told the client
// that the block would certainly not execute (S9).
func (m *model) checkNotRefused(w *world, s wire.Slot, blk wire.Block) {
	for _, c := range w.clients {
		for _, op := range c.ops {
			if &c.o.model == m && op.kind == opBlock && op.session == blk.Session() && op.first == blk.First() &&
				op.copies == 0 {
				w.fail("S9", 0, s, "block %d of session %d was executed after every node that received it had rejected it", op.first, op.session)
			}
		}
	}
}

// evict evicts the least recently used session.
func (m *model) evict(w *world, s wire.Slot) {
	var oldest *modelSession
	for _, c := range m.sessions {
		if c.gone == 0 && (oldest == nil || c.used < oldest.used) {
			oldest = c
		}
	}
	oldest.gone = s
	m.liveSessions--
	w.counts["sessions evicted"]++
}

func (m *model) result(id wire.SessionID, first wire.Seq) (modelResult, bool) {
	c := m.sessions[id]
	if c == nil {
		return modelResult{}, false
	}
	r, ok := c.done[first]
	return r, ok
}

func (m *model) commandsAt(s wire.Slot) uint64 { return m.commands[s] }
