package storage

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// heldTally is a tally that applies nothing until release is closed.
type heldTally struct {
	*fake.Tally
	release <-chan struct{}
}

func (m heldTally) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	<-m.release
	m.Tally.Apply(s, b, out)
}

const replayTail = 32 << 10

// replayCluster is a cluster with a small tail, whose restarted nodes apply nothing until release is closed.
type replayCluster struct {
	*rig.Cluster
	disk    *misreads
	release chan struct{}
}

func newReplayCluster(t *testing.T, size int) *replayCluster {
	r := &replayCluster{disk: &misreads{FS: vfs.OS()}, release: make(chan struct{})}
	r.Cluster = rig.NewCluster(t, size, false, func(c *engine.Config) {
		c.FS = r.disk
		c.SegmentBytes = 128 << 10
		*rig.Limits(c) = engine.Limits{TailBytes: replayTail, ApplyBacklog: 2 * replayTail}
		if !c.Bootstrap {
			c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
				return heldTally{fake.NewTally(g).(*fake.Tally), r.release}
			}
		}
	})
	r.write()
	return r
}

// write adds 15 times replayTail to the log.
func (c *replayCluster) write() {
	for i := range 60 {
		c.Propose(strings.Repeat(fmt.Sprintf("%4d", i), 2<<10))
	}
}

// A follower whose state machine is slow must hold neither its old log nor the new writes in memory during the replay.
func TestReplayHoldsLittleInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newReplayCluster(t, 3)
		c.Equal(1)
		id := rig.ID(c.Followers(c.Leader())[0])
		c.Stop(id)
		g := c.Start(id).Group(1)
		for range 2 {
			time.Sleep(time.Second)
			s := rig.Stages(g).Loop.Status()
			if held := s.LogBytes - s.EvictedBytes + rig.Stages(g).Applier.Backlog(); s.LogBytes < 15*replayTail ||
				held > 5*replayTail {
				t.Errorf("%d bytes in memory for a log of %d", held, s.LogBytes)
			}
			c.write()
		}
		close(c.release)
		c.Equal(1)
	})
}

// A replay must wait out a transient error. Damage must stop the node, which would otherwise never apply anything again.
func TestReplayMeetsReadErrors(t *testing.T) {
	for fault, want := range map[error]error{syscall.EMFILE: nil, syscall.EIO: replica.ErrReplay, nil: replica.ErrReplay} {
		synctest.Test(t, func(t *testing.T) {
			c := newReplayCluster(t, 1)
			c.Stop(1)
			n := c.Start(1)
			spoil := func(p []byte) error {
				p[len(p)-1]++
				return fault
			}
			c.disk.spoil.Store(&spoil)
			close(c.release)
			time.Sleep(time.Second)
			if !errors.Is(n.Err(), want) || n.Ready() == nil {
				t.Errorf("fault %v: the node's error is %v, and its readiness %v", fault, n.Err(), n.Ready())
			}
			c.disk.spoil.Store(nil)
			if want != nil {
				n.Close()
				delete(c.Nodes, 1)
				c.Start(1)
			}
			c.Propose("after")
			if s := c.Equal(1); s.Commands != 61 {
				t.Errorf("fault %v: %d commands were applied", fault, s.Commands)
			}
		})
	}
}

// A node that starts on a full disk cannot vote, but must apply the log that it has.
func TestReplayOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		c := &replayCluster{Cluster: rig.NewCluster(t, 1, false, func(c *engine.Config) {
			c.FS = disk
			*rig.Limits(c) = engine.Limits{TailBytes: replayTail}
		})}
		c.write()
		c.Stop(1)
		disk.SetHook(func(op memfs.Op) error {
			if op.Kind == "writev" {
				return syscall.ENOSPC
			}
			return nil
		})
		release := make(chan struct{})
		configure := c.Config
		c.Config = func(c *engine.Config) {
			configure(c)
			c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
				return heldTally{fake.NewTally(g).(*fake.Tally), release}
			}
		}
		n := c.Start(1)
		time.Sleep(time.Second)
		close(release)
		time.Sleep(time.Minute)
		if got := rig.Stages(n.Group(1)).Applier.Commands(); got < 59 || !rig.Parts(n).Waiting.Active() {
			t.Errorf("%d commands are applied, and the log waits for %v", got, rig.Parts(n).Waiting.String())
		}
		disk.SetHook(nil)
		time.Sleep(time.Minute)
		c.Propose("after")
	})
}

// A follower that has only fetched since its last vote must find in its log that those slots are chosen, or it would have
// to load them all.
func TestReplayAfterCatchingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newReplayCluster(t, 3)
		close(c.release)
		c.Equal(1)
		id := rig.ID(c.Followers(c.Leader())[0])
		c.Net.Filter(func(_, to wire.NodeID, f *wire.Buffer) bool {
			h, _ := wire.ParseHeader(f.Bytes())
			return to != id || h.Kind != wire.KindAccept
		})
		for i := range 240 { // so small that flow control does not cut them into pieces
			c.Propose(strings.Repeat(fmt.Sprintf("%4d", i), 512))
		}
		c.Equal(1)
		for _, n := range slices.Collect(maps.Keys(c.Nodes)) {
			c.Stop(n)
		}
		if s := rig.Stages(c.Start(id).Group(1)).Loop.Status(); s.LogBytes-s.EvictedBytes > 5*replayTail {
			t.Errorf("%d of %d bytes are evicted", s.EvictedBytes, s.LogBytes)
		}
	})
}
