//go:build planted

package wal

import (
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/internal/plant"
)

// TestPlanted checks that the fault injection tests can detect bugs. It enables each deliberate bug in the log in turn,
// and expects at least one of those tests to fail. With no bug enabled they must all pass.
func TestPlanted(t *testing.T) {
	for _, bug := range []plant.Bug{
		plant.SyncRetried, plant.TornTailAlways, plant.EmptyDirectoryVotes, plant.ZeroIsEnd, plant.SegmentNameNotSynced,
		plant.SegmentReusedEarly, plant.RecoveredNotSynced, plant.TailNotWiped, plant.TrimMarkForgotten,
		plant.RejoinVotes, plant.RepairUnproven, plant.DescriptorsEndLog, plant.HeaderWrittenFirst,
	} {
		t.Run(bug.String(), func(t *testing.T) {
			plant.Choose(bug)
			found := runEnumerations(t)
			plant.Choose(plant.None)
			if len(found) == 0 {
				t.Fatal("not found")
			}
			t.Logf("%.300s", found[0])
		})
	}
	if found := runEnumerations(t); len(found) > 0 {
		t.Errorf("found without a bug: %v", found)
	}
}

// runEnumerations runs the fault injection tests until one fails, and returns that test's failure messages.
func runEnumerations(t *testing.T) []string {
	for _, enumerate := range []func(all *tally){
		func(all *tally) { enumerateRejoin(t, all) },
		func(all *tally) {
			var n repairTally
			enumerateRepairOthers(t, &n)
			all.first = append(all.first, n.faults...)
		},
		func(all *tally) {
			enumerateFiles(t, all, closedRun(t, smallScript, false), closedRun(t, smallScript, true))
		},
		func(all *tally) {
			for _, script := range sectorScripts {
				enumerateSectors(t, all, closedRun(t, script, false), closedRun(t, script, true))
			}
		},
		func(all *tally) { enumerateKills(t, all) },
		func(all *tally) { enumerateFailures(t, all, fixedScript, 0) },
		func(all *tally) { enumerateCrashes(t, all, fixedScript, Policy{}, 0) },
		func(all *tally) { enumerateCrashes(t, all, fixedScript, Policy{Mode: Never}, 0) },
	} {
		all := newTally()
		func() {
			defer func() { // A planted bug may trigger a panic, which also counts as detecting it.
				if p := recover(); p != nil {
					all.first = append(all.first, fmt.Sprint(p))
				}
			}()
			enumerate(all)
		}()
		if len(all.first) > 0 {
			return all.first
		}
	}
	return nil
}
