package fault

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// This file implements the faults that act on a node's volume, and the disk faults that a node simulates itself.

func (n *activeFault) eachVolume(fn func(host.Volume, context.Context) error) error {
	return forEach(n.Nodes, func(id wire.NodeID) error { return fn(n.i.Site.Nodes[id-1].Volume, n.ctx) })
}

// powerOff pauses the nodes first, so that none of them sees an I/O error that a real power loss would not show it. It
// kills them last, because closing a file can start writeback.
func (n *activeFault) powerOff() error {
	var torn atomic.Int32
	began := time.Now()
	err := n.each(func(node Node) error { return n.tearWrite(node, &torn) })
	if late := time.Now().Add(-2 * tearLimit); late.After(began) { // the nodes served while they waited for a write
		began = late
	}
	if err := errors.Join(err, n.pause()); err != nil {
		return err
	}
	if torn.Load() > 0 {
		n.effective = began // a node stops serving at its torn write, before the pause
		n.note("torn writes: %d", torn.Load())
	}
	return errors.Join(n.eachVolume(host.Volume.PowerOff), n.kill())
}

// A power loss waits tearLimit for each node's large write. On a slow machine, writes are further apart, so it waits up
// to firstTearLimit until any node has torn one.
const (
	tearLimit      = 100 * time.Millisecond
	firstTearLimit = time.Second
)

// tearWrite waits until the node has torn a write, if it can. A real file system finishes a paused process's write.
func (n *activeFault) tearWrite(target Node, torn *atomic.Int32) error {
	node, ok := target.(Instrumented)
	if !ok || !node.TearsWrites() {
		return nil
	}
	first, err := node.BreakDisk(n.ctx, faultdisk.Conditions{Tear: true})
	begin := time.Now()
	waits := func() bool {
		return time.Since(begin) < tearLimit || torn.Load() == 0 && time.Since(begin) < firstTearLimit
	}
	for now := first; err == nil && waits(); time.Sleep(time.Millisecond) {
		if now, err = node.BreakDisk(n.ctx, faultdisk.Conditions{Tear: true}); now.Stalled > first.Stalled {
			torn.Add(1)
			break
		}
	}
	return err
}

func (n *activeFault) powerOn() error {
	if err := n.eachVolume(host.Volume.Remount); err != nil {
		return err
	}
	return n.start()
}

func (n *activeFault) freeze() error {
	// An abort must not end the wait, or the freeze could arrive after the thaw.
	freeze := func(v host.Volume, ctx context.Context) error { return v.Freeze(context.WithoutCancel(ctx)) }
	if err := n.eachVolume(freeze); err != nil {
		return errors.Join(err, n.thaw())
	}
	n.effective = time.Now()
	return nil
}

// thawLimit is the timeout for thawing a volume.
const thawLimit = 30 * time.Second

// thaw works even if the run was aborted, because a process that waits for a frozen volume cannot be killed.
func (n *activeFault) thaw() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(n.ctx), thawLimit)
	defer cancel()
	return n.eachVolume(func(v host.Volume, _ context.Context) error { return v.Thaw(ctx) })
}

// conditions returns the disk conditions that implement the fault.
func (n *activeFault) conditions() faultdisk.Conditions {
	switch n.Kind {
	case SlowFsync:
		return faultdisk.Conditions{SyncLatency: n.Params.Latency}
	case StallFsync:
		return faultdisk.Conditions{Stall: true}
	case FailFsync:
		return faultdisk.Conditions{FailSync: true}
	case DiskFull:
		return faultdisk.Conditions{Full: n.Params.Full}
	}
	panic("BUG: cluster: " + string(n.Kind) + " is not a disk fault")
}

func (n *activeFault) breakDisk() error {
	n.counts = make([]faultdisk.Counts, n.i.Nodes+1)
	return forEach(n.Nodes, func(id wire.NodeID) (err error) {
		n.counts[id], err = n.i.Cluster.Node(id).(Instrumented).BreakDisk(n.ctx, n.conditions())
		return err
	})
}

// exitLimit is how long a node may take to exit after an fsync has failed.
const exitLimit = 10 * time.Second

// repairDisk clears the disk conditions and restarts the nodes that exited because of them. It returns an error if a
// node kept running after a failed fsync, which is a bug in the engine.
func (n *activeFault) repairDisk() error {
	counts, words := make([]faultdisk.Counts, len(n.counts)), make([]string, len(n.counts))
	err := forEach(n.Nodes, func(id wire.NodeID) (err error) {
		counts[id], words[id], err = n.i.Cluster.Node(id).(Instrumented).MendDisk(n.ctx, exitLimit)
		return err
	})
	if err != nil {
		return err
	}
	for _, node := range n.Nodes {
		n.noteCounts(node, counts[node].Minus(n.counts[node]))
		if words[node] != "" {
			n.note("node %d ended: %s", node, words[node])
		} else if counts[node].Failed > 0 {
			return fmt.Errorf("node %d kept running after a failed fsync", node)
		}
	}
	return n.start()
}

func (n *activeFault) noteCounts(node wire.NodeID, c faultdisk.Counts) {
	for _, w := range []struct {
		n     uint64
		words string
	}{{c.Slowed, "slowed fsyncs"}, {c.Stalled, "fsyncs that hung"}, {c.Refused, "writes rejected for lack of space"}} {
		if w.n > 0 {
			n.note("node %d: %d %s", node, w.n, w.words)
		}
	}
}
