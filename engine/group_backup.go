package engine

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// describeBackup returns the description of the snapshot that s reads. s is nil if nothing has been applied.
func (g *Group) describeBackup(s *snapshot.Sender) Backup {
	c := &g.node.c
	b := Backup{
		Cluster: c.Cluster, Group: g.id, Groups: c.Groups, Node: c.Node, Mode: c.Mode.String(), Founders: c.nodes(),
		GroupsFixed: c.GroupsFixed, Quorums: c.Quorums.String(), Auxiliary: c.settings().AuxiliaryList(),
		StateMachine: c.StateMachineName,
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
func (g *Group) copyOf(at wire.Slot, wait func() bool) (*snapshot.Sender, error) {
	if g.node.c.auxiliary() {
		return nil, errors.New("this auxiliary node keeps no state: use another node")
	}
	if at == 0 || plant.Is(plant.BackupBehind) {
		if at = g.applier.Applied(); at == 0 {
			return nil, nil
		}
	}
	for begun := time.Now(); g.applier.Applied() < at; {
		if time.Since(begun) > backupTimeout {
			return nil, fmt.Errorf("this node is at slot %d, behind the requested slot %d: use another node",
				g.applier.Applied(), at)
		}
		if !wait() {
			return nil, ErrClosed
		}
	}
	f, err := g.snapshotOf(at, wait)
	if applied := g.applier.Applied(); err != nil && applied > g.snapshots.Newest() {
		f, err = g.snapshotOf(applied, wait) // the newest snapshot may be damaged, so write a newer one
	}
	if err != nil {
		return nil, err
	}
	return snapshot.NewSender(f, math.MaxInt)
}

// snapshotOf returns a valid snapshot that covers at least the given slot, which must be applied.
func (g *Group) snapshotOf(at wire.Slot, wait func() bool) (*snapshot.File, error) {
	for tried := false; g.snapshots.Newest() < at; tried = true {
		if !g.snapshots.Busy() {
			if why := g.snapshots.Fault(); why != "" && tried {
				return nil, fmt.Errorf("a snapshot cannot be written: %s", why)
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

// digest returns the hashes of the state at the given slot; see apply.Applier.Digest. It sleeps as copyOf does.
func (g *Group) digest(at wire.Slot, wait func() bool) (health.Digest, error) {
	done := g.applier.Digest(at)
	for polls := 1; wait(); polls++ {
		select {
		case d := <-done:
			return d, nil
		default:
			if polls%20 == 0 {
				g.applier.ExpireDigests()
			}
		}
	}
	return health.Digest{}, ErrClosed
}
