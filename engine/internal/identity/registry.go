package identity

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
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

	// Descriptor holds the settings that peers must share. If it is nil, they are not compared.
	Descriptor *Agreement

	// InitialMembers is set only for an unattended start, where the node cannot know whether it has run before. A node
	// with an empty directory then accepts no frame until all initial members have responded, and does not bootstrap a
	// cluster if any of them has data.
	InitialMembers []wire.NodeID

	// Member reports whether a node is currently a voting member.
	Member func(wire.NodeID) bool
	// ReadReplicas reports whether the cluster has read replicas. It may be nil if there are none.
	ReadReplicas func() bool
	// StartRecovery is called when this node may have lost votes. The node must have stopped voting by the time it
	// returns.
	StartRecovery func(why string)
	// Cluster is the running node. If it is nil, every peer counts as a member, and Home must be empty.
	Cluster Cluster
}

// Registry holds a node's own identity and the identities that its peers have presented. It is safe for concurrent use.
type Registry struct {
	c Config

	mu         sync.Mutex
	closed     bool
	own        record
	runID      uint64 // ID of this process run
	empty      bool   // the node has neither voted nor learned a value
	older      bool   // the directory was created by a build without identity files
	recovering bool
	copied     bool                               // the directory is a copy, and the peers have not confirmed it yet
	uncounted  bool                               // the start count does not include this start yet (see postponeCount)
	unjudged   bool                               // no peer has judged this start, so it is not counted yet (see Started)
	heard      map[wire.NodeID]transport.Standing // the identities that peers have presented during this process run
	refused    map[wire.NodeID]bool               // whether each peer's last handshake was rejected
	again      map[wire.NodeID]bool               // the peers whose identity Review must check again
	changing   map[wire.NodeID]bool               // whether each peer's last accepted identity is expected to change
	invited    atomic.Bool                        // caches that this node needs no invitation to join, or already has one

	learned  record // the UUID and its confirmation as read from the log, until they are saved
	proposal uint64 // the cluster UUID that this node proposes if it is the leader
}

// Open loads the node's identity, creating one if the directory has none, and increments the start count. runID
// identifies this process run. Set fresh if the data directory has just been created.
func Open(c Config, runID uint64, fresh bool) (*Registry, error) {
	if c.Random == nil {
		c.Random = rand.Uint64
	}
	b := &Registry{
		c: c, runID: runID, empty: true,
		heard: make(map[wire.NodeID]transport.Standing), refused: make(map[wire.NodeID]bool),
		again: make(map[wire.NodeID]bool), changing: make(map[wire.NodeID]bool),
	}
	var err error
	if b.own, err = read(c.FS, c.File); err != nil {
		return nil, err
	}
	if fresh || b.own.directory == 0 {
		b.own, b.older = record{directory: b.randomID(), cleared: c.RecoveryQuorum == 0}, !fresh
	}
	b.own.starts++
	b.openHome(fresh)
	b.describe(fresh)
	b.recovering = b.own.recoveryReason != ""
	if c.Loading && b.own.starts > 1 {
		b.postponeCount()
	}
	if err = b.save(); !fresh && vfs.IsFull(err) {
		// The disk can be full despite the space reserved for this file, if a file system snapshot shares those blocks.
		b.postponeCount()
		return b, nil
	}
	return b, err
}

// Started is called when a node that was opened with Config.Loading has loaded its data. The start is counted once a
// peer has judged it and the verdict is saved. If failed or isolated starts counted too, they could raise an outdated
// copy's count past the value that the peers remember, and the peers would not notice the rollback.
func (b *Registry) Started() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.uncounted && !b.copied {
		b.uncounted, b.unjudged = false, true
	}
}

// postponeCount undoes this start's increment of the start count, until countStart saves it. That is needed
// while the node loads its data, while it runs on an unconfirmed copy, and while its disk is full. Meanwhile the node
// exchanges no frames, and its peers do not record its count. Otherwise they would see the same count again after a
// restart, and mistake the directory for an outdated copy.
func (b *Registry) postponeCount() {
	if !b.uncounted {
		b.uncounted = true
		b.own.starts--
	}
}

// countStart increments and saves the start count, if postponeCount has deferred that. If the write fails, the node
// keeps waiting and the next call tries again.
func (b *Registry) countStart() {
	if b.uncounted && b.put(func(r *record) { r.starts++ }) == nil {
		b.uncounted, b.copied = false, false
		markHome(b.c.Home)
	}
}

// judged counts the start, if it was waiting for a peer's verdict (see Started).
func (b *Registry) judged() {
	if b.unjudged {
		b.uncounted, b.unjudged = true, false
		b.countStart()
	}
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
func (b *Registry) randomID() uint64 {
	for {
		if n := b.c.Random(); n != 0 {
			return n
		}
	}
}

func (b *Registry) save() error {
	if b.closed {
		return errors.New("engine: the node is closed")
	}
	if err := vfs.ReplaceSmall(b.c.FS, b.c.File, b.own.encode()); err != nil {
		return fmt.Errorf("engine: write %s: %w", b.c.File, err)
	}
	return nil
}

// Own returns this node's identity.
func (b *Registry) Own() transport.Standing {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.identity()
}

func (b *Registry) identity() transport.Standing {
	s := transport.Standing{Founding: b.own.uuid, Directory: b.own.directory, Starts: b.own.starts, Life: b.runID,
		Flags: transport.ReadReplicas, Details: b.descriptorDetails()}
	set := func(on bool, f transport.Flags) {
		if on {
			s.Flags |= f
		}
	}
	if b.uncounted || b.unjudged {
		s.Starts++
	}
	set(b.empty, transport.Empty)
	set(b.recovering, transport.Suspect)
	set(b.c.Joining, transport.Joining)
	set(b.own.confirmed, transport.Closed)
	set(b.empty && b.witness(), transport.Witness)
	return s
}

// IdentityFor returns the identity to present to a peer. The asker argument is the peer's own identity, if it has
// presented one. In that case, the result also reports whether the peer's directory looks wiped or outdated.
func (b *Registry) IdentityFor(peer wire.NodeID, asker transport.Standing) transport.Standing {
	b.mu.Lock()
	defer b.mu.Unlock()
	if peer != b.c.Node && b.c.Descriptor != nil && !b.refusesOlderBuilds() {
		// An older build records the count that it is shown, and would take the same count after a crash for a rollback.
		b.judged()
	}
	s := b.identity()
	s.Flags |= b.memberFlags(peer)
	if asker.Tells() {
		s.Flags &^= flagClaims // only the dialing node can claim that the other address belongs to a member
	}
	if asker.Tells() && !b.foreign(asker) {
		s.Flags |= transport.Judges | b.checkHistory(peer, asker)
		if b.c.Cluster != nil && b.c.Cluster.Removed(peer) {
			s.Flags |= flagRemoved
		}
	}
	return s
}

// agree resolves a conflict between two cluster UUIDs that two leaders chose concurrently, unaware of each other. It
// applies only if this node has met the peer on the same directory before, which proves that both belong to one
// cluster. A confirmed UUID wins, and otherwise the higher one.
func (b *Registry) agree(peer wire.NodeID, s transport.Standing) {
	if !b.foreign(s) || b.own.confirmed || b.own.met[peer].directory != s.Directory {
		return
	}
	if s.Flags&transport.Closed != 0 || s.Founding > b.own.uuid {
		b.put(func(r *record) { r.uuid = s.Founding }) // on error, the next handshake retries
	}
}

// put applies change to this node's identity and saves it. If saving fails, the identity is left unchanged.
func (b *Registry) put(change func(*record)) error {
	was := b.own
	change(&b.own)
	err := b.save()
	if err != nil {
		b.own = was
	}
	return err
}

// foreign reports whether s has a different cluster UUID from this node.
func (b *Registry) foreign(s transport.Standing) bool {
	return s.Founding != 0 && b.own.uuid != 0 && s.Founding != b.own.uuid
}

// checkHistory compares the directory and start count that a peer presents with the ones on record. It returns
// Forgotten for a replaced directory, Older for an outdated copy, and 0 otherwise.
func (b *Registry) checkHistory(peer wire.NodeID, s transport.Standing) transport.Flags {
	m, met := b.own.met[peer]
	switch joins := s.Flags&transport.Joining != 0; {
	case s.Flags&transport.Suspect != 0 || b.empty:
		return 0
	case joins && s.Flags&transport.Empty != 0:
		if b.c.Member(peer) {
			return transport.Forgotten
		}
		return 0
	case !met && !hasData(s) && (b.own.confirmed || b.older):
		// Treat an unknown peer with an empty directory as having lost votes. A confirmed UUID proves that every member
		// once had data. A directory that predates identity files has no record of whom it met.
		return transport.Forgotten
	case !met:
		return 0
	case m.directory != s.Directory:
		if joins && s.Starts < m.starts && m.starts >= startsPerSlot && b.c.Member(peer) {
			return transport.Older // the peer abandoned this directory while it was a read replica (see Invited)
		}
		if s.Founding != 0 && s.Founding == b.own.uuid && s.Flags&transport.Empty == 0 {
			return 0 // the peer has completed recovery on the new directory
		}
		return transport.Forgotten
	case s.Starts < m.starts || s.Starts == m.starts && s.Life != m.runID:
		return transport.Older
	}
	return 0
}

// Voted records that this node has voted or has learned a value.
func (b *Registry) Voted() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.empty = false
	b.own.cleared = b.own.cleared || b.older // the node voted before identity files existed
}

// SetRecovering records whether this node is recovering. When recovery completes, it clears the stored recovery reason.
func (b *Registry) SetRecovering(on bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.recovering = on
	if on || b.own.recoveryReason == "" {
		return nil
	}
	return b.put(func(r *record) { r.recoveryReason, r.starts = "", r.starts+startsSkipped })
}

// startsSkipped is added to the start count when a node completes recovery. Otherwise a peer that was down in the
// meantime could remember a higher count than the restored copy has, and would send the node into recovery again.
const startsSkipped = 1 << 20

// Learned records a cluster UUID read from the log or a snapshot, and returns once it is durable. It never replaces a
// UUID that is confirmed or that a joining node got from its peers, because the data may be an earlier cluster's.
func (b *Registry) Learned(uuid uint64, confirmed bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own.uuid != 0 && b.own.uuid != uuid && (b.own.confirmed || b.c.Joining || !confirmed) {
		return nil
	}
	b.learned = record{uuid: uuid, confirmed: confirmed}
	return b.saveLearned()
}

// Refounded is called before the node meets a peer, with the UUID of the last recovery as a new cluster that its log
// records. The identity file may lack that UUID if it was lost, or if ba983e5 wrote the directory. A joining node
// prefers its identity file, because it may not have fetched the last recovery yet.
func (b *Registry) Refounded(uuid uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.c.Joining && !b.older {
		return nil
	}
	b.learned = record{uuid: uuid, confirmed: true}
	return b.saveLearned()
}

// saveLearned saves the UUID learned from the log. Peers don't see the UUID until it is saved.
func (b *Registry) saveLearned() error {
	l := b.learned
	if l.uuid == 0 || b.own.uuid == l.uuid && (b.own.confirmed || !l.confirmed) {
		return nil
	}
	err := b.put(func(r *record) { r.uuid, r.confirmed = l.uuid, l.confirmed })
	if err == nil {
		b.learned = record{}
	}
	return err
}

// RetrySave retries a save that failed in Learned. It reports whether the cluster UUID is confirmed, after which it
// never needs to be called again.
func (b *Registry) RetrySave() (confirmed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.saveLearned() == nil && b.own.confirmed
}

// PeersToPoll returns the members whose identity should be requested again: those that don't have this node's cluster
// UUID yet, or all of them while this node has no UUID or does not know whether it may vote. Rejected peers are
// included only if refused is set. Older builds are never included, because they would reject the request and log an
// error.
func (b *Registry) PeersToPoll(members []wire.NodeID, refused bool) (ids []wire.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	unsure := b.own.uuid == 0 || b.empty && !b.own.cleared && !b.c.Joining
	for _, id := range members {
		s, ok := b.heard[id]
		if ok && id != b.c.Node && (unsure || s.Founding != b.own.uuid || b.refused[id]) &&
			(refused || !b.refused[id]) {
			ids = append(ids, id)
		}
	}
	return ids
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

// Waits returns the reason why this node does not take part in its cluster yet, or "" if its directory is accepted.
func (b *Registry) Waits() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch missing := b.missing(); {
	case b.copied:
		return b.copyWaits()
	case b.uncounted:
		return "the disk is full, so this node cannot record its start: free space on the disk that holds its data"
	case b.uninvited():
		return "this node's data directory is empty: it is waiting to be added ('paxbench members add'); if it was a " +
			"voting member before, remove it and add a node with a new ID"
	case len(missing) > 0:
		return fmt.Sprintf("this node's data directory is empty: it is waiting for nodes %v to report whether they "+
			"have data; if the members have changed since bootstrap, remove it and add a node with a new ID", missing)
	case b.unverified() && b.knowsOfData(b.c.InitialMembers != nil):
		return fmt.Sprintf("this node's data directory is empty, but the cluster has data: %d other nodes must respond "+
			"before it votes; if that cluster was restored without this node, or its members have changed, start a "+
			"node with --join on an empty directory and add it; if a majority has lost its data, use "+
			"'paxbench refound'", b.c.RecoveryQuorum)
	}
	return ""
}

// Check decides whether this node may exchange frames with a peer that presented identity s. It returns nil if so, and
// otherwise the reason.
func (b *Registry) Check(peer wire.NodeID, s transport.Standing) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	// A restored directory has no identity file either. But a node that starts without votes will have a record of every
	// peer whose votes it counts, and must not take a late peer for one that has lost its data.
	b.older = b.older && !b.empty
	b.checkClaim(peer, s)
	err := b.checkDescribed(peer, s)
	if plant.Is(plant.StrangersCount) {
		err = nil
	}
	b.refused[peer] = err != nil && err != ErrWait
	if !b.refused[peer] { // a refused process may be another one with the same ID, while the member stays connected
		b.changing[peer] = s.Flags&(flagUninvited|flagUncounted) != 0
	}
	return err
}

func (b *Registry) checkPeer(peer wire.NodeID, s transport.Standing) error {
	if s.Flags&transport.ReadReplicas == 0 && b.c.ReadReplicas != nil && b.c.ReadReplicas() {
		return transport.Refuse(transport.RejectVersion,
			"node %d runs a build that does not support read replicas, which this cluster has: upgrade it", peer)
	}
	if !s.Tells() {
		delete(b.heard, peer)
		if b.c.InitialMembers != nil && b.unverified() && b.knows(peer) {
			return b.startRecovery(fmt.Sprintf("its data directory is empty, and the build of node %d does not tell whether it has data", peer))
		}
		if b.own.confirmed {
			return transport.Refuse(transport.RejectVersion,
				"node %d runs a build that does not support cluster UUIDs, which this cluster requires: upgrade it", peer)
		}
		b.judged() // this build gives no verdict
		return nil
	}
	s = b.recordPeer(peer, s)
	b.agree(peer, s)
	if b.foreign(s) {
		return transport.Refuse(transport.RejectFounding,
			"node %d has cluster UUID %016x, but this cluster has %016x: "+fromElsewhere, peer, s.Founding, b.own.uuid)
	}
	if s.Flags&flagRemoved != 0 && b.c.Cluster != nil && b.mayDismiss(peer, s) {
		b.c.Cluster.Dismiss()
	}
	if b.checkHistory(peer, s) != 0 {
		return transport.Refuse(transport.RejectForgotten,
			"node %d may have lost votes: it was a member before, but its data directory is empty or an older copy", peer)
	}
	if s.Flags&transport.Older != 0 && !b.recovering {
		if err := b.startRecovery(fmt.Sprintf("node %d knows of a later start of this node: its data directory is an older copy", peer)); err != nil {
			return err
		}
	}
	if s.Flags&transport.Judges != 0 {
		b.judged()
	}
	if b.c.Joining && !b.stranger(peer) {
		if err := b.join(s); err != nil {
			return err
		}
	}
	if err := b.checkInvitation(peer, s); err != nil {
		return err
	}
	// A non-member's verdict is ignored, so do not wait for it. Review asks again if the peer becomes a member.
	if b.confirmCopy(); b.uncounted || b.unjudged && b.knows(peer) {
		return ErrWait
	}
	if b.unverified() {
		if len(b.missing()) > 0 {
			return ErrWait
		}
		if err := b.checkEmpty(s.Founding); err != nil {
			return err
		}
		if !b.own.cleared && b.mayBeLate(s) {
			return ErrWait
		}
	}
	if err := b.checkUUID(peer, s); err != nil {
		return err
	}
	if s.Flags&flagUncounted != 0 || !b.knows(peer) && !b.c.Joining {
		return nil // too early to record the peer; Review does so once it is a member and has saved its start count
	}
	m, adopt := meeting{s.Directory, s.Starts, s.Life}, b.adoptsUUID(s)
	if b.own.met[peer] == m && !adopt {
		return nil
	}
	return b.put(func(r *record) {
		r.meet(peer, m)
		if adopt {
			r.uuid = s.Founding
		}
	})
}

// adoptsUUID reports whether this initial member takes the cluster UUID from a peer with identity s. A member that
// presents the UUID from a new directory counts as recovered (see checkHistory). A node that is not recovering
// therefore takes it only from an intact initial member that does not remember it on another directory. A node that
// joined may have got its UUID from another cluster.
func (b *Registry) adoptsUUID(s transport.Standing) bool {
	const flags = transport.Empty | transport.Suspect | transport.Judges | transport.Forgotten | transport.Joining
	return b.own.uuid == 0 && s.Founding != 0 && (b.recovering || s.Flags&flags == transport.Judges)
}

// recordPeer stores the identity that a peer presented. An identity may include the peer's verdict on whether this
// node's directory is wiped or outdated. If s has no verdict, an earlier one from the same run of the peer's process is
// kept.
func (b *Registry) recordPeer(peer wire.NodeID, s transport.Standing) transport.Standing {
	if !b.knows(peer) {
		s.Flags &^= verdicts
	}
	if old := b.heard[peer]; s.Flags&transport.Judges == 0 && old.Life == s.Life {
		s.Flags |= old.Flags & verdicts
	}
	b.heard[peer] = s
	return s
}

// Unverified reports whether this node has an empty directory and still needs its peers to confirm that it has never
// voted.
func (b *Registry) Unverified() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.unverified()
}

func (b *Registry) unverified() bool {
	return b.empty && !b.recovering && !b.own.cleared && !b.c.Joining
}

// missing returns the initial members that an unverified node is still waiting for.
func (b *Registry) missing() (ids []wire.NodeID) {
	for _, id := range b.c.InitialMembers {
		if _, ok := b.heard[id]; !ok && id != b.c.Node && b.unverified() {
			ids = append(ids, id)
		}
	}
	return ids
}

// witness reports whether this node, whose directory is empty, is known not to have lost data, so that other empty
// nodes can trust its response. That requires at least one peer with data. Every such peer must also have confirmed
// that it does not remember this node on a different directory.
func (b *Registry) witness() (aware bool) {
	for _, s := range b.heard {
		if hasData(s) {
			aware = true
			if s.Flags&transport.Judges == 0 || knewEarlier(s) {
				return false
			}
		}
	}
	return aware
}

// knewEarlier reports whether a peer's identity s proves that this node, whose directory is empty, once had data.
// Either the peer has met this node with a different directory, or the peer's cluster UUID is confirmed, which requires
// every member to have stored it.
func knewEarlier(s transport.Standing) bool {
	return s.Flags&(transport.Forgotten|transport.Closed) != 0
}

// hasData reports whether a peer has voted or learned a value. A recovering peer counts too: it may have lost votes,
// but it still remembers which directories it has met.
func hasData(s transport.Standing) bool { return s.Flags&transport.Empty == 0 }

// mayBeLate reports whether this node, whose directory is empty, is connecting to a cluster that already has data, and
// so must first find out whether it was a member before.
//
// There is one exception. If the only peers with data remember this node on a different directory, it may still connect
// to other empty nodes, because the operator is bootstrapping the cluster again. The exception does not apply to an
// unattended start (Config.InitialMembers), where no operator made that decision.
func (b *Registry) mayBeLate(s transport.Standing) bool {
	return hasData(s) || b.knowsOfData(b.c.InitialMembers != nil)
}

// knowsOfData reports whether any peer has data. If the argument is false, it ignores peers that remember this node on
// a different directory.
func (b *Registry) knowsOfData(remembered bool) bool {
	for _, s := range b.heard {
		if hasData(s) && (remembered || s.Flags&transport.Forgotten == 0) {
			return true
		}
	}
	return false
}

// checkEmpty determines whether this node, whose directory is empty, has ever voted. Any peer that counted one of its
// votes would remember it, so nothing is decided until Config.RecoveryQuorum peers have responded. If no node has data,
// responses from empty peers count. Otherwise an empty peer counts only if it is known not to have lost data itself
// (see witness).
//
// If a peer remembers this node on a different directory, this node enters recovery, but only once
// Config.RecoveryQuorum peers with data have responded. If fewer have data, the operator may be bootstrapping the
// cluster again, and that peer may be left over from the old cluster.
func (b *Registry) checkEmpty(uuid uint64) error {
	responded, withData, forgotten := 0, 0, wire.NodeID(0)
	data := b.knowsOfData(true)
	for id, s := range b.heard {
		switch {
		case s.Flags&transport.Judges == 0:
			continue
		case hasData(s) && s.Founding == 0 && b.own.met[id].directory == s.Directory:
			// This node met the peer while both were empty. Its data comes from a new bootstrap, and says nothing
			// about an earlier cluster.
		case hasData(s) && (s.Founding == uuid || s.Founding == 0 || uuid == 0):
			withData++
		case hasData(s), data && s.Flags&transport.Witness == 0:
			continue
		}
		responded++
		if knewEarlier(s) {
			forgotten = max(forgotten, id)
		}
	}
	if forgotten == 0 && responded < b.c.RecoveryQuorum || forgotten != 0 && withData < b.c.RecoveryQuorum {
		return nil
	}
	if forgotten != 0 {
		if err := b.startRecovery(fmt.Sprintf("its data directory is empty, and node %d has met it on another one",
			forgotten)); err != nil {
			return err
		}
	}
	return b.put(func(r *record) { r.cleared = true })
}

const fromElsewhere = "one of the two data directories is from an earlier bootstrap or from another cluster with this id; " +
	"if it is the other node's, move that directory away and start the node on an empty one; " +
	"otherwise correct the members' addresses"

// checkUUID handles the case where this node and the peer both have data, but at least one of them has no cluster UUID.
func (b *Registry) checkUUID(peer wire.NodeID, s transport.Standing) error {
	const new = transport.Empty | transport.Suspect | transport.Joining
	// This node has no UUID, although every member of the peer's cluster has stored one.
	lacks := b.own.uuid == 0 && s.Flags&transport.Closed != 0
	if b.recovering || b.c.Joining || (s.Flags&new != 0 || b.empty) && !lacks {
		return nil
	}
	none := func(who string, of wire.NodeID, number uint64) error {
		return transport.Refuse(transport.RejectFounding,
			"%s has data but no cluster UUID, while every member of node %d's cluster has %016x: "+fromElsewhere, who,
			of, number)
	}
	switch {
	case s.Flags&transport.Forgotten != 0:
		return transport.Refuse(transport.RejectFounding,
			"node %d remembers this node on another data directory: "+fromElsewhere, peer)
	case s.Founding == 0 && b.own.confirmed:
		return none(fmt.Sprintf("node %d", peer), b.c.Node, b.own.uuid)
	case lacks && s.Flags&(transport.Judges|flagRemoved) == transport.Judges && b.own.met[peer].directory == s.Directory:
		// This node has met the peer before, so it belongs to the cluster, and it must once have stored the UUID.
		return b.startRecovery(fmt.Sprintf("node %d knows that this node has stored the cluster UUID, which it now "+
			"lacks: its data directory is an older copy", peer))
	case lacks:
		return none("this node", peer, s.Founding)
	case s.Founding != 0 && b.own.uuid == 0 && s.Flags&transport.Judges == 0:
		return ErrWait // the peer has not yet said whether it remembers this node
	}
	return nil
}

// startRecovery puts this node into recovery. It saves the reason before any peer can see that the node is recovering.
// Peers that see this record the node's new directory and never report the loss again, so after a crash only the saved
// reason would keep the node from voting.
func (b *Registry) startRecovery(why string) error {
	if err := b.put(func(r *record) { r.recoveryReason = why }); err != nil {
		return err
	}
	b.recovering = true
	b.c.StartRecovery(why)
	return nil
}

// WithoutReadReplicas returns the first of members whose build is not known to support read replicas, or 0 if there is
// none.
func (b *Registry) WithoutReadReplicas(members []wire.NodeID) wire.NodeID {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range members {
		if id != b.c.Node && b.heard[id].Flags&transport.ReadReplicas == 0 {
			return id
		}
	}
	return 0
}

// AwaitsUUID reports whether the cluster has no UUID yet, but will choose one as soon as it has a leader.
func (b *Registry) AwaitsUUID() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.native && b.own.uuid == 0
}

// Next returns what the leader should propose now to establish the cluster UUID:
//
//   - a new UUID, if there is none yet and no member can be running a build without UUIDs;
//   - the UUID's confirmation (wire.FoundingClosed), once every member has the UUID;
//   - otherwise nothing, and the returned UUID is 0.
func (b *Registry) Next(members []wire.NodeID) (uuid uint64, step wire.FoundingStep) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own.confirmed {
		return 0, 0
	}
	all := true // every member has this node's UUID
	for _, id := range members {
		if id == b.c.Node {
			continue
		}
		s, ok := b.heard[id]
		if !ok && !b.own.native {
			return 0, 0
		}
		if s.Founding != 0 && b.own.uuid == 0 && !b.refused[id] {
			return 0, 0 // a UUID already exists, and this node is about to adopt it
		}
		all = all && s.Founding == b.own.uuid && !b.refused[id]
	}
	switch {
	case b.own.uuid == 0:
		if b.proposal == 0 {
			b.proposal = b.randomID() | wire.FoundingMin
		}
		return b.proposal, wire.FoundingOpen
	case all:
		return b.own.uuid, wire.FoundingClosed
	}
	return 0, 0
}
