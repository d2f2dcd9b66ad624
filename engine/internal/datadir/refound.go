package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// "Refounding" means disaster recovery: creating a new cluster from the data directories of an old one. The directories
// may be copies, or belong to the nodes that survived the loss of a majority. The new log contains the old log, up to
// the last slot in which any directory has a vote. Two final entries set a new cluster UUID and make the slots jump.

// System is the machine on which a recovery runs.
type System struct {
	Files  func(dir string) (wal.FS, snapshot.FS) // the file systems that hold a directory; nil for the real ones
	Random func() uint64
	Now    func() time.Time               // for numbering.CheckClock; if it is nil, the clock is not checked
	Jump   func(last wire.Slot) wire.Slot // see numbering.Jump; if it is nil, the slots do not jump
	Tuning wal.Config                     // for the new log
}

// OS is the real machine. The simulator has its own System.
var OS = System{Random: rand.Uint64, Now: time.Now, Tuning: wal.Config{SegmentBytes: 4 << 20},
	Jump: func(last wire.Slot) wire.Slot { return numbering.Jump(time.Now(), last) }}

// at returns Settings that locate a data directory.
func (sys *System) at(dir string) Settings {
	c := Settings{Dir: dir}
	if sys.Files != nil {
		c.FS, c.SnapshotFS = sys.Files(dir)
	}
	return c
}

// ErrNoData is returned by PlanRefounding when the directories contain no data from which to create a cluster.
var ErrNoData = errors.New("no node data found")

// refounding implements an api.Refounding.
type refounding struct {
	api.Refounding

	c     api.RefoundConfig
	sys   *System
	force []wire.Membership
	dirs  []*source
}

func (sys *System) newRefounding(c api.RefoundConfig) *refounding {
	p := &refounding{c: c, sys: sys}
	*hidden.In(&p.Refounding) = p
	return p
}

// PlanRefounding plans the recovery of stopped nodes' data as a new cluster, for use when a majority is permanently
// lost. It locks and reads the directories but writes nothing. Call Write on the result to create the cluster, and
// Close to unlock the directories.
func (sys *System) PlanRefounding(c api.RefoundConfig) (*api.Refounding, error) {
	if err := sys.checkClock(); err != nil {
		return nil, err
	}
	p := sys.newRefounding(c)
	if err := p.read(); err != nil {
		_ = p.Close()
		return nil, err
	}
	return &p.Refounding, nil
}

func (p *refounding) read() error {
	c := p.c
	if len(c.From) == 0 {
		return errors.New("engine: no data directory to recover from: From is empty")
	}
	if len(c.Members) > 0 {
		return errors.New("engine: Members is set, but only PlanRestore can create a cluster of several nodes")
	}
	for _, dir := range c.From {
		s := newSource(dir)
		s.newStore = c.NewStore
		p.dirs = append(p.dirs, s)
		if err := s.read(p.sys.at(dir)); err != nil {
			return err
		}
		settings := p.sys.at(dir)
		files, _ := settings.storeFiles(1) // a node that crashed early has a store, but no checkpoint
		p.From, p.OnDisk = append(p.From, s.id.Node), p.OnDisk || len(s.stores)+len(s.damaged)+len(files) > 0
	}
	if err := p.checkOneCluster(); err != nil {
		return err
	}
	first := p.dirs[0].id
	slices.Sort(p.From)
	p.Cluster, p.Node = c.Cluster, c.Node
	p.Cluster = cmp.Or(p.Cluster, first.Cluster)
	p.Node = cmp.Or(p.Node, first.Node)
	return p.plan()
}

func joined(id wal.Identity) bool {
	return slices.Contains(strings.Fields(id.Protocol), protocolJoined)
}

func (p *refounding) Close() error {
	var errs []error
	for _, s := range p.dirs {
		errs = append(errs, s.close())
	}
	p.dirs = nil
	return errors.Join(errs...)
}

// config reconstructs the old cluster's initial members, mode and quorums.
func (p *refounding) config() (c paxos.Config) {
	id := p.dirs[0].id
	for _, s := range p.dirs {
		if joined(id) { // prefer an initial member, because only its directory lists all the initial members
			id = s.id
		}
	}
	// if the node joined later, id.Members lists only the nodes that it contacted
	old := Settings{}.asLogged(id)
	c.Nodes, c.Join, c.Mode, c.Quorums = id.Members, old.Join, old.Mode, old.Quorums
	return c.WithDefaults()
}

// plan works out what is kept of each group, and what may be missing.
func (p *refounding) plan() error {
	c := p.config()
	p.Mode = c.Mode.String()
	groups := map[wire.GroupID]bool{}
	for _, s := range p.dirs {
		for g := range s.states {
			groups[g] = true
		}
	}
	count := 0 // of the groups that exist even without data, because their number decides which one has a key
	for _, s := range p.dirs {
		count = max(count, s.groups, groupsOf(s.id.Protocol))
		p.Fixed = max(p.Fixed, groupsOf(s.id.Protocol))
		p.StateMachineName = cmp.Or(p.StateMachineName, s.settings[identity.StateMachine])
	}
	for g := wire.GroupID(1); len(groups) > 0 || count > 1 && int(g) <= count; g++ {
		if !groups[g] && int(g) > count {
			return fmt.Errorf("engine: the directories have no data for group %d", g)
		}
		delete(groups, g)
		if err := p.checkMargin(g); err != nil {
			return err
		}
		if err := p.planGroup(c, g); err != nil {
			return err
		}
	}
	if len(p.Groups) == 0 {
		return fmt.Errorf("engine: %w", ErrNoData)
	}
	for _, m := range p.force {
		p.Missing = cmp.Or(p.Missing, p.missing(c, m))
	}
	for i := range p.Groups {
		p.Missing = cmp.Or(p.Missing, missingSlots(p.Groups[i]))
	}
	return nil
}

// planGroup adds group g to the plan. Each group has its own membership, because a change may have been interrupted.
func (p *refounding) planGroup(c paxos.Config, g wire.GroupID) error {
	r := api.RefoundedGroup{Group: g}
	members := c.Founding()
	if f := p.snapshot(g); f != nil {
		var err error
		if members, _, err = snapshotMembers(f); err != nil {
			return err
		}
		r.Snapshot = f.Meta.Slot
	}
	if err := cmp.Or(p.checkDamaged(g, r.Snapshot), p.checkChosen(g, r.Snapshot+1)); err != nil {
		return err
	}
	r.Chosen, r.Last = r.Snapshot, r.Snapshot
	for _, st := range p.states(g) {
		r.Chosen = max(r.Chosen, st.Chosen())
	}
	known := members
	var voted []wire.Membership
	err := paxos.Salvage(c, r.Snapshot+1, p.states(g), func(slot wire.Slot, v paxos.Salvaged) error {
		r.Last = slot
		if v.Ballot == 0 {
			r.Holes = append(r.Holes, slot)
			return nil
		}
		members = members.After(slot, v.Value, c.Alpha)
		if v.Known || slot <= r.Chosen {
			known = known.After(slot, v.Value, c.Alpha)
		} else if v.Value.IsMembers() {
			voted = append(voted, v.Value.Membership())
		}
		return nil
	})
	if g == 1 {
		p.Members = members[len(members)-1]
	}
	for _, m := range slices.Concat(known, voted) {
		if !slices.ContainsFunc(p.force, func(o wire.Membership) bool { return slices.Equal(o.Members, m.Members) }) {
			p.force = append(p.force, m)
		}
	}
	p.Groups = append(p.Groups, r)
	return err
}

func (p *refounding) MayBeInForce() []wire.Membership { return p.force }

// states returns group g's acceptor state from each directory that has one.
func (p *refounding) states(g wire.GroupID) (list []*paxos.State) {
	for _, s := range p.dirs {
		if st := s.states[g]; st != nil {
			list = append(list, st)
		}
	}
	return list
}

// snapshot returns group g's newest snapshot from any directory, or nil if there is none.
func (p *refounding) snapshot(g wire.GroupID) (newest *snapshot.File) {
	for _, s := range p.dirs {
		if f := s.snaps[g]; f != nil && (newest == nil || f.Meta.Slot > newest.Meta.Slot) {
			newest = f
		}
	}
	return newest
}

func snapshotMembers(f *snapshot.File) (paxos.Memberships, apply.UUID, error) {
	body, err := f.Open()
	if err != nil {
		return nil, apply.UUID{}, err
	}
	defer body.Close()
	members, uuid, _, err := apply.ReadMembers(body)
	return members, uuid, err
}

func (p *refounding) OldCluster() wire.ClusterID { return p.dirs[0].id.Cluster }
