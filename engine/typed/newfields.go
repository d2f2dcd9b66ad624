package typed

import (
	"cmp"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/typed/internal/codec"
)

// A new field is one that the build's state has, but the schema in force lacks. Old builds cannot keep its value, so it is
// dropped. That loses nothing if commands fill it in addition to the old fields, and everything if they fill it instead.
// Only a comparison with an old build's state can tell which.

// newFields follows the new fields of a machine's state.
type newFields struct {
	outer []codec.AddedField // the fields that can be reached without walking the state
	drop  upkeep.Drop
}

// clearNewFields follows each command, so that later calls find the same state on every replica.
func (m *machine[S]) clearNewFields() {
	for _, f := range m.fresh.outer {
		if codec.IsEmpty(f.Value) {
			continue
		}
		m.fresh.drop.Field = cmp.Or(m.fresh.drop.Field, f.Path)
		if m.app.rebuild == nil { // a derived field could refer to the value
			f.Value.SetZero()
		}
	}
}

// Dropped implements upkeep.Typed.
func (m *machine[S]) Dropped(search bool) upkeep.Drop {
	if search && m.fresh.drop.Field == "" && len(m.view.added) > 0 {
		m.fresh.drop.Field = m.view.state.FilledAdded(m.value)
	}
	return m.fresh.drop
}
