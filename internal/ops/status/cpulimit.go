package status

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/units"
)

// cpuLimits names the nodes that are throttled, or that have a batch interval under a CPU limit. These are not findings,
// because such a node is only slower.
func (s *Status) cpuLimits() (notes []string) {
	for _, m := range s.all() {
		if !m.Answers || m.Status.CPULimitCores == 0 {
			continue
		}
		st := m.Status
		if st.CPUThrottled == 0 && st.BatchIntervalNanos == 0 {
			continue
		}
		note := fmt.Sprintf("node %d has a CPU limit of %.3g cores, and was throttled in %.0f%% of the recent periods",
			m.Node, st.CPULimitCores, 100*st.CPUThrottled)
		if st.BatchIntervalNanos > 0 {
			note += "; its batch interval is " + units.Duration(st.BatchIntervalNanos)
		}
		if st.CPUThrottled > 0 {
			note += "; a higher limit would shorten its pauses"
		}
		notes = append(notes, note)
	}
	return notes
}
