package duty

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// This file gives a node the time on which a majority of the voters' clocks agree, so that one wrong clock cannot
// move the replicated time or age an idempotency key.
//
// A node that needs the time asks the voters for their clocks every few seconds. It does so for all of its groups together,
// and whether it leads or not, so a new leader or a quiescent group has the time at once.

const (
	askInterval   = 2 * time.Second
	retryInterval = 20 * time.Millisecond // while a caller of Now waits for a majority

	// aheadMin is how far the replicated time may be ahead of a node's clock before the node reports it.
	aheadMin = time.Minute
)

// ClockCluster says which builds the members run.
type ClockCluster interface {
	// SharesClocks reports whether the cluster's level has feature.QuorumTime, and no member is known to lack it.
	SharesClocks() bool
	// ReadsClock reports whether a peer can now be sent a Clock frame.
	ReadsClock(peer wire.NodeID) bool
}

// QuorumClock is a node's view of the voters' clocks. Its methods are safe for concurrent use, except Step and Run.
type QuorumClock struct {
	n        *Node
	cluster  ClockCluster
	readings readings
	needed   atomic.Bool

	missed atomic.Bool // Now has failed since the last question
	wake   chan struct{}

	asked   bool
	askedAt int64 // by duty.Host.Now
}

// NewQuorumClock returns the QuorumClock of a node.
func NewQuorumClock(n *Node, c ClockCluster) *QuorumClock {
	return &QuorumClock{n: n, cluster: c, wake: make(chan struct{}, 1)}
}

// Need makes the node ask for the voters' clocks. Call it before Run.
func (c *QuorumClock) Need() { c.needed.Store(true) }

// Of returns a function that calls Now for a group.
func (c *QuorumClock) Of(g wire.GroupID) func() (unixNano int64, ok bool) {
	return func() (int64, bool) { return c.Now(g) }
}

// Now returns a group's time in nanoseconds since the Unix epoch. ok is false until a majority of its voters have answered.
// While a member runs a build that cannot answer, the time is this node's own.
func (c *QuorumClock) Now(g wire.GroupID) (unixNano int64, ok bool) {
	unixNano, ok = c.agreed(g, anyAge)
	if !ok && !c.missed.Swap(true) {
		await.Offer(c.wake, struct{}{})
	}
	return unixNano, ok
}

// Fresh is like Now, but asks the voters and uses only the answers that arrive after the call. It gives up after askInterval,
// or when ctx ends.
func (c *QuorumClock) Fresh(ctx context.Context, g wire.GroupID) (unixNano int64, ok bool) {
	since := c.n.Now()
	for range askInterval / retryInterval {
		if unixNano, ok = c.agreed(g, since); ok {
			return unixNano, true
		}
		c.askPeers()
		select {
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return 0, false
		}
	}
	return 0, false
}

// agreed returns the time by the readings that arrived after since.
func (c *QuorumClock) agreed(g wire.GroupID, since int64) (unixNano int64, ok bool) {
	if !c.cluster.SharesClocks() {
		return c.n.WallTime(), true
	}
	return c.readings.agreed(c.n.Groups[g-1].Loop.Members().Newest().Members, c.n.ID, c.n.WallTime(), c.n.Now(), since)
}

// Run calls Step until the node stops. It returns at once if no state machine needs the time.
func (c *QuorumClock) Run() {
	for c.needed.Load() {
		select {
		case <-time.After(c.Step()):
		case <-c.wake:
		case <-c.n.Stopping:
			return
		}
	}
}

// Step asks the voters for their clocks if that is due, and returns the time until the next call.
func (c *QuorumClock) Step() time.Duration {
	if !c.needed.Load() {
		return askInterval
	}
	now := c.n.Now()
	interval := askInterval
	if c.missed.Load() {
		interval = retryInterval
	}
	if wait := interval - time.Duration(now-c.askedAt); c.asked && wait > 0 {
		return wait
	}
	c.asked = true
	c.askedAt = now
	c.missed.Store(false)
	c.askPeers()
	return askInterval
}

// askPeers asks the peers of all groups, because the groups may have different voters.
func (c *QuorumClock) askPeers() {
	for _, id := range c.n.Peers() {
		c.send(id, true)
	}
}

// The Data of a Clock frame has this layout. A later build may append fields.
//
//	wall clock i64 | asks for an answer u8
const reportSize = 9

func (c *QuorumClock) send(to wire.NodeID, asks bool) {
	if to == c.n.ID || !c.cluster.ReadsClock(to) {
		return
	}
	report := make([]byte, reportSize)
	binary.LittleEndian.PutUint64(report, uint64(c.n.WallTime()))
	if asks {
		report[8] = 1
	}
	c.n.Send(to, wire.KindClock, report)
}

// Receive handles a peer's Clock frame.
func (c *QuorumClock) Receive(from wire.NodeID, report []byte) error {
	if len(report) < reportSize {
		return fmt.Errorf("%w: clock report of %d bytes", wire.ErrFormat, len(report))
	}
	if c.readings.record(from, int64(binary.LittleEndian.Uint64(report)), c.n.Now()) {
		for _, g := range c.n.Groups {
			if g.Applier.Clocked() {
				g.Loop.Nudge() // a batch may be waiting for its time
			}
		}
	}
	if report[8] != 0 {
		c.send(from, false)
	}
	return nil
}

// Ahead returns how far the latest replicated time of any group is ahead of this node's own clock, or 0 if that is less
// than aheadMin.
func (c *QuorumClock) Ahead() time.Duration {
	var latest int64
	for _, g := range c.n.Groups {
		latest = max(latest, g.Applier.Time())
	}
	if ahead := time.Duration(latest - c.n.WallTime()); ahead >= aheadMin {
		return ahead
	}
	return 0
}
