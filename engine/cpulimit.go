package engine

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/cpulimit"
)

// CPULimit describes the tightest CPU limit of the process's cgroups. It is zero if there is none. The counters are the
// kernel's: they start with the cgroup, and cover all its processes.
type CPULimit struct {
	Cores            float64 `json:"cores"`
	Periods          int64   `json:"periods"`           // in which the cgroup has run; one usually lasts 100 ms
	ThrottledPeriods int64   `json:"throttled_periods"` // in which it has used up its quota
	ThrottledNanos   int64   `json:"throttled_ns"`      // how long it was stopped, summed over all cores
}

func readCPULimit(w *cpulimit.Watch) CPULimit {
	l := w.Limit()
	return CPULimit{l.Cores, l.Periods, l.ThrottledPeriods, int64(l.Throttled)}
}

// watchCPULimit adapts the batch interval until the node stops.
func (n *Node) watchCPULimit() {
	n.cpu.Run(&n.gate, func() cpulimit.Work {
		w := cpulimit.Work{LogWrites: n.logTimes.writes.Load(), CPU: time.Duration(cpuNanos())}
		for _, g := range n.groups {
			w.Commands += g.loop.Count.Commands.Load()
		}
		return w
	}, n.stopping)
}
