package datadir

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// Examine reads the data directory of a stopped node without changing it. The directory may be damaged. Config.Dir is
// required. Node, Cluster, Members and Join are used if the directory does not provide them.
func Examine(c Settings) api.Situation { return scanDir(c).situation(c) }

func (dir dirScan) situation(c Settings) api.Situation {
	s := api.Situation{Node: dir.paxos.Self, Whole: dir.whole}
	for _, id := range slices.Sorted(maps.Keys(dir.groups)) { // as at a start, because the last group decides the role
		addGroup(&s, dir.groups[id], dir.paxos)
	}
	if len(dir.groups) == 0 {
		addGroup(&s, &memberScan{known: dir.paxos.Founding()}, dir.paxos)
	}
	file, _ := identity.ReadDescriptor(c.DirFS(), c.Dir) // without it, the name is unknown
	s.StateMachineName = file.Descriptor[identity.StateMachine]
	s.Level = file.Level
	if s.Level == 0 && len(dir.groups) == 0 {
		s.Level = identity.Level
	}
	return s
}

// dirScan is what a data directory says about the members of its groups.
type dirScan struct {
	groups map[wire.GroupID]*memberScan
	paxos  paxos.Config
	err    error // why the log could not be read
	whole  bool  // the log and the snapshots could be read
}

func scanDir(c Settings) dirScan {
	groups := map[wire.GroupID]*memberScan{}
	rep, err := wal.InspectFS(c.DirFS(), c.WALDir(), func(e *wal.Entry) error {
		if g := e.Record.Group; g != 0 {
			if groups[g] == nil {
				groups[g] = &memberScan{}
			}
			groups[g].load(&e.Record)
		}
		return nil
	})
	if id := rep.Identity; id.Node != 0 {
		c = c.asLogged(id)
		c.Node, c.Cluster = id.Node, id.Cluster
	}
	for id := range snapshotGroups(c.SnapshotFS, c.SnapDir()) {
		if groups[id] == nil {
			groups[id] = &memberScan{}
		}
	}
	dir := dirScan{groups, c.Paxos(1).WithDefaults(), err, err == nil}
	if simulated, ok := c.FS.(interface{ Alpha() int }); ok { // only a simulator changes it
		dir.paxos.Alpha = simulated.Alpha()
	}
	for id, g := range groups {
		g.begin(dir.paxos.Founding(), 0)
		for _, fsys := range c.fileSets() {
			f, err := snapshot.Latest(fsys, c.SnapDir(), c.Cluster, id)
			if err == nil && f.Meta.Slot >= g.slot {
				var h paxos.Memberships
				if h, err = SnapshotMembers(f); err == nil {
					g.begin(h, f.Meta.Slot)
				}
			}
			dir.whole = dir.whole && (err == nil || errors.Is(err, snapshot.ErrNone) || errors.Is(err, fs.ErrNotExist))
		}
	}
	return dir
}

// snapshotGroups returns the set of groups that have snapshots or checkpoints in dir.
func snapshotGroups(fsys snapshot.FS, dir string) map[wire.GroupID]bool {
	fsys = cmp.Or(fsys, snapshot.OS())
	names, _ := fsys.List(dir)
	checkpoints, _ := snapshotter.Checkpoints(fsys).List(dir)
	groups := map[wire.GroupID]bool{}
	for _, n := range append(names, checkpoints...) {
		if g, _, ok := snapshot.ParseName(n); ok {
			groups[g] = true
		}
	}
	return groups
}

// SnapshotMembers returns the configurations stored in a snapshot.
func SnapshotMembers(f *snapshot.File) (paxos.Memberships, error) {
	members, _, err := snapshotMembers(f)
	return members, err
}

// addGroup merges one group's membership into s.
func addGroup(s *api.Situation, g *memberScan, c paxos.Config) {
	known, open := g.members(c.Alpha)
	if plant.Is(plant.FoundersAdvised) {
		known, open = c.Founding(), nil
	}
	for _, m := range append(slices.Clone(known), open...) {
		if len(m.Members) == 0 { // a joining node that has not learned the members yet
			s.Whole = false
		}
		s.Changed = s.Changed || !c.Founded(&m)
		for _, n := range m.Members {
			if i, found := slices.BinarySearch(s.Members, n.Node); !found {
				s.Members = slices.Insert(s.Members, i, n.Node)
			}
		}
	}
	s.NeedsAll = !c.Join && len(c.Nodes) >= remedy.MinMembers && remedy.NeedsAll(len(c.Nodes), c.HealQuorum())
	now := known[len(known)-1]
	if n := len(now.Members); n == 2 || n > 2 && s.Changed {
		q := c.Quorums.Of(n)
		s.NeedsAll = min(q.Prepare, q.Accept) == 1
	}
	voted := slices.Contains(s.Members, s.Node)
	s.ReadReplica = !voted && now.HasReadReplica(s.Node)
	s.Removed = now.Used(s.Node) && !voted && !s.ReadReplica
}

// memberScan reconstructs a group's membership changes from its log. The log records votes, and only rarely states
// directly that a value was chosen.
type memberScan struct {
	known  paxos.Memberships // configurations from the snapshot, or the initial one
	slot   wire.Slot         // the snapshot's slot
	votes  map[wire.Slot]changeVote
	chosen wire.Slot // highest slot up to which any record says that the log is chosen

	trimmed wire.Slot // the log begins after this slot
}

// changeVote is the latest vote in a slot whose value is a membership change.
type changeVote struct {
	ballot wire.Ballot
	value  wire.Batch
	chosen bool
}

func (c *memberScan) begin(h paxos.Memberships, slot wire.Slot) { c.known, c.slot = h, slot }

// load processes the next log record.
func (c *memberScan) load(r *wire.Record) {
	switch r.Kind {
	case wire.KindAccept, wire.KindLearn, wire.KindRecVote:
		value := wire.TrustedValue(r.Frame)
		switch was := c.votes[r.Slot]; {
		case was.chosen:
		case value.IsMembers():
			if c.votes == nil {
				c.votes = map[wire.Slot]changeVote{}
			}
			value, _ = wire.ParseBatch(slices.Clone(value.Bytes())) // copy, because the frame is only borrowed
			c.votes[r.Slot] = changeVote{r.Ballot, value, r.Kind == wire.KindLearn}
		default:
			delete(c.votes, r.Slot)
		}
	case wire.KindRecPromise:
	case wire.KindRecTrim:
		c.trimmed = max(c.trimmed, r.Slot)
		return
	default:
		return
	}
	c.chosen = max(c.chosen, r.Chosen)
	for s, v := range c.votes {
		// Mark a vote as chosen by the same rule as paxos.State. The record r must say that the vote's slot is chosen,
		// and r must either be a promise record or have the same ballot as the vote.
		if s <= r.Chosen && (r.Kind == wire.KindRecPromise || r.Ballot == v.ballot) {
			v.chosen = true
			c.votes[s] = v
		}
	}
}

// members returns the configurations known to be chosen, and those that were voted for and may have been chosen.
func (c *memberScan) members(alpha int) (known paxos.Memberships, open []wire.Membership) {
	known = c.known
	for _, s := range slices.Sorted(maps.Keys(c.votes)) {
		if s <= c.slot {
			continue
		}
		if v := c.votes[s]; v.chosen {
			known = known.After(s, v.value, alpha)
		} else {
			open = append(open, v.value.Membership())
		}
	}
	return known.After(max(c.chosen, c.slot), wire.Batch{}, alpha), open
}

// inspectTrims reads the log in dir, and notes in trimmed up to which slot each group's records were trimmed.
func inspectTrims(fsys wal.FS, dir string, trimmed map[wire.GroupID]wire.Slot) (wal.Report, error) {
	return wal.InspectFS(fsys, dir, func(e *wal.Entry) error {
		if r := &e.Record; r.Kind == wire.KindRecTrim {
			trimmed[r.Group] = max(trimmed[r.Group], r.Slot)
		}
		return nil
	})
}
