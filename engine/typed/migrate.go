package typed

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/typed/internal/codec"
)

// Schema implements upkeep.Typed.
func (m *machine[S]) Schema() []byte {
	s := m.app.describe(m.build)
	p, _ := schemaCodec.Append(nil, valueOf(&s)) // it has nothing that could fail
	return p
}

// HasSchema implements upkeep.Typed.
func (m *machine[S]) HasSchema() bool { return m.record != nil }

// Edited implements upkeep.Typed.
func (m *machine[S]) Edited() bool {
	if m.record == nil {
		return len(m.mismatches.arguments) > 0
	}
	return m.view.edited
}

// Objection implements upkeep.Typed.
func (m *machine[S]) Objection() error { return m.objection }

// CheckLog implements upkeep.Typed.
func (m *machine[S]) CheckLog(final bool) error {
	err := cmp.Or(m.objection, m.checkMismatches())
	m.mismatches.checked = m.mismatches.checked || final
	return err
}

// RecordSchema implements upkeep.Typed.
func (m *machine[S]) RecordSchema(from, to int, encoded []byte) error {
	r := &record{Used: map[codec.FieldID]bool{}}
	if err := schemaCodec.Decode(encoded, valueOf(&r.Schema), codec.RefuseUnknown); err != nil {
		return fmt.Errorf("typed: the schema in the log is unreadable: %w: run the build that wrote it", err)
	}
	v, err := m.app.fit(m.build, r)
	if err != nil {
		return err
	}
	if to > from {
		if err := m.checkReplayed(from, &r.Schema); err != nil {
			return err
		}
		return m.migrate(from, to, r, v)
	}
	m.use(r, v)
	r.Used = m.usedFields()
	return nil
}

// checkReplayed returns an error if the build would replay a rise without one of its migrations. Only the build that
// retires a version may merge them.
func (m *machine[S]) checkReplayed(from int, s *schema) error {
	missing := slices.IndexFunc(s.Migrations, func(v int) bool { return v > from && m.app.migrations[v] == nil })
	if missing < 0 || m.build.VersionMin != s.VersionMin {
		return nil
	}
	return fmt.Errorf("typed: the migration to version %d is missing, but this node has no snapshot of its result. The "+
		"data is intact: declare it as before", s.Migrations[missing])
}

// MigrateVersion implements engine.Migrator. The engine calls it only for a version that comes without a schema.
func (m *machine[S]) MigrateVersion(from, to int) error {
	return m.migrate(from, to, nil, m.app.fullView())
}

// migrate puts a version in force. r is nil if it has no schema.
func (m *machine[S]) migrate(from, to int, r *record, v view) error {
	// Clear the new fields, because their values differ between replicas.
	if len(m.view.added) > 0 {
		if err := m.reload(); err != nil {
			return err
		}
	}
	m.use(r, v)
	before := m.usedFields()
	for _, version := range m.app.migrationsBetween(from, to) {
		if err := m.runMigration(version); err != nil {
			return fmt.Errorf("typed: the migration to version %d: %w", version, err)
		}
	}
	m.env = Env{Now: m.now, Version: to}
	if r != nil {
		r.Used = m.usedFields()
		maps.DeleteFunc(before, func(id codec.FieldID, _ bool) bool { return r.Used[id] })
		r.Emptied = before
	}
	return nil
}

func (m *machine[S]) runMigration(version int) (err error) {
	defer catch(&err)
	m.makeMaps()
	m.app.migrations[version](&m.state, Env{Now: m.now, Version: version})
	if m.app.rebuild != nil {
		return m.reload()
	}
	return nil
}

// reload replaces the state with what a restart would find.
func (m *machine[S]) reload() error {
	p, err := m.appendState(nil, m.view.state.Append)
	if err != nil {
		return err
	}
	return m.loadState(p)
}

// usedFields returns the fields of the state that hold data, if that matters under the schema in force.
func (m *machine[S]) usedFields() map[codec.FieldID]bool {
	used := map[codec.FieldID]bool{}
	if m.record != nil && m.record.Schema.permitsDeletions() {
		_, _ = m.hash(used) // a state that cannot be encoded fails its next snapshot, which reports it
	}
	return used
}

// A trial migrates at least two copies. Two loops over a small map often have the same order, so a quick trial takes more.
const (
	trialCopiesMax = 64
	trialBytes     = 1 << 20 // in the virtual time of a test, every trial is quick
	quickTrial     = 20 * time.Millisecond
)

var errMigrationVaries = errors.New("typed: the migration gives different results on two copies of the state, so the " +
	"replicas would diverge: sort a map's keys if their order matters, take the time from env.Now, and use no random numbers")

// TryMigration implements upkeep.Typed.
func (m *machine[S]) TryMigration(from, to int) error {
	began := time.Now()
	saved, err := m.save()
	if err != nil {
		return err
	}
	first, want, err := m.migrateCopy(saved, from, to)
	if err != nil {
		return err
	}
	if err := first.reload(); err != nil || len(m.app.migrationsBetween(from, to)) == 0 {
		return err
	}
	for range min(trialCopiesMax-1, 1+trialBytes/len(saved)) {
		_, got, err := m.migrateCopy(saved, from, to)
		if err != nil {
			return err
		}
		if got != want {
			return errMigrationVaries
		}
		if time.Since(began) > quickTrial {
			break
		}
	}
	return nil
}

// migrateCopy migrates a saved state, and returns the result with its hash.
func (m *machine[S]) migrateCopy(saved []byte, from, to int) (*machine[S], uint64, error) {
	scratch := m.scratch()
	if err := scratch.load(saved); err != nil {
		return nil, 0, err
	}
	scratch.use(nil, m.app.fullView()) // the copy has no data in new fields
	if err := scratch.MigrateVersion(from, to); err != nil {
		return nil, 0, err
	}
	hash, err := scratch.hash(nil)
	return scratch, hash.Sum, err
}
