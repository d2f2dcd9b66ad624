package datadir

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// Host is the interface that a Loader needs from its node.
type Host interface {
	// Paxos returns the configuration of a group's core.
	Paxos(g wire.GroupID) paxos.Config
	// NewGroup creates the group with the configuration c, with an empty state machine.
	NewGroup(c *paxos.Config) (Snapshots, Applier, error)
	// RecoveryReason returns why the node's identity shows that it may have lost votes, or "".
	RecoveryReason() string
	// Reconnect repeats the handshakes with all members and the given peers. It is called only after the node has started.
	Reconnect(peers []wire.NodeID)
}

// Snapshots is the part of snapshotter.Keeper that a Loader uses.
type Snapshots interface {
	Latest() (*snapshot.File, error)
	Recovered(slot wire.Slot, intact bool) error
	Replayed(s wire.Slot, size int64)
}

// Applier is the part of apply.Applier that a Loader uses.
type Applier interface {
	Load(f *snapshot.File) (paxos.Memberships, error)
	Machine() api.StateMachine
	Version() int
	UseStore(node wire.NodeID, syncDir func() error) error
	LoadCheckpoint(f *snapshot.File, mark string) (paxos.Memberships, error)
}

// Loader opens a node's data directory. Fill in the inputs, call OpenLog, open the node's identity, and call Load.
type Loader struct {
	// These inputs are documented at engine.Config. OpenLog changes Bootstrap and Rejoin to the kind of start that it has
	// chosen, and may change Quorums.
	Settings
	Bootstrap, Rejoin, Unattended  bool
	AcceptTornTail, StrictTornTail bool
	NewStateMachine                func(wire.GroupID) api.StateMachine
	RebuildStore                   bool
	AwaitsInit                     bool // no start flag was given, so a single node may wait on an empty directory
	JoinVia                        []string
	PeerAddrs                      map[wire.NodeID]string
	TLS                            *tls.Config

	Tuning    wal.Config // the log's configuration; the Loader fills in its location and identity
	TailBytes int64      // how much of each group's chosen log is loaded into memory; the group's loop reads the rest
	Handshake bool       // the transport performs the identity handshake
	Simulated bool       // the node has no real clock
	Greeter   Greeter    // nil unless the peers are simulated
	Host      Host
	Log       *slog.Logger

	// FirstLevel is the level of a new directory, or 0 for the highest. The simulator lowers it to imitate the last release.
	FirstLevel int

	// OpenLog sets this field.
	Descriptor *identity.Agreement

	// Copied is set before Load if the directory is a copy. It may then lack votes, although its log is intact.
	Copied bool
	// TrustsCopy is set before Load if the node's identity lets AcceptTornTail end the recovery of a copy.
	TrustsCopy bool

	// Load sets Refounded to the UUID of the last recovery as a new cluster, if group 1 has yet to apply one.
	Refounded uint64

	// Load sets Jumps to the slot of each group's jump that is not applied yet; see package numbering.
	Jumps map[wire.GroupID]wire.Slot

	// Load sets Evidence to all that the directory shows about lost votes.
	Evidence remedy.Evidence
	// Load sets StoppedCleanly if the log is as a clean stop has left it.
	StoppedCleanly bool

	log         *wal.Log
	groups      []loadedGroup
	notedLength wire.LSN // how long the log has been at least; set before the replay
	wasEmpty    bool     // the directory had no log, descriptor or snapshot, so no release has data in it

	formerGroups int // the number of groups at the last start, or 0 if it has not changed

	storeRepaired bool // a store had failed or was deleted, and no files were set aside
}

// loadedGroup holds the state read from disk for one group, from which its core is built.
type loadedGroup struct {
	state      *paxos.State
	empty      *emptyState // the state machine before anything was loaded; nil if it is not checked
	snapshots  Snapshots
	members    memberScan
	versions   versionScan
	configs    paxos.Memberships // as of slot
	distrusted bool              // the store has a state that a snapshot must overwrite
	onDisk     bool              // the state machine stores its own state
	slot       wire.Slot         // slot of the loaded snapshot or checkpoint
	checksum   uint32            // log checksum up to slot
	trimmed    wire.Slot         // the log was trimmed up to this slot
	refused    error             // why newer snapshots were rejected
}

// Load creates the groups, restores each one's newest valid snapshot, and replays the log. It returns the groups'
// acceptor states. After an error, it returns the states created so far, which the caller must release.
func (l *Loader) Load() (states []*paxos.State, err error) {
	err = l.load()
	for _, g := range l.groups {
		states = append(states, g.state)
	}
	return states, err
}

func (l *Loader) load() error {
	if err := l.rebuildStores(); err != nil {
		return err
	}
	for i := range l.Groups {
		if err := l.loadGroup(wire.GroupID(i + 1)); err != nil {
			return err
		}
	}
	if err := l.checkEmpty(); err != nil {
		return err
	}
	if err := l.loadLogLength(); err != nil {
		return err
	}
	if err := l.replay(); err != nil {
		return err
	}
	for i := range l.groups {
		if r := &l.groups[i]; r.trimmed > r.slot && !l.IsAuxiliary() { // auxiliary nodes trim without snapshots
			return l.missing(wire.GroupID(i+1), r)
		}
	}
	if err := l.checkLogVersions(); err != nil {
		return err
	}
	if err := l.storeGroups(); err != nil {
		return err
	}
	if l.log.Lost() && !l.IsAuxiliary() {
		if err := relyOnSnapshots(l.log, l.groups); err != nil {
			return err
		}
	}
	if v := l.log.Verdict(); v.Torn {
		l.Log.Warn("log recovered", "verdict", v.String())
	}
	if l.StrictTornTail && l.log.Unfinished() {
		if err := l.log.MarkSuspect("an earlier start has discarded the last write of its log"); err != nil {
			return err
		}
	}
	if l.Rejoin {
		if err := l.log.MarkSuspect(rejoinWhy); err != nil {
			return err
		}
	}
	if why := l.Host.RecoveryReason(); why != "" {
		if err := l.log.MarkSuspect(why); err != nil {
			return err
		}
	}
	if err := l.checkLastRun(); err != nil {
		return fmt.Errorf("engine: record this start: %w", err)
	}
	// A crash may have come between a trim record and the removal of the segments that it covers.
	for i, r := range l.groups {
		if r.trimmed == 0 {
			continue
		}
		if err := l.log.Trim(wire.GroupID(i+1), r.trimmed+1); err != nil && !errors.As(err, new(*wal.FullError)) {
			return fmt.Errorf("engine: trim the log: %w", err)
		}
	}
	if err := l.checkAge(); err != nil {
		return err
	}
	return l.applyVerdict()
}

// loadGroup creates a group and loads its state from its store or its newest valid snapshot, if there is one.
func (l *Loader) loadGroup(id wire.GroupID) error {
	pc := l.Host.Paxos(id).WithDefaults()
	snapshots, applier, err := l.Host.NewGroup(&pc)
	if err != nil {
		return err
	}
	r := loadedGroup{configs: pc.Founding(), snapshots: snapshots}
	if l.IsAuxiliary() {
		r.state = paxos.NewAuxiliaryState()
		r.members.begin(r.configs, 0)
		l.groups = append(l.groups, r)
		return nil
	}
	if err := l.checkSharding(id, applier.Machine()); err != nil {
		return err
	}
	if r.empty, err = l.describeEmpty(applier.Machine()); err != nil {
		return err
	}
	restore := true
	if sm, ok := applier.Machine().(api.DiskStateMachine); ok {
		restore, err = l.loadStore(id, sm, applier, &r)
	}
	if restore && err == nil {
		err = r.loadSnapshot(snapshots, applier)
	}
	if err != nil {
		return err
	}
	if r.refused != nil {
		l.Log.Warn("snapshots refused", "group", uint32(id), "slot", uint64(r.slot), "err", r.refused)
	}
	if err := snapshots.Recovered(r.slot, r.refused == nil); err != nil {
		return err
	}
	r.state = paxos.NewState(r.slot)
	r.state.Retain(pc.Mode)
	if r.slot > 0 {
		r.state.Members(r.configs)
		r.state.Checksum(r.checksum)
	}
	r.state.Stream(l.TailBytes)
	r.members.begin(r.configs, r.slot)
	if l.StateMachineVersionMin > 0 && applier.Version() == 0 {
		r.versions = versionScan{next: r.slot + 1, first: map[wire.Slot]int{}}
	}
	l.groups = append(l.groups, r)
	return nil
}

// loadSnapshot restores the newest valid snapshot, unless the state is newer.
func (r *loadedGroup) loadSnapshot(snapshots Snapshots, applier Applier) error {
	f, err := snapshots.Latest()
	if newer := otherVersion(f, err); newer != nil {
		return newer
	}
	switch {
	case err == nil:
		if r.refused = errors.Join(f.Refused...); f.Meta.Slot > r.slot {
			r.slot, r.checksum = f.Meta.Slot, f.Meta.Checksum
		}
		r.configs, err = applier.Load(f)
		return err
	case errors.As(err, new(*snapshot.AllRefusedError)):
		r.refused = err // not fatal if the log is complete; Loader.load checks whether it was trimmed
	case !errors.Is(err, snapshot.ErrNone):
		return err
	}
	if r.distrusted { // the snapshot was intact a moment ago
		return err
	}
	return nil
}

// walConfig returns the log's configuration for the kind of start being attempted.
func (l *Loader) walConfig() wal.Config {
	wc := l.WAL(l.Tuning)
	wc.Bootstrap = l.Bootstrap
	return wc
}

// relyOnSnapshots is called when a lost log has been replaced by an empty one. For each group, it writes a trim record
// that says that the log starts after the group's snapshot. If the snapshot is damaged later, that record makes the
// node refuse to start. Without it, the node would vote in the snapshot's slots a second time.
func relyOnSnapshots(log *wal.Log, recs []loadedGroup) error {
	for i := range recs {
		if r := &recs[i]; r.slot > r.trimmed {
			if err := log.Trim(wire.GroupID(i+1), r.slot+1); err != nil {
				return fmt.Errorf("engine: group %d: record that the log starts after the snapshot: %w", i+1, err)
			}
			r.trimmed = r.slot
		}
	}
	return nil
}

// situation returns the node's Situation according to the snapshots and log records loaded so far.
func (l *Loader) situation() api.Situation {
	s := api.Situation{Node: l.Node, Whole: true}
	for i := range l.groups {
		addGroup(&s, &l.groups[i].members, l.Host.Paxos(wire.GroupID(i+1)).WithDefaults())
	}
	return s
}

// checkFresh refuses to bootstrap a directory that shows an earlier run, even if its log is gone.
func (l *Loader) checkFresh() error {
	if !l.Bootstrap {
		return nil
	}
	if l.Unattended { // a bootstrap would overwrite the identity, although the log may only be unmounted
		saved, err := identity.ReadSaved(l.DirFS(), filepath.Join(l.Dir, IdentityFile))
		if err != nil {
			return err
		}
		if saved.Confirmed {
			return fmt.Errorf("engine: %s has belonged to the cluster with UUID %016x: %w", l.Dir, saved.UUID, wal.ErrHistory)
		}
	}
	if held, err := l.hasHeldStore(); err != nil {
		return err
	} else if held {
		return fmt.Errorf("engine: %s has held a state machine's store: %w", l.Dir, wal.ErrHistory)
	}
	for id := range l.Groups {
		_, err := snapshot.Latest(l.SnapshotFS, l.SnapDir(), l.Cluster, wire.GroupID(id+1))
		switch {
		case err == nil, errors.As(err, new(*snapshot.AllRefusedError)):
			return fmt.Errorf("engine: there are snapshots in %s: %w", l.SnapDir(), wal.ErrHistory)
		case !errors.Is(err, snapshot.ErrNone) && !errors.Is(err, fs.ErrNotExist):
			return err
		}
	}
	return nil
}

// otherVersion returns an error if snapshot.Latest, whose results are f and err, skipped a snapshot because of its
// format version. That snapshot is not damaged, so starting without it would lose data needlessly.
func otherVersion(f *snapshot.File, err error) error {
	if err := skipped(f, err); errors.Is(err, snapshot.ErrVersion) {
		return err
	}
	return nil
}

// skipped returns why snapshot.Latest, whose results are f and err, has not returned the newest file.
func skipped(f *snapshot.File, err error) error {
	if f != nil {
		return errors.Join(f.Refused...)
	}
	return err
}

// inaccessible returns an error if a snapshot of group g was skipped for a reason that does not show it to be lost.
func inaccessible(g wire.GroupID, why error) error {
	if fileutil.Inaccessible(why) {
		return fmt.Errorf("engine: group %d: cannot read a snapshot, which may be intact: %w", g, why)
	}
	return nil
}

// replay loads the log's records into the groups' states. If it returns nil, all those records are durable (see
// wal.Log.Replay).
func (l *Loader) replay() error {
	l.Jumps = map[wire.GroupID]wire.Slot{}
	return l.log.Replay(func(rec *wire.Record) error {
		if rec.Kind == wire.KindRecMembers {
			return nil
		}
		if rec.Group == 0 || int64(rec.Group) > int64(len(l.groups)) {
			return fmt.Errorf("engine: the log has records of group %d, this node is configured with %d groups",
				rec.Group, len(l.groups))
		}
		r := &l.groups[rec.Group-1]
		if rec.Kind == wire.KindRecTrim {
			r.trimmed = max(r.trimmed, rec.Slot)
		} else if rec.Kind != wire.KindRecPromise && rec.Slot <= r.slot {
			r.snapshots.Replayed(rec.Slot, int64(rec.Frame.Len()))
		}
		if rec.Group == 1 && rec.Kind == wire.KindLearn && rec.Slot > r.slot {
			l.Refounded = cmp.Or(refoundedAs(wire.TrustedValue(rec.Frame)), l.Refounded)
		}
		if rec.Slot > r.slot && holdsJump(rec) {
			l.Jumps[rec.Group] = rec.Slot
		}
		r.members.load(rec)
		if r.trimmed > r.slot && !l.IsAuxiliary() {
			return nil // the start will be refused, and the values after the gap could not be evicted
		}
		if err := r.state.Load(rec); err != nil {
			return err
		}
		r.versions.load(rec, r.state.Chosen())
		return nil
	})
}

// holdsJump reports whether the value of rec is a jump.
func holdsJump(rec *wire.Record) bool {
	hasValue := rec.Kind == wire.KindAccept || rec.Kind == wire.KindLearn
	return hasValue && numbering.Target(wire.TrustedValue(rec.Frame)) != 0
}
