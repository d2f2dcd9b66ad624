package handover

import (
	"cmp"
	"time"
)

// machine tracks a node's own disk and CPU.
type machine struct {
	disk     time.Duration // the current time of a write
	writes   series        // from the steps that had writes
	late     series        // Sample.Late
	cpu      series        // Sample.CPU
	usualCPU time.Duration // the median of cpu when the node was last fast
	busyCPU  time.Duration // half of a core, or of a lower CPU limit
}

func (m *machine) add(s *Sample) {
	m.late.add(s.Late)
	m.cpu.add(s.CPU)
	m.busyCPU = min(cmp.Or(s.Limit, time.Second), time.Second) / 2
	if s.Wrote {
		m.writes.add(s.Write)
		m.disk = s.Write
	} else { // one slow write before an idle period must not count again in every step
		m.disk = m.writes.rank(0)
	}
}

// timeSlices is how long the Go runtime may leave a frame unread while all CPUs run goroutines.
const timeSlices = 20 * time.Millisecond

// loadDelay returns the delay that the node's own load may explain, which would follow it to the next leader. An
// overloaded process and a starved one both wait for the CPU, but the starved one gets no more CPU time than before.
func (m *machine) loadDelay() time.Duration {
	used := m.cpu.median()
	switch {
	case used > m.busyCPU && used > m.usualCPU*9/10:
		return 4*m.late.high() + timeSlices
	case used > m.usualCPU*5/4: // the process may have a CPU limit that it cannot see
		return 4 * m.late.high()
	}
	return 0
}
