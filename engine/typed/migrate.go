package typed

import (
	"fmt"
	"maps"

	"github.com/paxbench/paxbench/engine/internal/codec"
)

// Schema implements upkeep.Typed.
func (m *machine[S]) Schema() []byte {
	s := m.app.describe(m.build)
	p, _ := schemaCodec.Append(nil, valueOf(&s)) // it has nothing that could fail
	return p
}

// HasSchema implements upkeep.Typed.
func (m *machine[S]) HasSchema() bool { return m.record != nil }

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
		return m.migrate(from, to, r, v)
	}
	m.use(r, v)
	r.Used = m.usedFields()
	return nil
}

// MigrateVersion implements engine.Migrator. The engine calls it only for a version that comes without a schema.
func (m *machine[S]) MigrateVersion(from, to int) error {
	return m.migrate(from, to, nil, m.app.fullView())
}

// migrate puts a version in force. r is nil if it has no schema.
func (m *machine[S]) migrate(from, to int, r *record, v view) error {
	// What the functions have put in new fields so far depends on when this replica was upgraded and restarted.
	if m.record != nil && m.hasNewFields() {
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

func (m *machine[S]) hasNewFields() bool {
	_, changes := m.app.state.Restrict(m.record.Schema.Types, 0)
	return len(changes.Added) > 0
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
	p, err := m.appendState(nil)
	if err != nil {
		return err
	}
	return m.loadState(p)
}

// usedFields returns the fields of the state that hold data, if that matters under the schema in force.
func (m *machine[S]) usedFields() map[codec.FieldID]bool {
	used := map[codec.FieldID]bool{}
	if m.record != nil && m.record.Schema.permitsDeletions() {
		_, _ = m.comparable(used) // a state that cannot be encoded fails its next snapshot, which reports it
	}
	return used
}

// TryMigration implements upkeep.Typed.
func (m *machine[S]) TryMigration(from, to int) error {
	saved, err := m.save()
	if err != nil {
		return err
	}
	scratch := m.scratch()
	if err := scratch.load(saved); err != nil {
		return err
	}
	scratch.now = m.now
	scratch.use(nil, m.app.fullView())
	if err := scratch.MigrateVersion(from, to); err != nil {
		return err
	}
	return scratch.reload()
}
