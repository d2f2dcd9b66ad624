package engine

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// "Refounding" means disaster recovery: creating a new cluster from the data directories of an old one. The directories
// may be copies, or belong to the nodes that survived the loss of a majority. The new log contains the old log, up to
// the last slot in which any directory has a vote. A final entry sets a new cluster UUID.

// RefoundConfig configures the recovery of old data as a new cluster. See PlanRefounding and PlanRestore.
type RefoundConfig struct {
	From []string // data directories (Config.Dir) of stopped nodes of one cluster, or copies of them

	Dir     string         // the new node's data directory, which must be empty or not exist
	Node    wire.NodeID    // ID of the new cluster's only member; the default is the node of From[0]
	Cluster wire.ClusterID // ID of the new cluster; the default is the old ID
}

// ErrNoData is returned by PlanRefounding when the directories contain no data from which to create a cluster.
var ErrNoData = errors.New("no node data found")

// Refounding is a plan for recovering old data as a new single-node cluster. It describes what will be kept and what
// may be missing. Call Write to carry it out, and Close in any case.
type Refounding struct {
	Cluster wire.ClusterID
	Node    wire.NodeID
	Mode    string          // the old cluster's Config.Mode, which is kept
	Members wire.Membership // the newest configuration in the directories, with any known addresses
	From    []wire.NodeID   // the nodes whose directories were read
	Groups  []RefoundedGroup
	Fixed   int // the number of groups if Config.GroupsFixed was set, or else 1

	// Missing describes the acknowledged writes that may be in none of the directories. If it is empty, nothing is
	// missing, provided that the directories are not outdated copies.
	Missing string

	c     RefoundConfig
	force []wire.Membership
	dirs  []*source
	locks []io.Closer
}

// RefoundedGroup describes which slots of a group are kept.
type RefoundedGroup struct {
	Group    wire.GroupID
	Snapshot wire.Slot // slot of the snapshot that the new log starts from, or 0
	Chosen   wire.Slot // slots up to this one are known to be chosen
	Last     wire.Slot // the last slot kept
	Holes    []wire.Slot
}

// source is one of the old cluster's data directories.
type source struct {
	dir            string
	id             wal.Identity
	recoveryReason string // why the node may have lost votes, or empty
	states         map[wire.GroupID]*paxos.State
	snaps          map[wire.GroupID]*snapshot.File
}

// PlanRefounding plans the recovery of stopped nodes' data as a new cluster, for use when a majority is permanently
// lost. It locks and reads the directories but writes nothing. Call Write on the result to create the cluster, and
// Close to unlock the directories.
func PlanRefounding(c RefoundConfig) (p *Refounding, err error) {
	p = &Refounding{c: c}
	defer func() {
		if err != nil {
			_ = p.Close()
			p = nil
		}
	}()
	if len(c.From) == 0 {
		return p, errors.New("engine: no data directory to recover from: From is empty")
	}
	for _, dir := range c.From {
		s, err := p.read(dir)
		if err != nil {
			return p, err
		}
		p.dirs = append(p.dirs, s)
	}
	first := p.dirs[0].id
	p.From = append(p.From, first.Node)
	for _, s := range p.dirs[1:] {
		if s.id.Cluster != first.Cluster || !slices.Equal(s.id.Members, first.Members) && !joined(s.id) &&
			!joined(first) {
			return p, fmt.Errorf("engine: %s and %s are from different clusters: %x with initial members %v, %x with %v",
				p.dirs[0].dir, s.dir, uint64(first.Cluster), first.Members, uint64(s.id.Cluster), s.id.Members)
		}
		if slices.Contains(p.From, s.id.Node) {
			return p, fmt.Errorf("engine: %s is another directory of node %d: pass only the newer one", s.dir,
				s.id.Node)
		}
		p.From = append(p.From, s.id.Node)
	}
	slices.Sort(p.From)
	p.Cluster, p.Node = c.Cluster, c.Node
	def(&p.Cluster, first.Cluster)
	def(&p.Node, first.Node)
	return p, p.plan()
}

func joined(id wal.Identity) bool { return slices.Contains(strings.Fields(id.Protocol), "joined") }

// Close unlocks the source directories and releases the data read from them.
func (p *Refounding) Close() error {
	var errs []error
	for _, s := range p.dirs {
		for _, st := range s.states {
			st.Close()
		}
	}
	for _, l := range p.locks {
		errs = append(errs, l.Close())
	}
	p.dirs, p.locks = nil, nil
	return errors.Join(errs...)
}

// read locks and reads a data directory. It fails if a node is running on the directory.
func (p *Refounding) read(dir string) (*source, error) {
	c := Config{Dir: dir}
	fsys := vfs.OS()
	lock, err := wal.Hold(fsys, c.walDir())
	switch {
	case err == nil:
		p.locks = append(p.locks, lock)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, fs.ErrNotExist):
		// Continue without the lock. The directory is a read-only copy, or it has no log, which is reported below.
	default:
		return nil, fmt.Errorf("engine: %s: %w", dir, err)
	}
	s := &source{dir: dir, states: map[wire.GroupID]*paxos.State{}, snaps: map[wire.GroupID]*snapshot.File{}}
	rep, err := wal.InspectFS(fsys, c.walDir(), nil)
	if errors.Is(err, wal.ErrNotBootstrapped) || errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("engine: %s: %w", dir, ErrNoData)
	}
	if err != nil {
		return nil, fmt.Errorf("engine: %s cannot be read completely: %w", dir, err)
	}
	s.id, s.recoveryReason = rep.Identity, rep.Suspect
	aux := slices.Contains(p.auxiliaries(s.id), s.id.Node)
	state := func(g wire.GroupID) (*paxos.State, error) {
		if st := s.states[g]; st != nil {
			return st, nil
		}
		if aux {
			s.states[g] = paxos.NewAuxiliaryState()
			return s.states[g], nil
		}
		f, err := snapshot.Latest(nil, c.snapDir(), s.id.Cluster, g)
		at := wire.Slot(0)
		switch {
		case err == nil:
			s.snaps[g], at = f, f.Meta.Slot
		case errors.Is(err, snapshot.ErrNone), errors.Is(err, fs.ErrNotExist):
		default:
			return nil, err
		}
		s.states[g] = paxos.NewState(at)
		return s.states[g], nil
	}
	trimmed := map[wire.GroupID]wire.Slot{}
	_, err = wal.InspectFS(fsys, c.walDir(), func(e *wal.Entry) error {
		r := &e.Record
		if r.Kind == wire.KindRecMembers {
			return nil
		}
		if r.Kind == wire.KindRecTrim {
			trimmed[r.Group] = max(trimmed[r.Group], r.Slot)
		}
		st, err := state(r.Group)
		if err != nil {
			return err
		}
		return st.Load(r)
	})
	if err != nil {
		return nil, fmt.Errorf("engine: %s: %w", dir, err)
	}
	for g, slot := range trimmed {
		if f := s.snaps[g]; !aux && (f == nil || f.Meta.Slot < slot) {
			return nil, fmt.Errorf("engine: %s: %w", dir, &MissingError{Group: g, Trimmed: slot})
		}
	}
	return s, nil
}

// auxiliaries returns the auxiliary nodes listed in a log's identity.
func (p *Refounding) auxiliaries(id wal.Identity) []wire.NodeID {
	for _, w := range strings.Fields(id.Protocol) {
		if list, ok := strings.CutPrefix(w, "aux="); ok {
			nodes, _ := paxos.ParseAuxiliary(list)
			return nodes
		}
	}
	return nil
}

// config reconstructs the old cluster's initial members, mode and quorums.
func (p *Refounding) config() (c paxos.Config) {
	id := p.dirs[0].id
	for _, s := range p.dirs {
		if joined(id) { // only the directory of an initial member lists all the initial members
			id = s.id
		}
	}
	// if the node joined later, id.Members lists only the nodes that it contacted
	c.Nodes, c.Join = id.Members, joined(id)
	for _, w := range strings.Fields(id.Protocol) {
		if m, e := paxos.ParseMode(w); e == nil {
			c.Mode = m
		} else if q, e := paxos.ParseQuorums(w); e == nil {
			c.Quorums = q
		}
	}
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
	members, known := c.Founding(), c.Founding()
	for _, s := range p.dirs {
		p.Fixed = max(p.Fixed, groupsOf(s.id.Protocol))
	}
	for g := wire.GroupID(1); len(groups) > 0 || p.Fixed > 1 && int(g) <= p.Fixed; g++ {
		if !groups[g] && int(g) > p.Fixed {
			return fmt.Errorf("engine: the directories have no data for group %d", g)
		}
		delete(groups, g)
		r := RefoundedGroup{Group: g}
		if f := p.snapshot(g); f != nil {
			r.Snapshot = f.Meta.Slot
			m, _, err := snapshotMembers(f)
			if err != nil {
				return err
			}
			if g == 1 {
				members, known = m, m
			}
		}
		r.Chosen, r.Last = r.Snapshot, r.Snapshot
		for _, s := range p.dirs {
			if st := s.states[g]; st != nil {
				r.Chosen = max(r.Chosen, st.Chosen())
			}
		}
		err := paxos.Salvage(c, r.Snapshot+1, p.states(g), func(slot wire.Slot, v paxos.Salvaged) error {
			r.Last = slot
			if v.Ballot == 0 {
				r.Holes = append(r.Holes, slot)
			} else if g == 1 {
				members = members.After(slot, v.Value, c.Alpha)
				if v.Known || slot <= r.Chosen {
					known = known.After(slot, v.Value, c.Alpha)
				} else if v.Value.IsMembers() {
					p.force = append(p.force, v.Value.Membership())
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		p.Groups = append(p.Groups, r)
	}
	if len(p.Groups) == 0 {
		return fmt.Errorf("engine: %w", ErrNoData)
	}
	p.Members = members[len(members)-1]
	p.force = append(known, p.force...)
	for _, m := range p.force {
		if p.Missing = p.missing(c, m); p.Missing != "" {
			break
		}
	}
	return nil
}

// MayBeInForce returns the memberships that may have been in effect when the old cluster stopped. They are the latest
// ones known to be chosen, and every later one that a surviving node voted for. A quorum of any of them may have
// acknowledged writes that the directories lack.
func (p *Refounding) MayBeInForce() []wire.Membership { return p.force }

// missing describes the writes that may be lost if the membership was the one given. Those are the writes acknowledged
// by a quorum with no surviving node. It returns "" if every quorum includes a survivor.
func (p *Refounding) missing(c paxos.Config, in wire.Membership) string {
	n, have := len(in.Members), 0
	if n == 0 {
		return "any write, because the directories do not record who the members were"
	}
	var lost []string
	for _, m := range in.Members {
		if slices.ContainsFunc(p.dirs, func(s *source) bool { return s.id.Node == m.Node && s.recoveryReason == "" }) {
			have++
		} else {
			lost = append(lost, fmt.Sprint(m.Node))
		}
	}
	if have > n-c.Quorums.Of(n).Accept {
		return ""
	}
	return fmt.Sprintf("writes that only nodes %s voted for: the cluster had %d members and a quorum of %d, "+
		"and the data of only %d is available", strings.Join(lost, ", "), n, c.Quorums.Of(n).Accept, have)
}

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

func snapshotMembers(f *snapshot.File) (paxos.Memberships, clusterUUID, error) {
	body, err := f.Open()
	if err != nil {
		return nil, clusterUUID{}, err
	}
	defer body.Close()
	return readMembers(body)
}

// Write creates the new node's data directory. Start the node without Bootstrap, and with only itself in
// Config.Members.
func (p *Refounding) Write() error {
	c := Config{Dir: p.c.Dir}
	fsys := vfs.OS()
	if names, err := fsys.List(p.c.Dir); err == nil && len(names) > 0 {
		return fmt.Errorf("engine: %s is not empty: a new cluster needs a directory of its own", p.c.Dir)
	}
	if err := fsys.MkdirAll(c.snapDir()); err != nil {
		return fmt.Errorf("engine: make directory: %w", err)
	}
	for i := range p.Groups {
		if err := p.writeSnapshot(p.Groups[i].Group, c.snapDir()); err != nil {
			return err
		}
	}
	// Create the log last. A node cannot start without a log, so a directory that is left incomplete before this point
	// cannot be used by mistake.
	log, err := wal.Open(wal.Config{
		Dir: c.walDir(), Cluster: p.Cluster, Node: p.Node, Members: []wire.NodeID{p.Node}, Protocol: p.protocol(),
		Bootstrap: true, SegmentBytes: 4 << 20,
	})
	if err != nil {
		return err
	}
	err = log.Replay(func(*wire.Record) error { return nil })
	number := rand.Uint64() | wire.FoundingMin
	for i := range p.Groups {
		if err == nil {
			err = p.writeLog(log, &p.Groups[i], number)
		}
	}
	if err == nil {
		_, err = log.Sync()
	}
	return errors.Join(err, log.Close())
}

// protocol returns the protocol string (see Config.protocol) for a single-node cluster in the same mode.
func (p *Refounding) protocol() string {
	switch {
	case p.Fixed > 1:
		return p.Mode + " " + protocolGroups + strconv.Itoa(p.Fixed)
	case p.Mode == paxos.ModeMulti.String():
		return ""
	}
	return p.Mode
}

// writeSnapshot copies group g's newest snapshot to dir, replacing its membership with the new cluster's.
func (p *Refounding) writeSnapshot(g wire.GroupID, dir string) error {
	f := p.snapshot(g)
	if f == nil {
		return nil
	}
	body, err := f.Open()
	if err != nil {
		return err
	}
	defer body.Close()
	_, was, err := readMembers(body)
	if err != nil {
		return err
	}
	m := f.Meta
	m.Cluster = p.Cluster
	alone := paxos.Config{Nodes: []wire.NodeID{p.Node}}.Founding()
	_, _, err = snapshot.Write(nil, dir, m, func(w io.Writer) error {
		if _, err := w.Write(appendMembers(nil, alone, was)); err != nil {
			return err
		}
		_, err := io.Copy(w, body)
		return err
	})
	return err
}

// refoundBytes is the amount of log written between syncs.
const refoundBytes = 4 << 20

// writeLog appends the slots after the group's snapshot as chosen values, followed by the block that sets the new
// cluster UUID. The caller must sync the log.
func (p *Refounding) writeLog(log *wal.Log, g *RefoundedGroup, number uint64) error {
	var recs []wire.Record
	size := 0
	flush := func() error {
		defer func() {
			for _, r := range recs {
				r.Frame.Release()
			}
			recs, size = recs[:0], 0
		}()
		_, err := log.Append(recs)
		return err
	}
	top := wire.NewBallot(1, p.Node)
	for _, st := range p.states(g.Group) {
		if b := st.Promised(); b >= top {
			top = wire.NewBallot(b.Counter()+1, p.Node)
		}
	}
	learn := func(slot wire.Slot, b wire.Ballot, value wire.Batch) error {
		m := wire.Message{Kind: wire.KindLearn, Group: g.Group, From: p.Node, Ballot: b, Slot: slot, Chosen: slot - 1,
			Value: value}
		f := m.Encode(p.Cluster)
		recs = append(recs, wire.Record{Kind: wire.KindLearn, Group: g.Group, Ballot: b, Slot: slot, Chosen: slot - 1,
			Frame: f})
		if size += f.Len(); size < refoundBytes {
			return nil
		}
		if err := flush(); err != nil {
			return err
		}
		_, err := log.Sync()
		return err
	}
	noop := emptyBatch()
	err := paxos.Salvage(p.config(), g.Snapshot+1, p.states(g.Group), func(slot wire.Slot, v paxos.Salvaged) error {
		if v.Ballot == 0 || v.Value.IsMembers() { // slots without a vote, and the old membership changes, become no-ops
			return learn(slot, top, noop)
		}
		return learn(slot, v.Ballot, v.Value)
	})
	if err != nil {
		return err
	}
	blk := wire.AppendFounding(nil, number, wire.FoundingAnew)
	enc := make([]byte, wire.BatchHeaderSize, wire.BatchHeaderSize+len(blk))
	wire.PutBatchHeader(enc, wire.BatchBlocks, wire.CompressNone, 1, 0, len(blk), len(blk))
	value, err := wire.ParseBatch(append(enc, blk...))
	if err != nil {
		panic("BUG: engine: " + err.Error())
	}
	if err := learn(g.Last+1, top, value); err != nil {
		return err
	}
	recs = append(recs, wire.PromiseRecord(p.Cluster, g.Group, p.Node, top, g.Last+1, nil))
	return flush()
}

func emptyBatch() wire.Batch {
	b, err := wire.ParseBatch(wire.AppendNoop(nil))
	if err != nil {
		panic("BUG: engine: " + err.Error())
	}
	return b
}

// OldCluster returns the ID of the cluster that the directories belong to.
func (p *Refounding) OldCluster() wire.ClusterID { return p.dirs[0].id.Cluster }
