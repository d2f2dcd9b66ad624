package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// observed is the key-value store of a simulated node. It shows the oracle how the engine calls it.
type observed struct {
	*kv.KV
	r       *replica
	queries int // the background queries that have begun but not finished

	// With Knobs.Versions, the version is part of the state, so a migration that is lost or repeated shows in the next call.
	versioned bool
	version   int
}

func (m *observed) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	if !m.r.p.duplicate {
		m.r.o.checkVersion(m.r.p, s, b.Version())
	}
	m.expectVersion(b.Version())
	m.KV.Apply(s, b, out)
}

func (m *observed) MigrateVersion(from, to int) error {
	m.expectVersion(from)
	if to <= from {
		m.failLater("version", fmt.Sprintf("migrates from version %d to %d", from, to))
	}
	m.version = to
	m.r.p.w.counts["states migrated"]++
	return nil
}

func (m *observed) expectVersion(version int) {
	if version != m.version {
		m.failLater("version", fmt.Sprintf("has version %d in force, but its state was migrated to %d", version, m.version))
	}
}

func (m *observed) Snapshot() (engine.Snapshot, error) {
	view, err := m.KV.Snapshot()
	if m.versioned {
		view = versionedView{view, m.version}
	}
	return view, err
}

// versionedView writes the version before the keys.
type versionedView struct {
	engine.Snapshot
	version int
}

func (v versionedView) WriteTo(w io.Writer) (int64, error) {
	if err := binary.Write(w, binary.LittleEndian, int32(v.version)); err != nil {
		return 0, err
	}
	n, err := v.Snapshot.WriteTo(w)
	return n + 4, err
}

// QueryConcurrency sends the queries with an even last byte to the background, so that a block mixes both kinds.
func (m *observed) QueryConcurrency(req []byte) int {
	r, w := m.r, m.r.p.w
	if w.k.Background == 0 || !w.clientsActive || req[len(req)-1]%2 == 1 {
		return 0
	}
	if _, holds := r.p.publishedLease(int(r.o.g) - 1); holds {
		r.slowUnderLease = w.events
	}
	return w.k.Background
}

// BeginQuery takes the answer itself as its view. The oracle checks it against the slot that the engine reports later.
func (m *observed) BeginQuery(req []byte) func([]byte) ([]byte, error) {
	answer, err := m.Query(nil, req)
	answer = bytes.Clone(answer)
	m.queries++
	if m.queries > m.r.p.w.k.Background {
		m.failLater("S17", "runs too many queries in the background")
	}
	return func(dst []byte) ([]byte, error) {
		m.queries--
		m.r.p.w.counts["queries in the background"]++
		return append(dst, answer...), err
	}
}

func (m *observed) Restore(src io.Reader) error {
	if m.queries > 0 {
		m.failLater("S14", "restores a snapshot under a background query")
	}
	if m.versioned {
		var version int32
		if err := binary.Read(src, binary.LittleEndian, &version); err != nil {
			return err
		}
		m.version = int(version)
	}
	return m.KV.Restore(src)
}

// failLater reports a violation in the next event, because the engine would catch the panic of world.fail.
func (m *observed) failLater(property, what string) {
	p := m.r.p
	p.w.after(0, func() { p.w.fail(property, p.id, 0, "%s", what) })
}
