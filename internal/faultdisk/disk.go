// Package faultdisk simulates a disk that is slow, hung, failing or full. It wraps the
// file systems that a node uses for its log and snapshots, and the node's parent process controls the faults.
//
// The wrapper sits between the node and the kernel, so it shows how the node reacts to a bad disk, not how the kernel
// does. A failed sync does not drop dirty pages, and a full disk is full for this node only. Reads are never affected.
package faultdisk

import (
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
	"go.uber.org/atomic"
	"golang.org/x/sys/unix"
)

// Full selects which writes a full disk rejects.
type Full string

// The ways in which a disk can be full.
const (
	// FullWrite rejects all writes, like a full copy-on-write file system or an overcommitted thin volume.
	FullWrite Full = "write"
	// FullGrow rejects writes that need new blocks but allows overwriting preallocated ones, like a full ext4 or XFS.
	FullGrow Full = "grow"
)

// Conditions are the faults that a disk currently has. The zero value is a healthy disk.
type Conditions struct {
	SyncLatency time.Duration `json:"sync_latency_ns,omitempty"` // delay added to each sync
	Stall       bool          `json:"stall,omitempty"`           // syncs block until the conditions change
	FailSync    bool          `json:"fail_sync,omitempty"`       // syncs fail with EIO
	Full        Full          `json:"full,omitempty"`            // writes fail with ENOSPC
	// SyncTime is the least time that a sync takes, before SyncLatency is added. It stands for a slower disk.
	SyncTime time.Duration `json:"sync_time_ns,omitempty"`
	// Tear makes the next large write to the log skip a page. Every later sync blocks for good, as if the power had failed.
	Tear bool `json:"tear,omitempty"`
}

// Counts holds the number of operations that the conditions have affected since the process started.
type Counts struct {
	Slowed  uint64 `json:"slowed,omitempty"`  // syncs
	Stalled uint64 `json:"stalled,omitempty"` // syncs
	Failed  uint64 `json:"failed,omitempty"`  // syncs
	Refused uint64 `json:"refused,omitempty"` // writes rejected with ENOSPC
}

// Minus returns the increase in each counter since the earlier reading o. If a counter has decreased, the process was
// restarted, and Minus counts from zero.
func (c Counts) Minus(o Counts) Counts {
	since := func(now, then uint64) uint64 {
		if now < then {
			return now
		}
		return now - then
	}
	return Counts{since(c.Slowed, o.Slowed), since(c.Stalled, o.Stalled), since(c.Failed, o.Failed),
		since(c.Refused, o.Refused)}
}

// Disk holds the current conditions of a node's file systems. It is safe for concurrent use.
type Disk struct {
	slowed, stalled, failed, refused aligned.Uint64
	torn                             atomic.Bool

	mu      sync.Mutex
	now     Conditions
	changed chan struct{} // closed and replaced by each call to Set
}

// New returns a healthy disk.
func New() *Disk { return &Disk{changed: make(chan struct{})} }

// Set replaces the conditions. Stalled syncs wake up and continue under the new conditions.
func (d *Disk) Set(c Conditions) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.now = c
	close(d.changed)
	d.changed = make(chan struct{})
}

// Counts returns the current counters.
func (d *Disk) Counts() Counts {
	return Counts{d.slowed.Load(), d.stalled.Load(), d.failed.Load(), d.refused.Load()}
}

func (d *Disk) look() (Conditions, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.now, d.changed
}

// sync calls do, the real sync, unless the current conditions make it fail. The conditions may also stall or delay it.
func (d *Disk) sync(name string, do func() error) error {
	for stalled := false; ; {
		now, changed := d.look()
		switch {
		case d.torn.Load():
			_ = do() // the rest of the torn write reaches the disk
			d.stalled.Add(1)
			select {}
		case now.Stall:
			if !stalled {
				stalled = true
				d.stalled.Add(1)
			}
			<-changed
			continue
		case now.FailSync:
			d.failed.Add(1)
			return fmt.Errorf("fdatasync %s: %w (injected)", name, syscall.EIO)
		case now.SyncLatency > 0:
			d.slowed.Add(1)
			time.Sleep(now.SyncLatency)
		}
		end := time.Now().Add(now.SyncTime)
		err := do()
		blockUntil(end)
		return err
	}
}

// blockUntil waits in a system call, as a sync does. time.Sleep would round the time up to whole milliseconds.
func blockUntil(end time.Time) {
	for left := time.Until(end); left > 0; left = time.Until(end) {
		timeout := unix.NsecToTimeval(int64(left))
		_, _ = unix.Select(0, nil, nil, nil, &timeout) // the loop makes up for an interruption
	}
}

// checkSpace returns ENOSPC if the disk is too full for a write. grows is true if the write needs new blocks, and false
// if it overwrites existing ones.
func (d *Disk) checkSpace(name string, grows bool) error {
	now, _ := d.look()
	if now.Full == FullWrite || now.Full == FullGrow && grows {
		d.refused.Add(1)
		return fmt.Errorf("write %s: %w (injected)", name, syscall.ENOSPC)
	}
	return nil
}
