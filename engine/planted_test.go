//go:build planted

package engine

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire/plant"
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
				eventually(t, "a snapshot is installed", installed)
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

// The -plant flag lets a subprocess run a test with a bug enabled.
func init() {
	flag.Func("plant", "run the tests with the bug of that number", func(number string) error {
		b, err := strconv.Atoi(number)
		plant.Choose(plant.Bug(b))
		return err
	})
}

// TestPlantedMistakes checks that certain tests can detect bugs. It runs each test in a subprocess, and expects it to
// fail with a deliberate bug enabled and to pass without the bug.
func TestPlantedMistakes(t *testing.T) {
	t.Setenv("TEST_LONG", "1") // some of these tests are long
	for bug, test := range map[plant.Bug]string{
		plant.BackupBehind:         "TestBackupWaitsForSlot",
		plant.FoundersAdvised:      "TestSituation",
		plant.RecordsOfWireVersion: "TestReleasedNextWireVersion",
		plant.LeasePublishedLate:   "TestLeaseIsPublishedBeforeMessages",
		plant.LeaseNotRechecked:    "TestLeaseIsCheckedAfterTheRead",
		plant.SessionsAlike:        "TestSessionsOfTwoClusters",
	} {
		for _, planted := range []plant.Bug{bug, plant.None} {
			t.Run(test+"/"+planted.String(), func(t *testing.T) {
				out, err := exec.Command(os.Args[0], "-test.run=^"+test+"$",
					"-plant="+strconv.Itoa(int(planted))).CombinedOutput()
				var failed *exec.ExitError
				if found := errors.As(err, &failed); found != (planted != plant.None) || err != nil && !found {
					t.Errorf("%v\n%s", err, out)
				}
			})
		}
	}
}
