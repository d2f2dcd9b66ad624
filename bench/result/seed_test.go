package result

import (
	"encoding/json"
	"math"
	"testing"

	"github.com/paxbench/paxbench/bench/load"
)

// throughFloats passes a record through a program that holds numbers as float64, and lets edit change it.
func throughFloats(t *testing.T, r *Result, edit func(map[string]any)) *Result {
	t.Helper()
	var fields map[string]any
	text, _ := json.Marshal(r)
	if err := json.Unmarshal(text, &fields); err != nil {
		t.Fatal(err)
	}
	edit(fields)
	text, _ = json.Marshal(fields)
	back := &Result{}
	if err := json.Unmarshal(text, back); err != nil {
		t.Fatalf("seed %d: %v", r.Seed, err)
	}
	return back
}

// TestSeedSurvivesFloats checks that a replay gets the recorded seed after a tool such as jq has rewritten the record.
// A rounded seed would silently make another load.
func TestSeedSurvivesFloats(t *testing.T) {
	keep := func(map[string]any) {}
	for range 100 {
		if seed := RandomSeed() + 10_000; throughFloats(t, &Result{Seed: seed}, keep).Seed != seed {
			t.Fatalf("the random seed %d is rounded", seed)
		}
	}
	for _, seed := range []uint64{1<<53 + 1, 12345678901234567891, math.MaxUint64} {
		h := load.NewHistogram
		r := New(&load.Result{Config: load.Config{Seed: seed}, Response: h(), Service: h(), Lag: h(), Reads: h(),
			Writes: h(), OwnLag: h(), Ledger: load.NewLedger(load.Null, load.Values{}, 0)}, load.Limits{})
		if back := throughFloats(t, r, keep); back.Seed != seed || back.SeedRounded() {
			t.Errorf("the seed %d became %d", seed, back.Seed)
		}
		if back := throughFloats(t, r, func(f map[string]any) { f["seed"] = 7 }); back.Seed != 7 {
			t.Errorf("a seed that was edited to 7 became %d", back.Seed)
		}
	}
	if old := (&Result{Seed: 12345678901234567891}); old.SeedRounded() || !throughFloats(t, old, keep).SeedRounded() {
		t.Error("the rounding of an old record's seed is not recognized")
	}
}
