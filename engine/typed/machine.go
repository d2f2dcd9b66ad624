package typed

import (
	"fmt"
	"hash/crc32"
	"log/slog"
	"reflect"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/typed/internal/codec"
	"github.com/paxbench/paxbench/wire"
)

// A runner decodes an argument, calls a function on one group's state, and appends the reply to dst.
type runner func(dst, arg []byte, unknown codec.Unknown) []byte

// versions is the range of versions that have a function.
type versions struct{ first, last int }

func (v versions) has(version int) bool { return v.first <= version && version <= v.last }

// codecs encodes a function's argument and result.
type codecs struct{ arg, result *codec.Codec }

// handler is a declared function.
type handler[S any] struct {
	versions
	codecs
	argType reflect.Type
	bind    func(*S, *Env, codecs) runner
}

// machine is the state machine of one group.
type machine[S any] struct {
	app   *App[S]
	build upkeep.Build

	state  S
	value  reflect.Value // of state
	env    Env
	record *record // nil until the log has recorded a schema
	view   view    // of record
	usage  *usage  // of record

	now        time.Time       // for the next command or migration
	maps       []reflect.Value // the maps in state that are never nil
	runners    map[*handler[S]]runner
	reply      []byte
	checksum   uint32 // see ResultChecksum
	mismatches mismatches
	size       *sizeWatch
	fresh      newFields

	objection    error // see Objection
	missedFields int   // the number of fields in the last warning about App.Clone
}

var _ upkeep.Typed = (*machine[int])(nil)

// replyBytesKept bounds the buffer that each group keeps for its replies.
const replyBytesKept = 4 << 10

// NewStateMachine returns an empty state machine. Use it as engine.Config.NewStateMachine.
func (a *App[S]) NewStateMachine(wire.GroupID) engine.StateMachine {
	a.started.Store(true)
	// Outside a node the versions are unknown, so the version checks are off.
	m := a.newMachine(wire.VersionMax, wire.VersionMax)
	m.rebuild()
	return m
}

func (a *App[S]) newMachine(version, versionMin int) *machine[S] {
	m := &machine[S]{app: a, build: upkeep.Build{Version: version, VersionMin: versionMin}}
	m.size = newSizeWatch(a.clone != nil)
	m.value = a.valueOf(&m.state)
	m.maps = a.state.Maps(m.value)
	m.use(nil, a.fullView())
	return m
}

// use puts a schema in force.
func (m *machine[S]) use(r *record, v view) {
	m.record = r
	m.view = v
	m.fresh = newFields{outer: v.state.Added(m.value)}
	m.objection = nil
	m.usage = &usage{}
	if r != nil {
		m.usage.saved = len(r.Used)
		m.fresh.drop.Migrates = len(m.app.migrationsBetween(r.Schema.Version, m.build.Version)) > 0
	}
	m.runners = map[*handler[S]]runner{}
}

func (m *machine[S]) log() *slog.Logger {
	if m.build.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return m.build.Log
}

// SetTime implements engine.Clocked.
func (m *machine[S]) SetTime(now time.Time) { m.now = now }

// Apply implements engine.StateMachine.
func (m *machine[S]) Apply(slot wire.Slot, b wire.Batch, out *engine.Replies) {
	var running []byte
	defer func() {
		if running == nil {
			return
		}
		if cause := recover(); cause != nil {
			panic(explainPanic(m.build.Dir, slot, running, cause))
		}
	}()
	m.checksum = 0
	for cmd := range b.All() {
		running = cmd
		reply := m.do(b.Version(), cmd)
		running = nil
		out.Append(reply)
		m.addToChecksum(reply)
	}
}

func (m *machine[S]) addToChecksum(reply []byte) {
	if reply[0] == replyError {
		reply = reply[:1]
	}
	m.checksum = crc32.Update(m.checksum, wire.Castagnoli, reply)
}

// ResultChecksum implements upkeep.Typed.
func (m *machine[S]) ResultChecksum() uint32 { return m.checksum }

// do executes a command.
func (m *machine[S]) do(version int, cmd []byte) []byte {
	m.env = Env{Now: m.now, Version: version}
	name, arg := splitRequest(cmd)
	reply := m.runCommand(name, arg, codec.RefuseUnknown)
	if m.record != nil {
		m.clearNewFields()
		return reply
	}
	return m.finishUnrecorded(name, arg, reply)
}

func splitRequest(req []byte) (name, arg []byte) {
	d := wire.FieldDecoder{Rest: req}
	name = d.Bytes()
	return name, d.Rest
}

func (m *machine[S]) runCommand(name, arg []byte, unknown codec.Unknown) []byte {
	h := m.app.commands[string(name)]
	if h == nil || !h.has(m.env.Version) {
		return append(m.reply[:0], replyUndefined)
	}
	run := m.runners[h]
	if run == nil {
		inForce, ok := m.view.commands[string(name)]
		if !ok {
			return append(m.reply[:0], replyUndefined)
		}
		run = h.bind(&m.state, &m.env, inForce)
		m.runners[h] = run
	}
	return m.call(run, arg, unknown)
}

// Query implements engine.StateMachine.
func (m *machine[S]) Query(dst, req []byte) ([]byte, error) {
	name, arg := splitRequest(req)
	h := m.app.queries[string(name)]
	if h == nil {
		return append(dst, replyUndefined), nil
	}
	if m.runners[h] == nil {
		m.runners[h] = h.bind(&m.state, &m.env, h.codecs)
	}
	return append(dst, m.call(m.runners[h], arg, codec.RefuseUnknown)...), nil
}

func (m *machine[S]) call(run runner, arg []byte, unknown codec.Unknown) []byte {
	m.makeMaps()
	reply := run(m.reply[:0], arg, unknown)
	if cap(reply) <= replyBytesKept {
		m.reply = reply
	}
	return reply
}

// makeMaps precedes every call of the user's functions, so they cannot tell whether an empty map was saved.
func (m *machine[S]) makeMaps() {
	for _, v := range m.maps {
		if v.IsNil() {
			v.Set(reflect.MakeMap(v.Type()))
		}
	}
}

func (m *machine[S]) rebuild() {
	if m.app.rebuild != nil {
		m.makeMaps()
		m.app.rebuild(&m.state)
	}
}

// UseBuild implements upkeep.Typed.
func (m *machine[S]) UseBuild(b upkeep.Build) error {
	m.build = b
	if path := m.view.traits.Derived; path != "" && m.app.rebuild == nil {
		return fmt.Errorf("typed: %s is derived, so a restart would lose it: declare the function that fills it with "+
			"App.Rebuild", path)
	}
	if size := len(m.Schema()); size > wire.BlockBytesMax {
		return fmt.Errorf("typed: the schema takes %d bytes, but a log entry holds %d: declare fewer commands or types", size,
			wire.BlockBytesMax)
	}
	return nil
}
