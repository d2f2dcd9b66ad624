package headroom

import (
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/internal/base/machine"
)

// MemoryReading returns the thresholds for a process that really uses the given bytes. The reserve is for the program's
// code, the kernel's buffers, and the garbage between two collections. It follows the process and not the machine, so a
// small node on a large, busy machine keeps working.
func MemoryReading(size, free, used int64, holdsState bool) Reading {
	r := Reading{Size: size, Free: free, Reserve: min(48<<20, size/4) + used/8}
	r.Slack = r.Reserve / 8
	r.Warning = r.Reserve + used/16
	if holdsState { // otherwise most of what is used is bounded
		r.Warning = r.Reserve + used/4
	}
	return r
}

// A MemoryMeter measures the process's memory without Go's garbage.
type MemoryMeter struct {
	Used int64 // what the process really used at the last Read

	system  machine.MemoryReader
	samples [4]metrics.Sample
	garbage int64
	cycles  int64 // the number of garbage collections at the last Read
	counted int64 // the size of the state when the last of them ended
	peak    int64 // the largest size of the state since the last collection that it forced
	due     atomic.Bool
}

// Read measures the memory. state is the size of the states that are in memory, as far as it is known.
func (m *MemoryMeter) Read(state int64, holdsState bool) (r Reading, ok bool) {
	now, ok := m.system.Read()
	if !ok {
		return r, false
	}
	m.samples = [...]metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(m.samples[:])
	value := func(i int) int64 { return int64(m.samples[i].Value.Uint64()) }
	if cycles := value(0); cycles != m.cycles {
		m.cycles = cycles
		m.counted = state
	}
	live := value(1) + max(state-m.counted, 0)
	m.garbage = min(max(value(2)-live, 0)+value(3), now.Resident)
	m.Used = now.Resident - m.garbage
	m.peak = max(m.peak, state)
	if m.peak-state > now.Size/32 {
		m.Freed()
		m.peak = state
	}
	return MemoryReading(now.Size, now.Free+m.garbage, m.Used, holdsState), true
}

// Freed notes that much memory has become garbage. It is safe for concurrent use.
func (m *MemoryMeter) Freed() { m.due.Store(true) }

// collector spaces the forced collections of all nodes in the process.
var collector struct {
	running atomic.Bool // guards the other fields
	ended   time.Time
	took    time.Duration
}

// Collect starts a garbage collection if one is due, and returns the free pages to the system. An idle process would
// take minutes to notice that data was deleted, and one without GOMEMLIMIT would let garbage exceed its limit.
func (m *MemoryMeter) Collect(g *Gauge) {
	urgent := m.garbage > g.Reserve/2 && g.Free-m.garbage < g.Reserve/4
	if collector.running.Swap(true) {
		return
	}
	start := false
	switch idle := time.Since(collector.ended); {
	case urgent, m.due.Load():
		start = idle > 2*collector.took
	case m.Used < g.Size/8: // other processes have taken the memory
	case g.Full:
		start = idle > max(time.Second, 20*collector.took)
	case g.Scarce:
		start = idle > max(10*time.Second, 50*collector.took)
	}
	if !start {
		collector.running.Store(false)
		return
	}
	m.due.Store(false)
	go func() {
		began := time.Now()
		debug.FreeOSMemory()
		collector.ended = time.Now()
		collector.took = collector.ended.Sub(began)
		collector.running.Store(false)
	}()
}
