package apply

import (
	"reflect"
	"testing"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// A table that is read back from a snapshot must never claim that a skipped block was executed: not if it was too large
// to store, and not if an older build wrote the snapshot.
func TestSkipsInSnapshot(t *testing.T) {
	var table, loaded SkipTable
	table.Trim(2)
	table.addSlot(3)
	table.add(5, 0)
	table.add(5, 300)
	check := func(from wire.Slot) {
		t.Helper()
		want, _ := table.Of(from+1, 10)
		if got, trimmed := loaded.Of(from+1, 10); trimmed != from || !reflect.DeepEqual(got, want) {
			t.Errorf("loaded %d entries after slot %d, want %d after slot %d", len(got), trimmed, len(want), from)
		}
	}
	loaded.load(snapshot.Meta{Slot: 9, Notes: table.notes()})
	check(2)
	loaded.load(snapshot.Meta{Slot: 9})
	check(9)
	for i := range uint32(snapshot.NotesMax) {
		table.add(4, i)
	}
	loaded.load(snapshot.Meta{Slot: 9, Notes: table.notes()})
	check(4)
}
