package sim

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

var (
	seedFlag  = flag.Uint64("sim.seed", 0, "play only this schedule, and print every event")
	firstFlag = flag.Uint64("sim.first", 1, "seed of the first schedule of TestSchedules")
	seedsFlag = flag.Uint64("sim.seeds", 300, "number of schedules")
)

// TestSchedules searches for an interleaving of crashes, losses and delays that violates a property anywhere in the
// stack, from the log's bytes to the clients' replies. Use -sim.seed to rerun a failing schedule.
func TestSchedules(t *testing.T) {
	if *seedFlag != 0 {
		r := Run(Options{Seed: *seedFlag, Trace: func(l string) { t.Log(l) }})
		t.Logf("%+v", r.Knobs)
		if r.Violation != nil {
			t.Fatal(r.Violation)
		}
		return
	}
	b := Batch{First: *firstFlag, Seeds: *seedsFlag}
	switch {
	case raceEnabled, testing.Short():
		b.Seeds = min(b.Seeds, 12)
	case !testutil.LongEnabled():
		b.Seeds = min(b.Seeds, 30)
	}
	s := b.Run()
	t.Logf("%d schedules, %d events, %v simulated, %.0f schedules/s: %v", s.Schedules, s.Events, s.SimTime, s.Rate(),
		s.Counts)
	if v := s.Violation; v != nil {
		for _, line := range v.Trace {
			t.Log(line)
		}
		t.Fatal(v)
	}
	if s.Schedules >= vitalLeast && len(s.Missing) > 0 { // small batches may miss rare events by chance
		t.Errorf("in %d schedules these events never occurred: %q", s.Schedules, s.Missing)
	}
}

// TestBeyond checks that a cluster halts after unsurvivable data loss and reports why. It catches a cluster that
// carries on with lost votes or overwrites chosen values with no-ops. Use -sim.seed to rerun a failing schedule.
func TestBeyond(t *testing.T) {
	testutil.Slow(t)
	if *seedFlag != 0 {
		r := Run(Options{Seed: *seedFlag, Beyond: true, Trace: func(l string) { t.Log(l) }})
		if r.Violation != nil {
			t.Fatal(r.Violation)
		}
		return
	}
	b := Batch{First: 1, Seeds: min(*seedsFlag, 300), Beyond: true}
	switch {
	case raceEnabled:
		b.Seeds = min(b.Seeds, 6)
	case !testutil.LongEnabled():
		b.Seeds = min(b.Seeds, 15)
	}
	s := b.Run()
	t.Logf("%d schedules, %d events, %.0f schedules/s: %v", s.Schedules, s.Events, s.Rate(), s.Counts)
	if v := s.Violation; v != nil {
		for _, line := range v.Trace {
			t.Log(line)
		}
		t.Fatal(v)
	}
	if s.Schedules >= 300 && len(s.Missing) > 0 {
		t.Errorf("in %d schedules these events never occurred: %q", s.Schedules, s.Missing)
	}
}

// TestSameSeedSameTrace checks that schedules are deterministic. Otherwise a failure could not be reproduced, and a fix
// could not be verified.
func TestSameSeedSameTrace(t *testing.T) {
	testutil.Slow(t)
	seeds := uint64(8)
	switch {
	case raceEnabled:
		seeds = 1
	case !testutil.LongEnabled():
		seeds = 3
	}
	for seed := uint64(1); seed <= seeds; seed++ {
		a, b := Run(Options{Seed: seed}), Run(Options{Seed: seed})
		if a.Hash != b.Hash || a.Events != b.Events {
			t.Errorf("seed %d: %d events with hash %x, then %d with %x", seed, a.Events, a.Hash, b.Events, b.Hash)
		}
		if c := Run(Options{Seed: seed + 1000}); c.Hash == a.Hash {
			t.Errorf("seeds %d and %d have the same trace", seed, seed+1000)
		}
	}
}

// TestOptions checks that the caller's options take effect and that Trace is called for every event.
func TestOptions(t *testing.T) {
	lines := 0
	r := Run(Options{Seed: 5, Nodes: 1, Trace: func(string) { lines++ },
		Knobs: func(k *Knobs) { k.Chaos = 200 * time.Millisecond }})
	if r.Violation != nil || lines != r.Events || r.Knobs.Nodes != 1 || r.SimTime > time.Minute {
		t.Errorf("%d lines, %d events, %v simulated, %v: %v", lines, r.Events, r.SimTime, r.Knobs, r.Violation)
	}
}

// TestOtherSizes checks that the simulator reports no false violations for clusters of 2, 4 and 7 nodes. The seeds
// cover two special cases. In one, a node with a damaged log has only one peer to recover from. In the other, seven
// nodes are linked in a chain, so that most cannot reach a majority directly.
func TestOtherSizes(t *testing.T) {
	for _, o := range []Options{{Nodes: 2, Seed: 27}, {Nodes: 4, Seed: 3}, {Nodes: 7, Seed: 156}} {
		if r := Run(o); r.Violation != nil {
			t.Errorf("%d nodes: %v", o.Nodes, r.Violation)
		}
	}
}

// TestBatch checks that progress reports agree with the final summary. It also checks that a batch notices when a
// required event (see Vital) stops occurring, even if it occurred in earlier schedules.
func TestBatch(t *testing.T) {
	var seen uint64
	s := Batch{First: 200, Seeds: 6, Nodes: 3, Workers: 2, Every: time.Millisecond, Progress: func(s *Summary) {
		if s.Schedules < seen || s.Next < 200 || s.Since > 0 && s.Slowest < 200 {
			t.Errorf("inconsistent progress: Schedules %d (previously %d), Next %d, Slowest %d, Since %v", s.Schedules,
				seen, s.Next, s.Slowest, s.Since)
		}
		seen = s.Schedules
	}}.Run()
	if s.Violation != nil || s.Schedules != 6 || s.Next != 206 || s.Counts["schedules played twice"] != 1 ||
		len(s.Missing) == 0 {
		t.Errorf("%+v", s)
	}
	r := &batchRun{b: Batch{First: 1, Seeds: 3 * VitalSpan}, next: 1, span: Counts{}, playing: map[uint64]time.Time{}}
	r.s.Counts = Counts{}
	all := Counts{}
	for _, name := range Vital {
		all[name] = 1
	}
	r.add(&Result{Counts: all})
	for range VitalSpan - 1 {
		r.add(&Result{})
	}
	if _, ok := r.nextSeed(); !ok || len(r.s.Missing) > 0 {
		t.Errorf("counters reported as missing although all were nonzero: %q", r.s.Missing)
	}
	delete(all, "duels")
	r.add(&Result{Counts: all})
	for range VitalSpan - 1 {
		r.add(&Result{})
	}
	if _, ok := r.nextSeed(); ok || !slices.Equal(r.s.Missing, []string{"duels"}) {
		t.Errorf("after %d schedules without a duel: %q", VitalSpan, r.s.Missing)
	}
}

// TestBatchWaitsForRareEvent checks that a batch that has missed an event by chance continues until the event occurs,
// and that it reports the event as missing if it never does.
func TestBatchWaitsForRareEvent(t *testing.T) {
	for occurs, want := range map[uint64]uint64{7: 1000, 1234: 1234, VitalSpan + 1: VitalSpan} {
		r := &batchRun{b: Batch{First: 1, Seeds: 1000}, next: 1, span: Counts{}, playing: map[uint64]time.Time{}}
		r.s.Counts = Counts{}
		for seed, ok := r.nextSeed(); ok; seed, ok = r.nextSeed() {
			counts := Counts{}
			for _, name := range Vital {
				if seed == 1 && name != "clogged links" || seed == occurs {
					counts[name]++
				}
			}
			r.add(&Result{Seed: seed, Counts: counts})
		}
		if r.s.Schedules != want || slices.Contains(r.s.Missing, "clogged links") != (want == VitalSpan) {
			t.Errorf("an event of schedule %d: %d schedules, missing %q", occurs, r.s.Schedules, r.s.Missing)
		}
	}
}

// TestViolationIsReported checks that a violation keeps its property, node and slot, and carries the seed, event number
// and trace.
func TestViolationIsReported(t *testing.T) {
	var w *world
	r := func() (r *Result) {
		w = newWorld(Options{Seed: 3, Nodes: 3})
		defer func() { r = &Result{Violation: w.violation(recover())} }()
		w.start()
		w.after(100*time.Millisecond, func() { w.fail("S1", 2, 7, "made up") })
		w.chaos()
		return nil
	}()
	v := r.Violation
	if v.Property != "S1" || v.Node != 2 || v.Slot != 7 || v.Seed != 3 || v.Event == 0 || len(v.Trace) == 0 {
		t.Errorf("%+v", v)
	}
	w.close()
}

// TestChanges runs schedules that change the membership under faults, which only some default schedules do. It
// checks that only members' votes count, that every node adopts the new configuration, and that every change finishes.
func TestChanges(t *testing.T) {
	testutil.Slow(t)
	seeds := uint64(200)
	switch {
	case raceEnabled:
		seeds = 8
	case !testutil.LongEnabled():
		seeds = 15
	}
	total := Counts{}
	for seed := uint64(1); seed <= seeds; seed++ {
		r := Run(Options{Seed: seed, Knobs: withChanges})
		total.Add(r.Counts)
		if r.Violation != nil {
			t.Fatal(r.Violation)
		}
	}
	t.Log(total)
	for _, name := range []string{"changes of members", "changes refused or given up",
		"leaders that removed themselves", "nodes told that they were removed", "members that moved",
		"read replicas added", "read replicas promoted", "joiners cancelled"} {
		if total[name] == 0 && seeds >= 40 {
			t.Errorf("in %d schedules these events never occurred: %q", seeds, name)
		}
	}
}

func withChanges(k *Knobs) {
	k.Mode, k.Learn, k.Groups, k.Quorums = paxos.ModeMulti, paxos.LearnOne, 1, paxos.Quorums{}
	k.Changes, k.Most = true, k.Nodes+3
}
