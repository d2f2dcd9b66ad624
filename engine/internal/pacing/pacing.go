// Package pacing decides when a batch leaves while earlier batches are in flight.
//
// A batch that leaves at once is chosen soonest, but each batch costs every node wakeups and system calls. Batches are
// therefore an interval apart, which is the longer of two measured times:
//
//   - The time that one batch spends waiting for CPUs. It is short while cores are free. It grows when the batches of
//     this group, other groups or other programs compete for them, and fewer batches then get more done.
//   - A small part of a sync. A disk does one sync at a time, so batches that are closer would mostly share one anyway.
//
// By Little's law, up to latency/interval batches are then in flight. That is one on a busy machine with a fast network,
// and many between zones or regions. A large batch needs no interval, because its bytes cost more than its slot.
//
// Linger adds the one case in which a wait gets commands chosen sooner: clients that are about to return.
//
// All times are in nanoseconds.
package pacing

const (
	// wakeups is about how often a goroutine is woken for one batch, on all nodes and clients together.
	wakeups = 32
	// batchesPerSync keeps the wait for the interval far below the wait for the disk.
	batchesPerSync = 12
	// LargeBytes is the size from which a batch does not wait.
	LargeBytes = 256 << 10
	// SafeInterval is an interval that even a busy node can afford. It stands in where the cost cannot be measured.
	SafeInterval = 1e6
	// BlocksMax is the limit of a client's Pace.
	BlocksMax = 32
)

// Pace is a number of batches in flight, and the time between them.
type Pace struct {
	Slots   int
	latency int64
}

// For returns the pace of batches that take latency each and are at least interval apart, with at most limit in flight.
func For(latency, interval int64, limit int) Pace {
	slots := int64(limit)
	if latency > 0 && interval > 0 {
		slots = min(max(latency/interval, 1), slots)
	}
	return Pace{Slots: int(slots), latency: latency}
}

// Gap returns how long after the last batch the next one may leave. Without a gap, the slots would leave in a bunch and
// come back in a bunch, and commands would wait in between. Half of the slots need none, so a light load never waits.
// The others are spread the wider the fewer are left, so that some remain if the latency rises.
func (p Pace) Gap(inFlight int) int64 {
	if 2*inFlight < p.Slots {
		return 0
	}
	return p.latency / int64(max(2*(p.Slots-inFlight), 1))
}

// Meter measures the times from which a group's pace follows. The zero value is ready to use, and limits nothing. It is
// not safe for concurrent use.
type Meter struct {
	wakeup, sync, latency average
}

// Woken records how long the group's loop has waited for a CPU.
func (m *Meter) Woken(delay int64) { m.wakeup.add(delay) }

// Chosen records how long a batch took from its proposal until it was chosen, and how long this node's last sync took.
func (m *Meter) Chosen(latency, sync int64) {
	sync = min(sync, latency) // the quorum may have faster disks than this node
	if m.latency == 0 {
		m.latency = average(max(latency, 0))
		m.sync = average(max(sync, 0))
	}
	m.latency.add(latency)
	m.sync.add(sync)
}

// Spacing returns the shortest time between two batches that is worth its cost.
func (m *Meter) Spacing() int64 { return max(wakeups*int64(m.wakeup), int64(m.sync)/batchesPerSync) }

// Pace returns the group's pace with at most limit slots. On a node with several groups, roundTrip is the network's
// round-trip time, and otherwise 0. The batches of those groups share their wakeups, so the wait for a CPU overstates
// what one more batch costs, and must not take away the slots that the network needs.
func (m *Meter) Pace(limit int, roundTrip int64) Pace {
	p := For(int64(m.latency), m.Spacing(), limit)
	p.Slots = max(p.Slots, int(min(1+roundTrip/SafeInterval, int64(limit))))
	return p
}

// Times returns the usual latency of a batch, and the usual time of a sync.
func (m *Meter) Times() (latency, sync int64) { return int64(m.latency), int64(m.sync) }

// average is a moving average of about the last 16 samples. A sample counts as at most four times the average, so that
// one late wakeup does not slow down the batches after it.
type average int64

func (a *average) add(sample int64) {
	const microsecond = 1000     // lets the average rise from 0
	v := average(max(sample, 0)) // a simulated clock may jump back
	*a += (min(v, 4*max(*a, microsecond)) - *a) / 16
}
