package status

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
)

// status must name a throttled node and its interval, and say nothing of a limit that has no effect.
func TestCPULimitNotes(t *testing.T) {
	member := func(throttled float64, interval int64) (m Member) {
		m.Answers = true
		m.Status = &engine.Status{NodeStatus: engine.NodeStatus{CPULimitCores: 0.25, CPUThrottled: throttled,
			BatchIntervalNanos: interval}}
		return m
	}
	s := Status{Members: []Member{{}, member(0, 0), member(0.8, 0), member(0, 3e6)}}
	got := s.cpuLimits()
	if len(got) != 2 || !strings.Contains(got[0], "throttled in 80%") || !strings.Contains(got[1], "interval is 3.00 ms") {
		t.Errorf("notes: %q", got)
	}
}
