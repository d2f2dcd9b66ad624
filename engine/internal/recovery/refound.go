package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// "Refounding" means disaster recovery: creating a new cluster from the data directories of an old one. The directories
// may be copies, or belong to the nodes that survived the loss of a majority. The new log contains the old log, up to
// the last slot in which any directory has a vote. A final entry sets a new cluster UUID.

// RefoundConfig configures the recovery of old data as a new cluster. See PlanRefounding and PlanRestore.
type RefoundConfig struct {
	From []string // data directories (Config.Dir) of stopped nodes of one cluster, or copies of them

	Dir     string         // the new node's data directory, which must be empty or not exist
	Node    wire.NodeID    // ID of the new node; the default is the node of From[0]
	Cluster wire.ClusterID // ID of the new cluster; the default is the old ID

	// Members is set to restore a cluster of several nodes, one data directory at a time, with PlanRestore. It must
	// equal the new node's Config.Members, and Node must be set.
	Members map[wire.NodeID]string

	// Quorums and Auxiliary are the new cluster's settings, in the syntax of paxos.ParseQuorums and
	// paxos.ParseAuxiliary. If Members has the same IDs as the old cluster's initial members, both default to the
	// values in the backup.
	Quorums, Auxiliary string

	// NewStore returns the state machine that reads a group's store. It is needed if the nodes ran a DiskStateMachine.
	NewStore func(wire.GroupID) apply.DiskStateMachine
}

// System is the machine on which a recovery runs.
type System struct {
	Files  func(dir string) (wal.FS, snapshot.FS) // the file systems that hold a directory; nil for the real ones
	Random func() uint64
	Tuning wal.Config // for the new log
}

// OS is the real machine. The simulator has its own System.
var OS = System{Random: rand.Uint64, Tuning: wal.Config{SegmentBytes: 4 << 20}}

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

// Refounding is a plan for recovering old data as a new cluster. It describes what will be kept and what may be
// missing. Call Write to carry it out, and Close in any case.
type Refounding struct {
	Cluster wire.ClusterID
	Node    wire.NodeID
	Mode    string          // the old cluster's Config.Mode, which is kept
	Members wire.Membership // the newest configuration in the directories, with any known addresses
	From    []wire.NodeID   // the nodes whose directories were read
	Groups  []RefoundedGroup
	Fixed   int // the number of groups if Config.GroupsFixed was set, or else 1

	Quorums   paxos.Quorums // the new cluster's Config.Quorums
	Auxiliary []wire.NodeID // the new cluster's Config.Auxiliary

	StateMachineName string // the old cluster's Config.StateMachineName, which is kept; empty if it is not recorded
	OnDisk           bool   // the state was read from a DiskStateMachine

	// Missing describes the acknowledged writes that may be in none of the directories. If it is empty, nothing is
	// missing, provided that the directories are not outdated copies.
	Missing string

	c     RefoundConfig
	sys   *System
	force []wire.Membership
	dirs  []*source
}

// RefoundedGroup describes which slots of a group are kept.
type RefoundedGroup struct {
	Group    wire.GroupID
	Snapshot wire.Slot // slot of the snapshot that the new log starts from, or 0
	Chosen   wire.Slot // slots up to this one are known to be chosen
	Last     wire.Slot // the last slot kept
	Holes    []wire.Slot
}

// PlanRefounding plans the recovery of stopped nodes' data as a new cluster, for use when a majority is permanently
// lost. It locks and reads the directories but writes nothing. Call Write on the result to create the cluster, and
// Close to unlock the directories.
func (sys *System) PlanRefounding(c RefoundConfig) (p *Refounding, err error) {
	p = &Refounding{c: c, sys: sys}
	defer func() {
		if err != nil {
			_ = p.Close()
			p = nil
		}
	}()
	if len(c.From) == 0 {
		return p, errors.New("engine: no data directory to recover from: From is empty")
	}
	if len(c.Members) > 0 {
		return p, errors.New("engine: Members is set, but only PlanRestore can create a cluster of several nodes")
	}
	for _, dir := range c.From {
		s := newSource(dir)
		s.newStore = c.NewStore
		p.dirs = append(p.dirs, s)
		if err := s.read(sys.at(dir)); err != nil {
			return p, err
		}
		p.From, p.OnDisk = append(p.From, s.id.Node), p.OnDisk || len(s.stores) > 0
	}
	if err := p.checkOneCluster(); err != nil {
		return p, err
	}
	first := p.dirs[0].id
	slices.Sort(p.From)
	p.Cluster, p.Node = c.Cluster, c.Node
	p.Cluster = cmp.Or(p.Cluster, first.Cluster)
	p.Node = cmp.Or(p.Node, first.Node)
	return p, p.plan()
}

func joined(id wal.Identity) bool {
	return slices.Contains(strings.Fields(id.Protocol), protocolJoined)
}

// Close unlocks the source directories and releases the data read from them.
func (p *Refounding) Close() error {
	var errs []error
	for _, s := range p.dirs {
		errs = append(errs, s.close())
	}
	p.dirs = nil
	return errors.Join(errs...)
}

// config reconstructs the old cluster's initial members, mode and quorums.
func (p *Refounding) config() (c paxos.Config) {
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
func (p *Refounding) plan() error {
	c := p.config()
	p.Mode = c.Mode.String()
	groups := map[wire.GroupID]bool{}
	for _, s := range p.dirs {
		for g := range s.states {
			groups[g] = true
		}
	}
	for _, s := range p.dirs {
		p.Fixed = max(p.Fixed, groupsOf(s.id.Protocol))
		p.StateMachineName = cmp.Or(p.StateMachineName, s.settings[identity.StateMachine])
	}
	for g := wire.GroupID(1); len(groups) > 0 || p.Fixed > 1 && int(g) <= p.Fixed; g++ {
		if !groups[g] && int(g) > p.Fixed {
			return fmt.Errorf("engine: the directories have no data for group %d", g)
		}
		delete(groups, g)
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
		p.Missing = cmp.Or(p.Missing, p.Groups[i].missing())
	}
	return nil
}

// planGroup adds group g to the plan. Each group has its own membership, because a change may have been interrupted.
func (p *Refounding) planGroup(c paxos.Config, g wire.GroupID) error {
	r := RefoundedGroup{Group: g}
	members := c.Founding()
	if f := p.snapshot(g); f != nil {
		var err error
		if members, _, err = snapshotMembers(f); err != nil {
			return err
		}
		r.Snapshot = f.Meta.Slot
	}
	if err := p.checkChosen(g, r.Snapshot+1); err != nil {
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

// MayBeInForce returns the memberships that may have been in effect when the old cluster stopped. They are the latest
// ones known to be chosen, and every later one that a surviving node voted for. A quorum of any of them may have
// acknowledged writes that the directories lack.
func (p *Refounding) MayBeInForce() []wire.Membership { return p.force }

// states returns group g's acceptor state from each directory that has one.
func (p *Refounding) states(g wire.GroupID) (list []*paxos.State) {
	for _, s := range p.dirs {
		if st := s.states[g]; st != nil {
			list = append(list, st)
		}
	}
	return list
}

// snapshot returns group g's newest snapshot from any directory, or nil if there is none.
func (p *Refounding) snapshot(g wire.GroupID) (newest *snapshot.File) {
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
	return apply.ReadMembers(body)
}

// OldCluster returns the ID of the cluster that the directories belong to.
func (p *Refounding) OldCluster() wire.ClusterID { return p.dirs[0].id.Cluster }
