//go:build planted

package backup

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// TestPlantedBackup turns on a deliberate bug that makes backup skip the quorum check. A backup of two fake followers
// without a leader must then no longer fail with errNoQuorum. This shows that TestBackupSources, which expects that
// error, would catch the bug.
func TestPlantedBackup(t *testing.T) {
	plant.Choose(plant.BackupUnconfirmed)
	defer plant.Choose(plant.None)
	follower := fakeNode{uuid: "a", slots: [2]wire.Slot{9, 5}}
	if got := copyFakes(t, "multi", []fakeNode{follower, follower}); strings.Contains(got, errNoQuorum.Error()) {
		t.Errorf("the planted bug had no effect: %s", got)
	}
}
