package typed

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/codec"
	"github.com/paxbench/paxbench/engine/internal/fields"
	"github.com/paxbench/paxbench/wire"
)

// A runner decodes an argument, calls a function on one group's state, and appends the reply to dst.
type runner func(dst, arg []byte) []byte

// versions is the range of versions that have a function.
type versions struct{ first, last int }

// handler is a declared function.
type handler[S any] struct {
	versions
	bind func(*S, *Env) runner
}

// machine is the state machine of one group.
type machine[S any] struct {
	engine.Simple
	app     *App[S]
	state   S
	env     Env
	now     time.Time       // for the next command or migration
	maps    []reflect.Value // the maps in state that are never nil
	runners map[*handler[S]]runner
	reply   []byte
}

// replyBytesKept bounds the buffer that each group keeps for its replies.
const replyBytesKept = 4 << 10

// NewStateMachine returns an empty state machine. Use it as engine.Config.NewStateMachine.
func (a *App[S]) NewStateMachine(wire.GroupID) engine.StateMachine {
	a.started.Store(true)
	m := &machine[S]{app: a, runners: map[*handler[S]]runner{}}
	m.Simple = engine.Simple{DoVersioned: m.do, Read: m.read, Migrate: m.migrate, Save: m.save, Load: m.load}
	m.maps = a.state.Maps(valueOf(&m.state))
	return m
}

// SetTime implements engine.Clocked.
func (m *machine[S]) SetTime(now time.Time) { m.now = now }

// CanonicalSnapshots tells the benchmark's audit whether different snapshots prove that the states differ.
func (m *machine[S]) CanonicalSnapshots() bool { return m.app.state.Canonical() }

func (m *machine[S]) do(version int, cmd []byte) []byte {
	m.env = Env{Now: m.now, Version: version}
	return m.run(m.app.commands, cmd)
}

func (m *machine[S]) read(req []byte) ([]byte, error) { return m.run(m.app.queries, req), nil }

func (m *machine[S]) run(table map[string]*handler[S], req []byte) []byte {
	d := fields.Decoder{Rest: req}
	h := table[string(d.Bytes())]
	if h == nil || m.env.Version < h.first || m.env.Version > h.last {
		return append(m.reply[:0], replyUndefined)
	}
	run := m.runners[h]
	if run == nil {
		run = h.bind(&m.state, &m.env)
		m.runners[h] = run
	}
	m.makeMaps()
	reply := run(m.reply[:0], d.Rest)
	if cap(reply) <= replyBytesKept {
		m.reply = reply
	}
	return reply
}

func (m *machine[S]) migrate(from, to int) error {
	for _, version := range slices.Sorted(maps.Keys(m.app.migrations)) {
		if from < version && version <= to {
			m.makeMaps()
			m.app.migrations[version](&m.state, Env{Now: m.now, Version: version})
		}
	}
	m.env = Env{Now: m.now, Version: to}
	return nil
}

// makeMaps precedes every call of the user's functions, so they cannot tell whether an empty map was saved.
func (m *machine[S]) makeMaps() {
	for _, v := range m.maps {
		if v.IsNil() {
			v.Set(reflect.MakeMap(v.Type()))
		}
	}
}

// A snapshot holds snapshotMagic, the Env after its length, and the state.
const snapshotMagic = "typed 1\n"

var envCodec = codecFor[Env]("Env", codec.State)

func (m *machine[S]) save(w io.Writer) error {
	for _, v := range m.maps {
		if v.Len() == 0 {
			v.SetZero() // leaves the field out, so that a build without it can restore the snapshot
		}
	}
	env, _ := envCodec.Append(nil, valueOf(&m.env)) // it has no MarshalBinary that could fail
	p, err := m.app.state.Append(codec.AppendBytes([]byte(snapshotMagic), env), valueOf(&m.state))
	if err == nil {
		_, err = w.Write(p)
	}
	return err
}

func (m *machine[S]) load(r io.Reader) error {
	p, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	p, ok := bytes.CutPrefix(p, []byte(snapshotMagic))
	d := fields.Decoder{Rest: p}
	m.env = Env{}
	if !ok || envCodec.Decode(d.Bytes(), valueOf(&m.env), codec.RefuseUnknown) != nil {
		return errors.New("typed: the snapshot is from another kind of state machine or a later build: run the build that wrote it")
	}
	valueOf(&m.state).SetZero()
	if err := m.app.state.Decode(d.Rest, valueOf(&m.state), codec.RefuseUnknown); err != nil {
		return fmt.Errorf("typed: %w: keep a field's name and type until a migration has set it to zero", err)
	}
	return nil
}
