package identity

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Config configures a Registry.
type Config struct {
	Node    wire.NodeID
	Joining bool // the node is not an initial member
	// RecoveryQuorum is the number of peers that must respond to guarantee that one of them knows of any vote this node
	// has lost. It is 0 if there are no peers.
	RecoveryQuorum int
	FS             vfs.FS
	File           string
	Home           string        // path of the file that reveals a copy (copy.go), or "" to skip that check
	Random         func() uint64 // source of random IDs; the default is rand.Uint64

	// Loading means that the node has yet to load its data, which may fail. Open then does not increment the start
	// count, and the caller must call Started once the node is up.
	Loading bool

	// Vouched means that an operator's word may end a recovery. The node then adds startsSkipped only if the identity
	// file holds a recovery reason. After mere damage, that could hide an outdated copy.
	Vouched bool

	// CannotRecover means that the quorums are so small that a recovery needs more peers than there are.
	CannotRecover bool

	// Descriptor holds the settings that peers must share. If it is nil, they are not compared.
	Descriptor *Agreement

	// InitialMembers is set only for an unattended start, where the node cannot know whether it has run before. A node
	// with an empty directory then accepts no frame until all initial members have responded, and does not bootstrap a
	// cluster if any of them has data.
	InitialMembers []wire.NodeID

	// Gated means that the node creates no cluster until it or another initial member is asked to. Requested means that
	// its settings ask for that throughout this run.
	Gated, Requested bool

	// Member reports whether a node is currently a voting member.
	Member func(wire.NodeID) bool
	// StartRecovery is called when this node may have lost votes. The node must have stopped voting by the time it
	// returns.
	StartRecovery func(why string)
	// Cluster is the running node. If it is nil, every peer counts as a member, and Home must be empty.
	Cluster Cluster
}

// Registry holds a node's own identity and the identities that its peers have presented. It is safe for concurrent use.
type Registry struct {
	c Config

	mu     sync.Mutex
	closed bool
	state
	refused      map[wire.NodeID]bool // whether each peer's last handshake was rejected
	again        map[wire.NodeID]bool // the peers whose identity Review must check again
	changing     map[wire.NodeID]bool // whether each peer's last accepted identity is expected to change
	invited      atomic.Bool          // caches that this node needs no invitation to join, or already has one
	verified     atomic.Bool          // Unverified has been false
	pastInit     atomic.Bool          // AwaitsInit can never be true again
	newlyInvited atomic.Bool          // see NewlyInvited

	learned  record // the UUID and its confirmation as read from the log, until they are saved
	proposal uint64 // the cluster UUID that this node proposes if it is the leader

	startsDue uint64 // the start count that the last recovery calls for
	hold      hold
}

// Open loads the node's identity, creating one if the directory has none, and increments the start count. runID
// identifies this process run. Set fresh if the data directory has just been created.
func Open(c Config, runID uint64, fresh bool) (*Registry, error) {
	if c.Random == nil {
		c.Random = rand.Uint64
	}
	b := &Registry{
		c: c, state: state{node: c.Node, joining: c.Joining, recoveryQuorum: c.RecoveryQuorum,
			initialMembers: c.InitialMembers, runID: runID, empty: true, heard: map[wire.NodeID]transport.Standing{}},
		refused: map[wire.NodeID]bool{}, again: map[wire.NodeID]bool{}, changing: map[wire.NodeID]bool{},
		hold: hold{seen: map[wire.NodeID]bool{}},
	}
	b.gated = c.Gated
	if c.Requested {
		b.requests = 1
	}
	var err error
	if b.own, err = read(c.FS, c.File); err != nil {
		return nil, err
	}
	if fresh || b.own.directory == 0 {
		b.own, b.older = record{directory: b.randomID(), cleared: c.RecoveryQuorum == 0}, !fresh
	}
	if err := b.checkHome(); err != nil {
		return nil, err
	}
	b.own.starts++
	b.describe(fresh) // before openHome, which may take the start count back to 1
	b.openHome()
	b.recovering = b.own.recoveryReason != ""
	b.trustsCopy = c.Vouched && b.acceptsVouch()
	if c.Loading && b.own.starts > 1 {
		b.postponeCount()
	}
	if err = b.save(b.own); !fresh && vfs.IsFull(err) {
		// The disk can be full despite the space reserved for this file, if a file system snapshot shares those blocks.
		b.postponeCount()
		return b, nil
	}
	return b, err
}

// Close prevents further writes, because another node may be started on the directory afterwards.
func (b *Registry) Close() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

// RecoveryReason returns the stored reason why this node may have lost votes, or "" if there is none. The reason
// survives restarts until recovery completes.
func (b *Registry) RecoveryReason() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.recoveryReason
}

// randomID returns a nonzero random number.
func (b *Registry) randomID() (n uint64) {
	for n == 0 {
		n = b.c.Random()
	}
	return n
}

func (b *Registry) save(r record) error {
	if b.closed {
		return errors.New("engine: the node is closed")
	}
	if err := vfs.ReplaceSmall(b.c.FS, b.c.File, r.encode()); err != nil {
		return fmt.Errorf("engine: write %s: %w", b.c.File, err)
	}
	return nil
}

// Own returns this node's identity.
func (b *Registry) Own() transport.Standing {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.identity(view{}, transport.Standing{})
}

// IdentityFor returns the identity to present to a peer. The asker argument is the peer's own identity, if it has
// presented one. In that case, the result also reports whether the peer's directory looks wiped or outdated.
func (b *Registry) IdentityFor(peer wire.NodeID, asker transport.Standing) transport.Standing {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.identity(b.view(peer), asker)
}

// put applies change to this node's identity and saves it. If saving fails, the identity is left unchanged.
func (b *Registry) put(change func(*record)) error {
	return b.apply(view{}, func(d *decision) { d.verdict = d.put(change) }).verdict
}

// view returns what the running node knows about its cluster and the given peer.
func (b *Registry) view(peer wire.NodeID) view {
	v := view{peer: peer, knows: true, member: b.c.Member(peer)}
	if c := b.c.Cluster; c != nil {
		v.View, v.running, v.knows, v.removed = c.View(), true, c.Knows(peer), c.Removed(peer)
	}
	if a := b.c.Descriptor; a != nil {
		v.described, v.settings, v.stored = true, a.Own, a.Stored
		v.version = a.Version
	}
	return v
}

// apply makes a decision with the pure function step, saves its record, and only then takes on its state and performs
// its actions. If the save fails, apply discards the decision and makes the one for a node that cannot save.
func (b *Registry) apply(v view, step func(*decision)) decision {
	d := decision{state: b.state, v: v}
	if step(&d); d.save {
		if v.saveErr = b.save(d.own); v.saveErr != nil {
			d = decision{state: b.state, v: v}
			step(&d)
		}
	}
	b.state = d.state
	for _, a := range d.actions {
		switch a {
		case actRecover:
			b.c.StartRecovery(b.own.recoveryReason)
		case actMarkHome:
			b.copies().MarkHome(b.c.Home)
		case actDismiss:
			b.c.Cluster.Dismiss()
		case actInvite:
			s := b.heard[v.peer]
			b.c.Cluster.Invite(v.peer, invitation(s.Directory, b.own.uuid))
		case actForeignPeer:
			b.c.Cluster.ForeignPeer(v.peer, d.serving)
		case actOutgrown:
			b.c.Cluster.Outgrown(v.peer)
		}
	}
	return d
}

// Voted records that this node has voted or has learned a value.
func (b *Registry) Voted() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.empty = false
	b.own.cleared = b.own.cleared || b.older // the node voted before identity files existed
}

// Doubt puts the whole node into recovery, unless it is recovering already.
func (b *Registry) Doubt(why string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.recovering {
		return nil
	}
	return b.apply(view{}, func(d *decision) { d.verdict = d.startRecovery(why) }).verdict
}

// UpdateRecovering records whether this node is recovering. When recovery completes, it clears the stored recovery reason
// and raises the start count. It reads the value with the Registry locked, because a value that was read earlier could
// clear the reason for a recovery that a handshake has started since.
func (b *Registry) UpdateRecovering(recovering func() bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	on := recovering()
	if b.recovering && !on && !b.c.Vouched { // only the log has the reason after Rejoin, or if the disk was full
		b.startsDue = b.own.starts + startsSkipped
	}
	b.recovering = on
	if on || b.own.recoveryReason == "" && b.own.starts >= b.startsDue {
		return nil
	}
	starts := b.own.starts
	if b.joining { // a new directory must count as later than the one that was invited; see Invited
		starts = max(starts, uint64(b.view(b.node).Members.Slot)*startsPerSlot)
	}
	return b.put(func(r *record) {
		r.recoveryReason = ""
		r.starts = starts + startsSkipped
	})
}

// ErrWait is returned by Check when the decision depends on information that has not arrived yet. Rejections by Check
// and Admit are created with transport.Refuse.
var ErrWait = errors.New("engine: not known yet")

// Admit retries Check every waitStep for up to waitMax.
const (
	waitMax  = 300 * time.Millisecond
	waitStep = 5 * time.Millisecond
)

// Admit is like Check, but on ErrWait it waits briefly for the concurrent handshakes with other peers to supply the
// missing information.
func (b *Registry) Admit(peer wire.NodeID, s transport.Standing) error {
	for end := time.Now().Add(waitMax); ; time.Sleep(waitStep) {
		err := b.Check(peer, s)
		if err != ErrWait {
			return err
		}
		if time.Now().After(end) {
			return transport.Refuse(transport.RejectForgotten, "%s",
				cmp.Or(b.Waits(), fmt.Sprintf("node %d has not said yet whether it remembers this node", peer)))
		}
	}
}

// Check decides whether this node may exchange frames with a peer that presented identity s. It returns nil if so, and
// otherwise the reason.
func (b *Registry) Check(peer wire.NodeID, s transport.Standing) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	v := b.view(peer)
	if err := b.checkHold(v, s); err != nil {
		return err
	}
	d := b.apply(v, func(d *decision) { *d = decide(d.state, d.v, s) })
	err := b.admitSettings(&d, s)
	if plant.Is(plant.StrangersCount) {
		err = nil
	}
	b.refused[peer] = err != nil && err != ErrWait
	if !b.refused[peer] { // a refused process may be another one with the same ID, while the member stays connected
		b.changing[peer] = s.Flags&(flagUninvited|flagUncounted|transport.Suspect) != 0
	}
	return err
}
