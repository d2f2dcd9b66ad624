package status

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
)

// TestHandoverNotes checks that status explains a recent handover, and not an old one.
func TestHandoverNotes(t *testing.T) {
	member := func(reason string, age time.Duration) (m Member) {
		m.Node = 2
		m.Answers = true
		m.Status = &engine.Status{NodeStatus: engine.NodeStatus{HandoverReason: reason, HandoverAgeNanos: int64(age)}}
		return m
	}
	s := Status{Members: []Member{{}, member("", 0), member("its disk stalls", 12*time.Second), member("old", 25*time.Hour)}}
	want := []string{"node 2 handed over its leadership 12s ago, because its disk stalls"}
	if got := s.handovers(); !slices.Equal(got, want) {
		t.Errorf("notes: %q", got)
	}
}
