package identity

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// This file compares descriptors (the settings that all nodes must share) during the handshake.

// Agreement is what a node knows about the descriptor of its cluster. After Open, Registry.mu guards it.
type Agreement struct {
	Dir     string       // the data directory
	Own     Descriptor   // the settings with which the node runs
	Stored  Stored       // the content of the descriptor file, which may lag behind Own (see Registry.agreeWith)
	Amended bool         // this start changed a stored setting, which is allowed until the node has voted
	Version int          // the highest version of the state machine that this build supports
	Hold    bool         // the cluster must not raise its levels
	Log     *slog.Logger // may be nil
	// Reconnect repeats the handshakes with all members, and with the given peers. It may be nil.
	Reconnect func(peers []wire.NodeID)
	// MarkLog durably makes the releases that read no level refuse the log. It may be nil.
	MarkLog func() error

	peers      map[wire.NodeID]bool   // the admitted peers
	offers     map[wire.NodeID]Levels // for each admitted peer, the result of offerOf
	mismatches map[wire.NodeID]seenMismatch
	tooOld     string                 // why this build is too old for its cluster, or ""
	levels     atomic.Pointer[Levels] // the stored levels, once no connection is left from lower ones

	schema         string // the digest of the build's schemas, or "" if it has none
	stage          Stage  // of this build, if it has schemas
	warnedOfSchema bool
	stages         sync.Map // for each peer, the Stage that it last presented
	schemaless     sync.Map // for each peer, whether it last presented no digest
}

// Mismatch is a setting in which a peer differs from a node.
type Mismatch struct {
	Node, Peer  wire.NodeID
	Setting     Setting
	Own, Theirs string
}

type seenMismatch struct {
	Mismatch
	at time.Time
}

// mismatchKept is how long a mismatch is reported after the last handshake that showed it. A refused peer retries far
// more often, so the report ends only when the peer is corrected or stopped.
const mismatchKept = 3 * time.Second

// Difference names the setting and both values.
func (m Mismatch) Difference() string {
	const unnamed = `""` // only a state machine's name can be empty here
	return fmt.Sprintf("node %d has %v %s, but node %d has %s", m.Peer, m.Setting, cmp.Or(m.Theirs, unnamed), m.Node,
		cmp.Or(m.Own, unnamed))
}

// Remedy returns advice on how to fix the mismatch.
func (m Mismatch) Remedy() string {
	switch m.Setting {
	case Origin:
		return "they were not restored from the same backup: restore it on every initial member, with the same --epoch-margin"
	case StateMachine:
		if m.Own == "" || m.Theirs == "" {
			return "a new node must run the members' program, with exactly their Config.StateMachineName; if a rolling " +
				"restart is giving them a name, finish it first"
		}
	case Lease, Learn:
		return "start every node with the same " + m.Setting.Source()
	}
	return "restart the node that is wrong with the cluster's " + m.Setting.Source() +
		"; if it has already voted with its own, move its data directory away first"
}

// describe updates the identity that Open has loaded with the facts that depend on the descriptor.
func (b *Registry) describe(fresh bool) {
	a := b.c.Descriptor
	if a == nil {
		return
	}
	if b.own.starts == 1 {
		b.own.withDescriptor = fresh || a.Stored.Restored
	}
	if a.Amended { // Drop the permission to vote, because the peers that gave it had the same wrong settings.
		b.own.cleared = b.c.RecoveryQuorum == 0
	}
	a.peers, a.mismatches = map[wire.NodeID]bool{}, map[wire.NodeID]seenMismatch{}
	a.offers = map[wire.NodeID]Levels{}
	b.publishDescriptor(false)
}

// publishDescriptor updates what this node tells its peers. If stale is set, those that it has admitted must see that too.
func (b *Registry) publishDescriptor(stale bool) {
	a := b.c.Descriptor
	b.details = a.present().With(restoredKey, yes(a.Stored.Restored))
	if stale && len(a.peers) > 0 && a.Reconnect != nil {
		a.Reconnect(slices.Collect(maps.Keys(a.peers)))
	}
	a.publishLevels()
}

// admitSettings completes a handshake after decision d. If the peer is admitted, it saves the settings that this node
// takes from the peer. It returns the final verdict.
func (b *Registry) admitSettings(d *decision, s transport.Standing) error {
	a, peer := b.c.Descriptor, d.v.peer
	if a == nil {
		return d.verdict
	}
	a.noteMismatch(peer, d.mismatch)
	b.noteTooOld(d, s)
	if d.differs {
		delete(a.peers, peer)
	} else if d.foreign(s) { // the member may still be connected, so its offer stays
		return d.verdict
	}
	delete(a.offers, peer)
	if d.verdict != nil {
		return d.verdict
	}
	if !b.stranger(d.v) {
		was := a.Stored.Level
		if err := b.agreeWith(s); err != nil {
			return err
		}
		if a.missedRise(was, s) {
			return errLevelRose
		}
	}
	a.peers[peer] = true
	a.offers[peer] = a.offerOf(peer, s.Details)
	return nil
}

// noteMismatch replaces the peer's mismatch with m, which is nil if there is none.
func (a *Agreement) noteMismatch(peer wire.NodeID, m *Mismatch) {
	maps.DeleteFunc(a.mismatches, func(id wire.NodeID, m seenMismatch) bool {
		return id == peer || time.Since(m.at) > mismatchKept
	})
	if m != nil && len(a.mismatches) < wire.NodesMax {
		a.mismatches[peer] = seenMismatch{*m, time.Now()}
	}
}

// compare returns an error if the peer's build or descriptor does not fit this node's.
func (st *state) compare(v view, s transport.Standing) (*Mismatch, error) {
	if err := checkBuild(v.peer, s); err != nil {
		return nil, err
	}
	if err := checkSupport(v.peer, s.Details, v.stored); err != nil && (!st.empty || v.stored.Restored) {
		return nil, err
	}
	if err := st.checkEmptyPeer(v.peer, s); err != nil {
		return nil, err
	}
	if why := tooOldFor(v.peer, s, v.version); why != "" { // the peer refuses this node too, but cannot tell it why
		return nil, transport.Refuse(transport.RejectVersion, "%s; %s", why, remedy.For(remedy.Case{Cause: remedy.OldBuild}))
	}
	own, theirs := v.settings, descriptorOf(s.Details)
	if s.Founding != 0 && s.Founding == st.own.uuid || st.takesOrigin(v.stored, s) ||
		!st.empty && !hasData(s) && s.Details.Get(restoredKey) == "" {
		// Do not compare origins if the shared UUID proves them equal, or if one node will adopt the other's.
		theirs[Origin] = ""
	}
	setting, differs := own.Differs(theirs)
	if st.empty || !hasData(s) {
		setting, differs = own.differsFromNew(theirs, st.node, v.peer)
	}
	if !differs {
		return nil, nil
	}
	m := Mismatch{st.node, v.peer, setting, own[setting], theirs[setting]}
	return &m, transport.Refuse(transport.RejectSettings, "%s: %s", m.Difference(), m.Remedy())
}

// takesOrigin reports whether this node adopts the peer's origin, which identifies the backup that the cluster started
// from. A node without data cannot know the origin, so it takes it from a peer that has data. A peer that was restored
// from a backup but has never voted does not qualify. Otherwise the empty nodes could outvote the only node that has
// the backup.
func (st *state) takesOrigin(stored Stored, s transport.Standing) bool {
	return st.empty && !stored.Restored && hasData(s)
}

// agreeWith is called just before a peer is admitted. It copies from the peer the settings that this node cannot know
// by itself, such as the initial members, and saves them. It also saves any new local settings that were waiting for a
// peer to confirm them.
func (b *Registry) agreeWith(s transport.Standing) error {
	a, theirs := b.c.Descriptor, descriptorOf(s.Details)
	own, stored := a.Own, a.Stored
	if hasData(s) {
		if b.takesOrigin(stored, s) {
			own[Origin] = cmp.Or(theirs[Origin], own[Origin])
		}
		own.Fill(theirs, Members, Origin)
	}
	stored.Descriptor[Members], stored.Descriptor[Origin] = own[Members], own[Origin]
	stored.Descriptor[Lease] = own[Lease]
	stored = stored.withLevels(b.levelsWith(stored, s, a.Supported()))
	stored.Level = max(stored.Level, a.floor(b.node))
	if theirs[StateMachine] != "" {
		stored.Fill(own, StateMachine)
	}
	if err := b.store(stored); err != nil {
		return err
	}
	stale := a.Own[Origin] != "" && a.Own[Origin] != own[Origin] || a.Levels() != stored.levels()
	a.Own = own
	b.publishDescriptor(stale)
	return nil
}

// store is like Agreement.store, but fails once the node is closed.
func (b *Registry) store(s Stored) error {
	if b.closed && s != b.c.Descriptor.Stored {
		return errors.New("engine: the node is closed")
	}
	return b.c.Descriptor.store(b.c.FS, s)
}

// store saves s. Before the directory gets its first level, it marks the log.
func (a *Agreement) store(fsys vfs.FS, s Stored) error {
	if s == a.Stored {
		return nil
	}
	if a.Stored.Level == 0 && s.Level > 0 && a.MarkLog != nil {
		if err := a.MarkLog(); err != nil {
			return err
		}
	}
	err := s.Write(fsys, a.Dir)
	if err == nil {
		a.Stored = s
	}
	return err
}

// CheckNew returns the reason why a node that presents identity s cannot become a member, or nil if there is none.
func (b *Registry) CheckNew(peer wire.NodeID, s transport.Standing) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	const remedy = "start it with --join-via or --join (Config.Join) on an empty data directory, and give it only " +
		"this cluster's addresses"
	switch {
	case b.foreign(s):
		return fmt.Errorf("node %d has cluster UUID %016x, but this cluster has %016x: %s", peer, s.Founding, b.own.uuid,
			remedy)
	case s.Flags&transport.Suspect != 0 && !b.view(peer).knows: // only members get help to recover
		return fmt.Errorf("node %d believes that it has lost votes, so it cannot be added: %s", peer, remedy)
	}
	m, err := b.compare(b.view(peer), s)
	b.c.Descriptor.noteMismatch(peer, m)
	return err
}

// Mismatches returns the peers that are being refused for a different setting, ordered by ID.
func (b *Registry) Mismatches() (list []Mismatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.c.Descriptor.mismatches
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if time.Since(all[id].at) <= mismatchKept {
			list = append(list, all[id].Mismatch)
		}
	}
	return list
}

// AllAdmitted reports whether this node is one of members, and has admitted each of the others.
func (b *Registry) AllAdmitted(members []wire.NodeID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Contains(members, b.c.Node) &&
		!slices.ContainsFunc(members, func(id wire.NodeID) bool { return id != b.c.Node && !b.c.Descriptor.peers[id] })
}

// StoreName stores the state machine's name on a node without peers, where no handshake can confirm it.
func (b *Registry) StoreName() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.c.Descriptor
	s := a.Stored
	if len(a.peers) == 0 {
		s.Fill(a.Own, StateMachine)
	}
	return b.store(s)
}

// InitialMembers returns the IDs of the cluster's initial members, or "" if this node has not learned them.
func (b *Registry) InitialMembers() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.c.Descriptor.Own[Members]
}
