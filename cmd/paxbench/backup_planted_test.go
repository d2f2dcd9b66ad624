//go:build planted

package main

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// TestPlantedBackup checks that the nodes of TestBackupSources reveal a read point that no quorum has confirmed.
func TestPlantedBackup(t *testing.T) {
	plant.Choose(plant.BackupUnconfirmed)
	defer plant.Choose(plant.None)
	follower := fakeNode{uuid: "a", slots: [2]wire.Slot{9, 5}}
	if got := copyFakes(t, "multi", []fakeNode{follower, follower}); strings.Contains(got, errNoQuorum.Error()) {
		t.Errorf("the planted bug had no effect: %s", got)
	}
}
