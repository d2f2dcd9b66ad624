//go:build planted

package storage

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// TestPlanted checks that the scenario of TestDamagedSnapshotsAreReplaced can detect a bug. It enables a deliberate bug
// that keeps damaged snapshots, and expects that no snapshot is installed.
func TestPlanted(t *testing.T) {
	for _, bug := range []plant.Bug{plant.RottenSnapshotKept, plant.None} {
		t.Run(bug.String(), func(t *testing.T) {
			plant.Choose(bug)
			defer plant.Choose(plant.None)
			_, installed := idleWithDamage(t)
			if bug == plant.None {
				testcluster.Eventually(t, "a snapshot is installed", installed)
				return
			}
			for end := time.Now().Add(2 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
				if installed() {
					t.Fatal("the planted bug had no effect: the damaged snapshot was replaced")
				}
			}
		})
	}
}

// TestPlantedMistakes checks that these tests fail if their bug is planted.
func TestPlantedMistakes(t *testing.T) {
	fake.CheckPlanted(t, map[plant.Bug]string{
		plant.BackupBehind:    "TestBackupWaitsForSlot",
		plant.FoundersAdvised: "TestSituation",
		plant.SessionsAlike:   "TestSessionsOfTwoClusters",
	})
}
