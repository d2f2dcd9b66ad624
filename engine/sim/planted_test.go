//go:build planted

package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/plant"
)

// TestPlanted checks that the simulator still detects bugs. It enables each bug of package internal/plant in turn and
// requires some schedule to report a violation. The same schedule must pass without the bug.
func TestPlanted(t *testing.T) {
	const most = 20_000 // Two of the bugs show up only once in several thousand schedules.
	var found []finding
	bugs := plant.All()
	for _, bug := range bugs {
		t.Run(bug.String(), func(t *testing.T) {
			plant.Choose(bug)
			begin := time.Now()
			var o Options
			if bug == plant.RestsBesideDead { // this bug needs idle groups, which are rare by default
				o.Knobs = withIdleGroups(3)
			}
			if bug == plant.SnapshotKeepsUUID { // the default schedules need over a thousand seeds to find this bug
				o.Knobs = withDisaster
			}
			if bug == plant.JobCommandPipelined { // this bug needs two elections in a row, with many open slots
				o.Knobs = func(k *Knobs) {
					if k.Mode == paxos.ModeMulti {
						k.Jobs, k.Window, k.Think = true, 16, k.Tick
					}
				}
			}
			if bug == plant.UninvitedVotes {
				// Force the scenario, because the default schedules need a few hundred seeds to find this bug.
				o.Knobs = withMissedJoin
			}
			s := Batch{knobs: o.Knobs, First: 1, Seeds: most, Again: 1 << 62}.Run()
			plant.Choose(plant.None)
			v := s.Violation
			if v == nil {
				t.Fatalf("not found in %d schedules (%v)", s.Schedules, time.Since(begin).Round(time.Second))
			}
			found = append(found, finding{bug, v, s.Schedules})
			t.Logf("%-4s seed %d, event %d: %s", v.Property, v.Seed, v.Event, v.Detail[:min(len(v.Detail), 120)])
			if again := Run(Options{Seed: v.Seed, Knobs: o.Knobs}); again.Violation != nil {
				t.Errorf("seed %d fails without the bug as well: %v", v.Seed, again.Violation)
			}
		})
	}
	report(t, found, len(bugs))
}

// finding is a planted bug and the violation that exposed it.
type finding struct {
	bug       plant.Bug
	v         *Violation
	schedules uint64
}

// continuous reports whether the bug was caught as soon as it took effect, rather than by a final check or a panic.
func (f *finding) continuous() bool {
	return !slices.Contains([]string{"S11", "L1", "L2", "L4", "L5", "L6", "L7", "BUG"}, f.v.Property)
}

// report prints the findings as a table and checks that most bugs were caught as soon as they took effect.
func report(t *testing.T, found []finding, bugs int) {
	if len(found) == 0 {
		return // -run selected none of this test's bugs
	}
	var b strings.Builder
	var needed []uint64
	early := 0
	fmt.Fprintf(&b, "\n%-42s %-8s %6s %8s %9s  %s\n", "planted bug", "property", "seed", "event", "schedules",
		"continuous")
	for _, f := range found {
		fmt.Fprintf(&b, "%-42s %-8s %6d %8d %9d  %v\n", f.bug, f.v.Property, f.v.Seed, f.v.Event, f.schedules,
			f.continuous())
		needed = append(needed, f.schedules)
		if f.continuous() {
			early++
		}
	}
	slices.Sort(needed)
	fmt.Fprintf(&b, "%d of %d bugs found; median %d schedules; %d by a continuous property", len(found), bugs,
		needed[len(needed)/2], early)
	t.Log(b.String())
	if len(found) >= 20 && early*5 < len(found)*4 {
		t.Errorf("only %d of %d bugs were found by a continuous property", early, len(found))
	}
}
