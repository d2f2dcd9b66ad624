package headroom

import (
	"runtime/metrics"

	"github.com/paxbench/paxbench/internal/machine"
)

// MemoryReading returns the thresholds for a process that really uses the given bytes. The reserve is for the program's
// code, the kernel's buffers, and the garbage between two collections. It follows the state, so a small store keeps working
// in a large program or on a busy machine. The warning follows the process, because a state may not report its size.
func MemoryReading(size, free, used, state int64, holdsState bool) Reading {
	fixed := min(48<<20, size/4)
	r := Reading{Size: size, Free: free, Reserve: fixed + min(used, growthCost*state)/8}
	r.Slack = r.Reserve / 8
	r.Warning = fixed + used*3/16
	if holdsState { // otherwise most of what is used is bounded
		r.Warning = fixed + used*3/8
	}
	return r
}

// A MemoryMeter measures the process's memory without Go's garbage.
type MemoryMeter struct {
	Used    int64 // what the process really used at the last Read
	Garbage int64 // what it held beyond that

	system  machine.MemoryReader
	samples [4]metrics.Sample
	cycles  int64 // the number of garbage collections at the last Read
	counted int64 // the size of the state when the last of them ended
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
	m.Garbage = min(max(value(2)-live, 0)+value(3), now.Resident)
	m.Used = now.Resident - m.Garbage
	return MemoryReading(now.Size, now.Free+m.Garbage, m.Used, state, holdsState), true
}
