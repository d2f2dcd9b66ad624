package node

import (
	"runtime"
	"runtime/metrics"

	"github.com/paxbench/paxbench/bench/env"
)

// Counters holds the resources that a process has used since it started.
type Counters struct {
	CPUNanos int64  `json:"cpu_ns"`  // user and system CPU time
	Mallocs  uint64 `json:"mallocs"` // number of heap allocations
	Procs    int    `json:"-"`       // GOMAXPROCS; zero in the results of Plus and Minus
}

// Plus returns the sum of c and d.
func (c Counters) Plus(d Counters) Counters {
	return Counters{CPUNanos: c.CPUNanos + d.CPUNanos, Mallocs: c.Mallocs + d.Mallocs}
}

// Minus returns the difference between c and d.
func (c Counters) Minus(d Counters) Counters {
	return Counters{CPUNanos: c.CPUNanos - d.CPUNanos, Mallocs: c.Mallocs - d.Mallocs}
}

// ReadCounters returns the counters of this process.
func ReadCounters() Counters {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:objects"}, {Name: "/gc/heap/tiny/allocs:objects"}}
	metrics.Read(sample)
	return Counters{CPUNanos: int64(env.ProcessCPU()), Mallocs: sample[0].Value.Uint64() + sample[1].Value.Uint64(),
		Procs: runtime.GOMAXPROCS(0)}
}
