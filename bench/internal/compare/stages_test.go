package compare

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
)

// TestChangedStage checks that a comparison names the stages that changed, the largest change first. It must not name a
// stage whose change is noise, or too small to matter to a write.
func TestChangedStage(t *testing.T) {
	for want, change := range map[string]func(*result.Breakdown){
		"STAGES    disk went from 4": func(b *result.Breakdown) { b.Disk *= 10; b.Batch *= 2 },
		"; batch went from ":         func(b *result.Breakdown) { b.Disk *= 10; b.Batch *= 2 },
		"STAGES    batch went from ": func(b *result.Breakdown) { b.Batch /= 2 },
		"STAGES    no stage":         func(b *result.Breakdown) { b.Apply *= 3 },
	} {
		s, rng := drifting(1, 10, 0), rand.New(rand.NewPCG(1, 2))
		for i := range s.A {
			for _, r := range []*result.Result{s.A[i], s.B[i]} {
				r.Breakdown = result.Breakdown{Mean: 1e6, Batch: 3e5 + rng.Int64N(5e4), Disk: 4e5 + rng.Int64N(5e4), Apply: 1e3}
			}
			change(&s.B[i].Breakdown)
		}
		var text strings.Builder
		if err := Evaluate(s, DefaultOptions()).Page().Text(&text, false); err != nil || !strings.Contains(text.String(), want) {
			t.Errorf("want %q: %v\n%s", want, err, &text)
		}
		for name, unlike := range map[string]func(*result.Result){
			"method":    func(r *result.Result) { r.Breakdown.Method = "old_record" },
			"baselines": func(r *result.Result) { r.Limits.LoopbackRTTP50 = 20_000 },
		} {
			before := *s.B[3]
			if unlike(s.B[3]); Evaluate(s, DefaultOptions()).Stages != nil {
				t.Errorf("stages are compared although the runs differ in their %s", name)
			}
			*s.B[3] = before
		}
		if s.A[3].Breakdown = (result.Breakdown{}); Evaluate(s, DefaultOptions()).Stages != nil {
			t.Error("stages are compared although a run has none")
		}
	}
}

// TestStageWithoutTime checks that a stage without time stays 0, and is shown only if the other side has some.
func TestStageWithoutTime(t *testing.T) {
	s := drifting(1, 10, 0)
	for i := range s.A {
		s.A[i].Breakdown = result.Breakdown{Mean: 1e6, Disk: 1e6}
		s.B[i].Breakdown = result.Breakdown{Mean: 2e6, Disk: 1e6, Quorum: 1e6}
	}
	r := Evaluate(s, DefaultOptions())
	for i, stage := range s.A[0].Breakdown.Each() {
		if got := r.Stages[i].A.Center; got != float64(*stage.Nanos) {
			t.Errorf("%s takes %v ns, want %d", stage.Name, got, *stage.Nanos)
		}
	}
	var text strings.Builder
	if err := r.Details().Text(&text, false); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(text.String(), "quorum went from 0") || strings.Contains(text.String(), "reply") {
		t.Errorf("want a quorum stage that starts at 0, and no reply stage:\n%s", &text)
	}
}
