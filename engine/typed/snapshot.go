package typed

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/typed/internal/codec"
	"github.com/paxbench/paxbench/wire"
)

// A snapshot holds one of these lines, the Env after its length, in format 2 the record after its length, and the state.
const (
	formatPlain    = upkeep.PlainSnapshot
	formatRecorded = upkeep.SchemaSnapshot
)

var envCodec = codecFor[Env]("Env", codec.State)

var errForeignSnapshot = errors.New("typed: the snapshot is from another kind of state machine or a later build: " +
	"run the build that wrote it")

// Snapshot implements engine.StateMachine.
func (m *machine[S]) Snapshot() (engine.Snapshot, error) {
	if err := m.CheckLog(false); err != nil { // the snapshot would make the loss final
		return nil, err
	}
	if err := m.view.state.CheckSharedMaps(m.value); err != nil { // before a clone separates them
		return nil, fmt.Errorf("typed: the state cannot be saved: %w", err)
	}
	save, err := freeze(m, (*machine[S]).saveExact)
	if err != nil {
		return nil, err
	}
	if m.record != nil {
		m.usage.mu.Lock()
		m.usage.saved = len(m.record.Used)
		m.usage.mu.Unlock()
	}
	s := &snapshot{save: save}
	if m.view.traits.Marshals || m.app.rebuild != nil { // only the user's code can refuse what was encoded
		s.load = m.scratch().load
	}
	return s, nil
}

// snapshot is the state at one slot.
type snapshot struct {
	save func() ([]byte, error)
	load func([]byte) error // if not nil, loads it into a state that is then discarded
}

// WriteTo runs in the background, so commands don't wait for the trial.
func (s *snapshot) WriteTo(w io.Writer) (int64, error) {
	saved, err := s.save()
	if err != nil {
		return 0, err
	}
	if s.load != nil {
		if err := s.load(saved); err != nil {
			return 0, fmt.Errorf("the snapshot would not load, so the node keeps its log; correct or delete the value with "+
				"a command: %w", err)
		}
	}
	n, err := w.Write(saved)
	return int64(n), err
}

func (s *snapshot) Release() {}

// scratch returns a machine of the same build that belongs to no node.
func (m *machine[S]) scratch() *machine[S] {
	scratch := m.app.newMachine(m.build.Version, m.build.VersionMin)
	scratch.now = m.now
	return scratch
}

// save encodes the machine for a copy. Every replica makes that at the same slot, so it may separate what was shared.
func (m *machine[S]) save() ([]byte, error) { return m.appendState(m.header(), m.view.state.Append) }

// saveExact encodes the machine for a snapshot, after which it must behave as before.
func (m *machine[S]) saveExact() ([]byte, error) {
	return m.appendState(m.header(), m.view.state.AppendExact)
}

// header returns the part of a snapshot that precedes the state.
func (m *machine[S]) header() []byte {
	env, _ := envCodec.Append(nil, valueOf(&m.env)) // neither it nor the record has anything that could fail
	if m.record == nil {
		return codec.AppendBytes([]byte(formatPlain), env)
	}
	m.usage.mu.Lock()
	record, _ := recordCodec.Append(nil, valueOf(m.record))
	m.usage.mu.Unlock()
	return codec.AppendBytes(codec.AppendBytes([]byte(formatRecorded), env), record)
}

func (m *machine[S]) appendState(dst []byte, appendValue func([]byte, reflect.Value) ([]byte, error)) ([]byte, error) {
	dst, err := m.encode(dst, appendValue)
	if err == nil {
		m.size.note(len(dst), m.log())
	}
	return dst, err
}

// hash returns a hash that is equal for equal states. If used is not nil, it gets the fields that hold data.
func (m *machine[S]) hash(used map[codec.FieldID]bool) (upkeep.StateHash, error) {
	hash := upkeep.StateHash{Partial: m.Partial()}
	p, err := m.encode(nil, func(dst []byte, v reflect.Value) (_ []byte, err error) {
		dst, hash.Bytes, err = m.view.state.AppendComparable(dst, v, used)
		return dst, err
	})
	if int64(hash.Bytes) > m.size.last.Load() || !hash.Partial {
		m.size.note(hash.Bytes, m.log())
	}
	sum := sha256.Sum256(p)
	hash.Sum = binary.LittleEndian.Uint64(sum[:])
	return hash, err
}

// encode calls appendValue for the state. Its empty maps are nil meanwhile, which leaves them out, so that a build
// without such a field can load the state.
func (m *machine[S]) encode(dst []byte, appendValue func([]byte, reflect.Value) ([]byte, error)) (_ []byte, err error) {
	defer catch(&err)
	for _, v := range m.maps {
		if v.Len() == 0 {
			defer v.Set(reflect.ValueOf(v.Interface()))
			v.SetZero()
		}
	}
	dst, err = appendValue(m.size.grow(dst), m.value)
	if err != nil {
		return nil, fmt.Errorf("typed: the state cannot be saved: %w", err)
	}
	return dst, nil
}

// Partial implements upkeep.Typed.
func (m *machine[S]) Partial() bool { return m.view.traits.Opaque }

// HashState implements upkeep.Typed.
func (m *machine[S]) HashState() (upkeep.StateHash, error) {
	if m.record == nil || !m.record.Schema.permitsDeletions() {
		return m.hash(nil)
	}
	used := map[codec.FieldID]bool{}
	hash, err := m.hash(used)
	m.usage.mu.Lock()
	defer m.usage.mu.Unlock()
	maps.Copy(m.record.Used, used)
	hash.Unsaved = len(m.record.Used) > m.usage.saved
	return hash, err
}

// Restore implements engine.StateMachine.
func (m *machine[S]) Restore(r io.Reader) error {
	p, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return m.load(p)
}

func (m *machine[S]) load(p []byte) error {
	recorded := bytes.HasPrefix(p, []byte(formatRecorded))
	if !recorded && !bytes.HasPrefix(p, []byte(formatPlain)) {
		return errForeignSnapshot
	}
	d := wire.FieldDecoder{Rest: p[len(formatPlain):]}
	m.env = Env{}
	if envCodec.Decode(d.Bytes(), valueOf(&m.env), codec.RefuseUnknown) != nil {
		return errForeignSnapshot
	}
	m.use(nil, m.app.fullView())
	if recorded {
		if err := m.loadRecord(d.Bytes()); err != nil {
			return err
		}
	}
	return m.loadState(d.Rest)
}

func (m *machine[S]) loadRecord(p []byte) error {
	r := &record{}
	if recordCodec.Decode(p, valueOf(r), codec.RefuseUnknown) != nil {
		return errForeignSnapshot
	}
	if r.Schema.Version < m.build.VersionMin && m.build.VersionMin != wire.VersionMax {
		return nil // the engine passes a retired version only if no command has run
	}
	v, err := m.app.fit(m.build, r)
	if err == nil {
		m.use(r, v)
	}
	return err
}

func (m *machine[S]) loadState(p []byte) (err error) {
	defer catch(&err)
	m.size.note(len(p), m.log())
	m.value.SetZero()
	err = m.view.state.Decode(p, m.value, codec.RefuseUnknown)
	if errors.Is(err, codec.ErrUnmarshal) {
		return fmt.Errorf("typed: %w", err)
	}
	if err != nil {
		return fmt.Errorf("typed: %w. The data is intact: keep a field's name and type until a migration has set it to zero", err)
	}
	m.rebuild()
	return nil
}
