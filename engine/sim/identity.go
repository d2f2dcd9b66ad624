package sim

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file simulates the identity handshake, and the operator mistakes that the handshake must detect. As in package
// transport, two processes exchange their identities (transport.Standing) before any frame passes between them. A
// process is accepted as a given node only if it runs at that node's address.

// handshake is the result of the latest identity handshake from one process to another.
type handshake struct {
	from, to int // the runID of each process at the time of the handshake
	ok       bool
	due      int64 // when the next attempt ends, unless ok is set
}

// handshakeRetry is how long a process waits before it retries a rejected handshake.
const handshakeRetry = int64(5 * time.Millisecond)

// handshakeTime returns how long it takes to connect: three round trips, and up to four more for TLS and for the peer to
// verify the process.
func (n *network) handshakeTime(from, to wire.NodeID) time.Duration {
	trip := n.w.k.RoundTrip + n.detour(from, to)
	return n.w.between(3*trip, 7*trip)
}

// DialState tells the node what a real transport would observe. Without the handshake, the transport stands for a custom
// one, which never reports a connection.
func (t *port) DialState(id wire.NodeID) wire.DialState {
	p, q := t.p, t.p.w.proc(id)
	if q == nil || !p.reachesBothWays(q) || !t.reaches(id) {
		switch {
		case !p.w.k.silentOutages:
			return wire.DialRefused
		case (p.id+id)%2 == 0: // on half of the links, a router reports that the host is unreachable
			return wire.DialFailed
		}
		return wire.DialUnknown
	}
	if m := &p.w.net.handshakes[p.id-1][id-1]; m.ok && m.from == p.runID && m.to == q.runID {
		return wire.DialConnected
	}
	return wire.DialUnknown
}

// connected reports whether frames may pass from one process to another. It performs a handshake if one is due.
func (n *network) connected(from, to *proc) bool {
	switch {
	case !n.w.k.Standing, from == to:
		return true
	case from.d == nil || to.d == nil, from.duplicate && !from.foreign && !plant.Is(plant.TwinCounts):
		return false
	}
	m := &n.handshakes[from.id-1][to.id-1]
	if from.duplicate || to.duplicate {
		m = new(handshake) // a copy shares the real node's ID, so do not cache its result
	} else if m.from != from.runID || m.to != to.runID {
		*m = handshake{from: from.runID, to: to.runID, due: n.w.now + int64(n.handshakeTime(from.id, to.id))}
		if n.detour(from.id, to.id) != 0 { // that fault lasts until the handshake has ended
			n.last = max(n.last, m.due)
		}
	}
	if m.ok || n.w.now < m.due {
		return m.ok
	}
	m.due = n.w.now + handshakeRetry
	from.noteHandshake(to, true)
	to.noteHandshake(from, false)
	hello := from.identityFor(to, transport.Standing{})
	m.ok = from.admits(to, to.identityFor(from, hello)) && to.admits(from, hello)
	if !m.ok {
		n.w.counts["introductions refused"]++
	}
	for _, p := range []*proc{from, to} {
		// The handshake may have written to either node's disk or given the node work to do.
		if !p.duplicate {
			n.w.after(0, p.poke)
		}
	}
	return m.ok
}

// joinedForeignCluster reports whether p, as an empty joining node, has believed another cluster's node that answered at an
// address through which it joins. It has nothing else to recognize its cluster by, even if it was a voter before. The
// members refuse it, and tell the operator to start it on an empty directory.
func (p *proc) joinedForeignCluster() bool {
	if len(p.w.foreignUUIDs) == 0 {
		return false
	}
	own := p.d.Tell(p.id, transport.Standing{})
	source, foreign := p.w.foreignUUIDs[own.Founding]
	if !foreign {
		return false
	}
	configured, joins := p.peers()
	listed := p.w.k.AnyOrder && p.w.proc(source).hasVoted()
	trusted := listed || configured[source] != ""
	emptied := p.lossState.mayLackData() && own.Flags&transport.Empty != 0
	hasVotes := p.mayVote() && !emptied
	return joins && trusted && !hasVotes
}

// identityFor returns the identity that p sends to a peer in a handshake. If p is replying, asker is the identity that
// the peer sent; otherwise it is zero.
func (p *proc) identityFor(to *proc, asker transport.Standing) transport.Standing {
	s := p.d.Tell(to.id, asker)
	if slices.Contains(p.w.oldUUIDs, s.Founding) {
		p.w.fail("UUID", p.id, 0, "presents the UUID %016x of a cluster before the recovery", s.Founding)
	}
	return s
}

// admits reports whether p accepts peer q after receiving q's identity s.
func (p *proc) admits(q *proc, s transport.Standing) bool {
	err := p.d.Judge(q.id, s)
	if q.duplicate || errors.Is(err, identity.ErrWait) {
		return err == nil
	}
	p.refusal = cmp.Or(err, p.refusal)
	otherUUID := err != nil && s.Founding != 0 && s.Founding != p.savedIdentity().UUID
	if otherUUID && s.Flags&(transport.Closed|transport.Empty) == transport.Closed {
		p.refusedUUID = true
	}
	if s.Flags&transport.Forgotten != 0 || otherUUID {
		p.disowned = true
	}
	return err == nil
}

func (p *proc) identityFile() string { return filepath.Join(p.disk.root, "standing") }

// savedIdentity returns the identity in the node's directory, or the zero value if there is none.
func (p *proc) savedIdentity() identity.Saved {
	saved, _ := identity.ReadSaved(p.disk.mem, p.identityFile()) // the start reports an error
	return saved
}

// disconnect forces two processes to repeat their handshake.
func (n *network) disconnect(a, b wire.NodeID) {
	n.handshakes[a-1][b-1], n.handshakes[b-1][a-1] = handshake{}, handshake{}
}

// Life returns a number that is unique to this process run. A nonzero result tells the driver that the transport
// performs identity handshakes.
func (t *port) Life() uint64 {
	if !t.p.w.k.Standing {
		return 0
	}
	return uint64(t.p.id)<<32 | uint64(t.p.runID)
}

// Discard tells Send to drop the current frame. The engine may call it from within Send, during the identity handshake.
func (t *port) Discard() { t.discards++ }

// Part forces a new handshake with a peer.
func (t *port) Part(id wire.NodeID) {
	if !t.dead && !t.p.duplicate && t.p.w.proc(id) != nil {
		t.p.w.net.disconnect(t.p.id, id)
	}
}

// pollPeers stands in for the goroutines that connect to a node's peers, and for the one that runs package admission.
func (p *proc) pollPeers() {
	if p.d == nil {
		return
	}
	if p.outdated() && !p.lost {
		p.w.counts["refused builds upgraded"]++
		p.crash(false)
		p.restartWithin(2 * time.Millisecond)
		return
	}
	if p.joinedForeignCluster() && !p.lost {
		p.w.counts["joining nodes misled by another cluster"]++
		p.wipe()
		return
	}
	p.after(10*time.Millisecond, p.pollPeers)
	p.awaitsPeers = p.d.Asks()
	ask := func(id wire.NodeID) (transport.Standing, error) {
		q := p.w.proc(id)
		if q == nil || !p.reachesBothWays(q) {
			return transport.Standing{}, errors.New("no answer")
		}
		return q.identityFor(p, p.identityFor(q, transport.Standing{})), nil
	}
	if p.pausedUntil <= p.w.now {
		for _, q := range p.w.procs { // a node connects to every peer when it starts
			if q != p && p.reachesBothWays(q) && p.w.net.connected(p, q) && p.w.k.Standing {
				p.watch(q)
			}
		}
		if p.d.InquireDue() {
			p.inquire(ask)
		}
		p.schedule()
	}
}

// operatorFaults lists the operator mistakes that the identity handshake must detect. They are injected only if the
// handshake is enabled (Knobs.Standing).
var operatorFaults = []fault{
	{"copy of a directory started", 2, (*nemesis).startCopy},
	{"another cluster's node at the address", 2, (*nemesis).startForeignNode},
	{"founded again by mistake", 2, (*nemesis).bootstrapAgain},
	{"directory copied for a restore", 3, (*nemesis).restoreCopy},
	{"directories moved", 1, (*nemesis).moveDirs},
}

// startCopy starts a second process on a copy of a node's directory. The copy dials the other members and also receives
// every frame that is sent to the real node. The members must ignore all of its messages.
func (n *nemesis) startCopy(p *proc) { n.startDuplicate(p, false) }

// startForeignNode places a node of another cluster, with the same node ID, at p's address. This happens when an
// operator mistypes an address or leaves an earlier cluster's directory in place. The other cluster is a copy of this
// one, so its node has all the state that it would need to vote here.
func (n *nemesis) startForeignNode(p *proc) {
	for _, q := range n.w.procs {
		if q.d == nil || q.d.Tell(q.id, transport.Standing{}).Founding == 0 {
			// Skip the fault until the cluster has a UUID. Before that, the real transport detects a foreign node by
			// dialing back the claimed node's address, and the simulator does not model this.
			return
		}
	}
	n.startDuplicate(p, true)
}

// copyStopped is the name of a counter. It counts processes that ran on a copy of a node's directory and panicked
// because their log diverged from the cluster's.
const copyStopped = "copies of directories that stopped themselves"

// startDuplicate starts a second process with p's node ID on a copy of p's disk. If foreign is set, the copy gets a
// different cluster UUID.
func (n *nemesis) startDuplicate(p *proc, foreign bool) {
	w := n.w
	if p.d == nil || p.disk.armed > 0 || p.hasDamage() || w.k.Nodes == 1 {
		return
	}
	q := newProc(w, p.id)
	q.duplicate, q.foreign, q.disk = true, foreign, newDisk(w, p.id)
	q.disk.mem, q.disk.copied = p.disk.mem.Clone(), true
	q.disk.mem.Reboot()
	if foreign {
		uuid := w.rng.Uint64()
		if w.foreignUUIDs == nil {
			w.foreignUUIDs = map[uint64]wire.NodeID{}
		}
		w.foreignUUIDs[uuid] = p.id
		s := fmt.Sprintf("paxbench-standing 1\nfounding %016x closed\ndirectory %016x\nstarts 3\ncleared\n",
			uuid, w.rng.Uint64())
		s += fmt.Sprintf("crc32c %08x\n", crc32.Checksum([]byte(s), wire.Castagnoli))
		must(vfs.ReplaceSmall(q.disk.mem, q.identityFile(), []byte(s)))
	}
	q.runID = 1 << 20 // higher than any run ID of p
	q.fs = &diskFS{FS: q.disk.mem, d: q.disk}
	q.port = &port{p: q}
	q.reps = q.newReplicas()
	c := q.driverConfig()
	c.Event = func(wire.GroupID, paxos.Event) {}
	c.Chosen = func(wire.GroupID, wire.Slot, wire.Ballot, wire.Batch) {}
	d, err := inspect.NewDriver(q.config(false), q.w.k.Limits, c)
	if err != nil {
		return // the disk was copied in the middle of a write
	}
	q.d = d
	if foreign {
		w.injected("nodes of other clusters met")
	} else {
		w.injected("copies of directories started")
	}
	p.copy, w.copies = q, append(w.copies, q)
	end := w.now + int64(w.between(0, time.Second))
	stop := func() {
		if p.copy == q {
			p.copy = nil
		}
		q.discard()
	}
	var step func()
	step = func() {
		defer func() {
			// The copied process q receives replies that were meant for the real node, so its log may diverge and make
			// the engine panic. That is expected, so just stop q.
			if x := recover(); x != nil {
				if _, ok := x.(*Violation); ok {
					panic(x)
				}
				w.counts[copyStopped]++
				stop()
			}
		}()
		if w.now < end && q.d.Err() == nil && !w.faultsOver {
			for _, g := range q.d.Groups() {
				g.Turn(true)
			}
			for q.d.WriteDue() || q.d.SyncDue() {
				q.d.Write()
				q.d.Sync()
				if q.d.Err() != nil {
					break
				}
			}
			w.after(w.k.Tick, step)
			return
		}
		stop()
	}
	step()
}

// bootstrapAgain empties a node's directory and bootstraps the node again, as a supervisor that always passes
// --bootstrap would. The peers remember the node's previous directory, so the node must recover before it votes.
func (n *nemesis) bootstrapAgain(p *proc) {
	w := n.w
	if w.k.Changes && w.chance(2) {
		p = w.procs[len(w.procs)-1-w.rng.IntN(min(2, len(w.procs)))] // prefer the nodes that joined last
	}
	if p.d == nil || n.cannotLoseData(p) || !p.isRemembered() {
		return
	}
	p.wipeAndBootstrap()
}

// wipeAndBootstrap wipes the node by mistake.
func (p *proc) wipeAndBootstrap() {
	p.w.injected("directories founded again by mistake")
	p.wipe()
}

// wipe replaces the node's disk, and starts the node in the same way as the first time.
func (p *proc) wipe() {
	if !p.mayVote() {
		p.startAsNew()
		return
	}
	p.crash(false)
	p.startEmpty()
}

// startEmpty restarts a stopped node that may have voted on an empty directory.
func (p *proc) startEmpty() {
	boots := p.disk.boots
	p.disk = newDisk(p.w, p.id)
	p.disk.boots = boots
	p.lossState = lossState{}
	p.rejoin = false
	p.markDataLoss()
	p.markEmpty()
	p.bootstrapSoon()
}

// markEmpty records that the node may take its directory for a new one.
func (p *proc) markEmpty() {
	p.disk.forgetLog()
	unconfirmed := func(q *proc) bool { return q != p && !q.savedIdentity().Confirmed }
	if p.w.k.unattended && slices.ContainsFunc(p.w.procs, unconfirmed) {
		p.awaitsPeers = true // without a confirmed UUID, it waits for every initial member
	}
	p.lossState.neverVoted = 0
	// A node that joined later counts as damaged. That holds even if its addition is still pending and it has cast no
	// vote, because the members may reject it once the addition is chosen.
	p.lossState.unaware, p.lossState.doomed = p.hasVoted(), p.joined() && p.mayVote()
	for _, o := range p.w.oracles {
		if !o.hasVoter(p.id) {
			p.lossState.neverVoted |= 1 << o.g
		}
	}
}
