package engine

import (
	"time"

	"github.com/paxbench/paxbench/internal/clock"
)

// nanotime returns the monotonic time in nanoseconds. It is used for metrics, deadlines, batch delays and snapshot
// transfers. The Paxos core counts ticks instead.
func nanotime() int64 { return clock.Now() }

// nanotime returns the monotonic time, or the simulated time if the node has a driver.
func (n *Node) nanotime() int64 {
	if n.driver != nil {
		return n.driver.c.Now()
	}
	return nanotime()
}

// leaseTime returns the time on the lease clock, or on the simulated lease clock if the node has a driver.
func (n *Node) leaseTime() int64 {
	if n.driver != nil {
		return n.driver.c.Clock()
	}
	return clock.Lease()
}

// wallTime returns the nanoseconds since the Unix epoch, or the simulated time if the node has a driver.
func (n *Node) wallTime() int64 {
	if n.driver != nil {
		return n.driver.c.Now()
	}
	return time.Now().UnixNano()
}
