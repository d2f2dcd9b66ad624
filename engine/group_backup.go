package engine

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// describeBackup returns the description of the snapshot that s reads. s is nil if nothing has been applied.
func (g *Group) describeBackup(s snapshotter.Source) Backup {
	c := &g.node.c
	b := Backup{
		Cluster: c.Cluster, Group: g.id, Groups: c.Groups, Node: c.Node, Mode: c.Mode.String(), Founders: c.nodes(),
		GroupsFixed: c.GroupsFixed, Quorums: c.Quorums.String(), Auxiliary: c.settings().AuxiliaryList(),
		StateMachine: c.StateMachineName, OnDisk: g.view.Store != nil,
	}
	if ids := g.node.admission.InitialMembers(); len(ids) > 0 {
		// On a node that joined later, Config.Members does not list the initial members.
		b.Founders = ids
	}
	if s != nil {
		b.Slot, b.Size = s.Slot(), s.Total()
	}
	return b
}

// backupTimeout is how long a backup waits for this node to apply the requested slot.
const backupTimeout = 10 * time.Second

// copyOf opens a snapshot that covers at least the given slot, writing a new one if necessary. If the slot is 0, it
// uses the last applied slot, and returns nil if nothing has been applied. copyOf sleeps by calling wait, and gives up
// if wait returns false.
func (g *Group) copyOf(at wire.Slot, wait func() bool) (snapshotter.Source, error) {
	if g.node.c.auxiliary() {
		return nil, errors.New("this auxiliary node keeps no state: use another node")
	}
	if at == 0 || plant.Is(plant.BackupBehind) {
		if at = g.applier.Applied(); at == 0 {
			return nil, nil
		}
	}
	if err := g.reach(at, wait); err != nil {
		return nil, err
	}
	f, err := g.snapshotOf(at, wait)
	if applied := g.applier.Applied(); err != nil && applied > g.snapshots.Newest() {
		f, err = g.snapshotOf(applied, wait) // the newest snapshot may be damaged, so write a newer one
	}
	if err != nil {
		return nil, err
	}
	s, err := snapshot.NewSender(f, math.MaxInt)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// reach waits until the given slot is applied.
func (g *Group) reach(at wire.Slot, wait func() bool) error {
	for begun := time.Now(); g.applier.Applied() < at; {
		if time.Since(begun) > backupTimeout {
			return fmt.Errorf("this node is at slot %d, behind the requested slot %d: use another node",
				g.applier.Applied(), at)
		}
		if !wait() {
			return ErrClosed
		}
	}
	return nil
}

// backupOf is like copyOf, but does without a file if the disk has no room for one.
func (g *Group) backupOf(at wire.Slot, wait func() bool) (snapshotter.Source, error) {
	if err := g.checkDivergence(wait); err != nil {
		return nil, err
	}
	if _, ok := g.applier.Machine().(upkeep.Repeatable); !ok || !g.applier.OnDisk() {
		return g.copyOf(at, wait)
	}
	if g.applier.Applied() == 0 || !g.snapshots.LacksRoom() {
		s, err := g.copyOf(at, wait)
		if !errors.Is(err, errNoSnapshot) {
			return s, err
		}
	}
	if err := g.reach(at, wait); err != nil {
		return nil, err
	}
	s := snapshotter.NewStream()
	if err := g.startStream(s, wait); err != nil {
		g.snapshots.Withdraw(s)
		s.Close()
		return nil, err
	}
	return s, nil
}

// checkDivergence returns an error if a peer has another state, and no majority confirms this replica's.
func (g *Group) checkDivergence(wait func() bool) error {
	for {
		if d := g.applier.Hashes.Divergence(); !d.Waits() {
			return d.Err()
		}
		if !wait() {
			return ErrClosed
		}
	}
}

// startStream waits until s has a snapshot of the applied slots.
func (g *Group) startStream(s *snapshotter.Stream, wait func() bool) error {
	for offered := false; ; {
		offered = offered || g.snapshots.Offer(s)
		if g.snapshots.Offered(s) && !g.snapshots.Busy() {
			g.applier.Snapshot()
		}
		if !wait() {
			return ErrClosed
		}
		if ready, err := s.Ready(); ready || err != nil {
			return err
		}
		if g.snapshots.Offered(s) && g.snapshots.CheckpointFailed() {
			return fmt.Errorf("%w: %s", errNoSnapshot, g.snapshots.Fault())
		}
	}
}

var errNoSnapshot = errors.New("a snapshot cannot be written")

// snapshotOf returns a valid snapshot that covers at least the given slot, which must be applied.
func (g *Group) snapshotOf(at wire.Slot, wait func() bool) (*snapshot.File, error) {
	for tried := false; g.snapshots.Newest() < at; tried = true {
		if !g.snapshots.Busy() {
			if why := g.snapshots.Fault(); why != "" && tried {
				return nil, fmt.Errorf("%w: %s", errNoSnapshot, why)
			}
			g.applier.Snapshot()
		}
		if !wait() {
			return nil, ErrClosed
		}
	}
	f, err := g.snapshots.Latest()
	if err == nil && f.Meta.Slot < at { // Latest has fallen back to an older file
		return nil, fmt.Errorf("the snapshot of slot %d is damaged or missing: use another node, or try again later",
			g.snapshots.Newest())
	}
	return f, err
}

// digest returns the hashes of the state at the given slot; see apply.Digests.Digest. It sleeps as copyOf does.
func (g *Group) digest(at wire.Slot, wait func() bool) (adminapi.Digest, error) {
	done := g.applier.Digests.Digest(at)
	for polls := 1; wait(); polls++ {
		select {
		case d := <-done:
			return d, nil
		default:
			if polls%20 == 0 {
				g.applier.Digests.ExpireDigests()
			}
		}
	}
	return adminapi.Digest{}, ErrClosed
}
