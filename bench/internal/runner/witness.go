package runner

import "time"

// This file measures the pauses of this machine, such as those under the CPU quota of a hypervisor or a container.
//
// A process sleeps for a short time, over and over, and reports when it wakes late. As a process of its own,
// it does not wait for the load generator's Go runtime. It does wait for a core, but the kernel counts that
// time, and the witness leaves it out. So load on the machine never looks like a pause, and no privileges are needed.
//
// The result is a lower bound. It lacks up to one sleep of each pause, and the pauses that begin while the witness
// waits for a core.

// machinePause is a period in which the machine did not run.
type machinePause struct {
	End    time.Time
	Length time.Duration
}

// pausesWithin returns the lengths of the pauses' parts that lie in a window. The result is never nil.
func pausesWithin(pauses []machinePause, start time.Time, window time.Duration) []time.Duration {
	lengths := []time.Duration{}
	for _, p := range pauses {
		end := p.End.Sub(start)
		if length := min(end, window) - max(end-p.Length, 0); length > 0 {
			lengths = append(lengths, length)
		}
	}
	return lengths
}
