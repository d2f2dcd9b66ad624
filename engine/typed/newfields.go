package typed

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/paxbench/paxbench/engine/internal/codec"
)

// A new field is one that the build's state has, but the schema in force lacks. Old builds cannot keep its value, so it is
// dropped. That loses nothing if commands fill it in addition to the old fields, and everything if they fill it instead.

// newFields follows the new fields of a machine's state.
type newFields struct {
	outer  []reflect.Value // the fields that can be reached without walking the state
	filled bool            // a command has put data in one of them
}

// clearNewFields follows each command, so that later calls find the same state on every replica.
func (m *machine[S]) clearNewFields() {
	for _, v := range m.fresh.outer {
		if isEmpty(v) {
			continue
		}
		if m.app.rebuild == nil { // a derived field could refer to the value
			v.SetZero()
		}
		if !m.fresh.filled {
			m.fresh.filled = true
			m.objection = m.checkMoves()
		}
	}
}

// isEmpty is like v.IsZero, but ignores the work of makeMaps.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Map:
		return v.Len() == 0
	case reflect.Struct:
		for i := range v.NumField() {
			if !isEmpty(v.Field(i)) {
				return false
			}
		}
		return true
	}
	return v.IsZero()
}

// checkMoves returns an error if commands already fill a new field, and a pending migration empties an old one. The data
// is then probably meant to move, and the commands have stopped keeping it where the migration looks for it.
func (m *machine[S]) checkMoves() error {
	if len(m.view.added) == 0 || m.lags() {
		return nil
	}
	pending := m.app.migrationsBetween(m.record.Schema.Version, m.build.Version)
	if len(pending) == 0 || !m.newFieldsFilled() {
		return nil
	}
	// The real state may not show the move, because this build's replay has left the old field empty.
	example := m.scratch()
	m.view.state.SetExample(example.value)
	example.use(m.record, m.view)
	old := example.emptiedBy(pending)
	if old == "" {
		if copied, err := m.copy(); err == nil { // the next snapshot reports an error
			old = copied.emptiedBy(pending)
		}
	}
	if old == "" {
		return nil
	}
	return fmt.Errorf("typed: a migration empties the field %s, and a command fills a new field (%s) before version %d is "+
		"in force, which would lose its data. The data is intact: while env.Version is lower, keep using %[1]s and leave "+
		"all new fields zero", old, strings.Join(m.view.added, ", "), m.build.Version)
}

// lags reports whether the cluster has accepted a version between the state's and this build's.
func (m *machine[S]) lags() bool {
	if m.build.Stored == nil {
		return false
	}
	stored := m.build.Stored().Version
	return m.record.Schema.Version < stored && stored < m.build.Version
}

func (m *machine[S]) newFieldsFilled() bool {
	if m.fresh.filled {
		return true
	}
	all, _ := m.encode(nil, m.app.state.Append) // the next snapshot reports an error
	old, _ := m.appendState(nil)
	return len(all) > len(old)
}

// emptiedBy runs migrations on a scratch machine, and returns the name of a field that they empty, or "". A panic also
// gives "", because a migration need not accept made-up data.
func (m *machine[S]) emptiedBy(migrations []int) (name string) {
	defer catch(new(error))
	before := map[codec.FieldID]bool{}
	after := map[codec.FieldID]bool{}
	_, _ = m.encodeComparable(before)
	m.rebuild()
	for _, version := range migrations {
		m.makeMaps()
		m.app.migrations[version](&m.state, Env{Now: m.now, Version: version})
	}
	_, _ = m.encodeComparable(after)
	first := len(m.record.Schema.Types) // outer types come first
	for id := range before {
		if !after[id] && id.Struct < first {
			first = id.Struct
			name = id.Name
		}
	}
	return name
}
