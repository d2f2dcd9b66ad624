package bench

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// This file has the steps for testbeds with large stores, which are filled once and then take turns. Their nodes must
// be processes on this machine.

// Fill fills the store as Config.Fill says, and opens the sessions. Otherwise the first slice does that.
func (b *Testbed) Fill(ctx context.Context) error { return b.session.Connect(ctx) }

// Pause suspends all nodes, so that their background work waits for Resume.
func (b *Testbed) Pause() error { return b.session.Pause() }

// Resume continues the nodes, and waits until they have a leader.
func (b *Testbed) Resume(ctx context.Context) error { return b.session.Resume(ctx) }

// stalledLimit is how long MeasureWrites goes on without an acknowledgement.
const stalledLimit = time.Minute

// MeasureWrites is like Measure for a number of writes by all clients, which follow a warm-up without a break.
func (b *Testbed) MeasureWrites(ctx context.Context, warmup time.Duration, writes uint64) (*result.Result, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	l := b.config.Load
	l.Reads = 0
	l.Values.Sizes = *b.sizes
	l.Warmup = warmup
	l.Duration = 0
	l.Ops = writes
	var stalled time.Duration
	l.Progress = func(i load.Interval) {
		stalled += time.Duration(i.Length)
		if i.Ops > 0 {
			stalled = 0
		} else if stalled > stalledLimit {
			cancel(fmt.Errorf("bench: no write was acknowledged for %s", stalledLimit))
		}
	}
	run, err := b.session.AssessedSlice(ctx, l, load.Limits{Samples: SliceSamplesMin})
	return run, cmp.Or(context.Cause(ctx), err)
}

// CacheLeader reads the leader's files into the page cache, from which other testbeds may have pushed them.
func (b *Testbed) CacheLeader(ctx context.Context) error { return b.session.CacheLeader(ctx) }

// RestartFollower kills a follower, and reads its files into the page cache. It returns the time from the node's new
// start until it has applied every write. The cluster needs at least three nodes.
func (b *Testbed) RestartFollower(ctx context.Context) (time.Duration, error) {
	return b.session.RestartFollower(ctx)
}

// Footprint holds the most bytes that any one node has used.
type Footprint struct {
	// Memory is the anonymous memory, sampled ten times a second. It leaves out the page cache, whether a system maps its
	// files or reads them.
	Memory uint64 `json:"memory_bytes"`
	// Resident is the peak resident set size, which includes the cached pages of mapped files.
	Resident uint64 `json:"resident_bytes"`
	// Disk is the space allocated to the data directory, sampled once a second.
	Disk uint64 `json:"disk_bytes"`
}

// WatchFootprint samples the nodes until the caller calls end.
func (b *Testbed) WatchFootprint() (end func() Footprint) {
	peak := b.session.WatchFootprint()
	return func() Footprint { return Footprint(peak()) }
}

// PinMapped keeps the data files that the nodes map in memory, until the caller calls end. That returns an error if a file
// could not be locked.
func (b *Testbed) PinMapped() (end func() error) { return b.session.PinMapped() }
