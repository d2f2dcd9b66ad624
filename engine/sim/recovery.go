package sim

import (
	"maps"
	"math"
	"math/bits"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// This file tracks disks that lose acknowledged records, and nodes that are recovering because they may have lost
// votes. The engine's API calls such nodes "suspect".

// lossState tracks whether a node has lost data and how far it has recovered.
type lossState struct {
	recovering uint64 // one bit for each group whose replica is recovering
	lostData   bool   // the disk lost acknowledged records that have not been recovered yet
	newLoss    bool   // no process has started on the disk since it lost records
	// unaware means that the node cannot tell from its own disk that it lost votes, and has to learn that from its
	// peers. This happens after a mistaken bootstrap or a rollback.
	unaware    bool
	rolledBack bool // the votes were lost by restoring an older copy of the directory; set only with unaware
	olderCopy  bool // a node that has never had a vote was rolled back, and has not recovered since
	// neverVoted has a bit set for each group in which the node had never been a voter at the time its directory was
	// wiped. It is valid only while the field unaware is true.
	neverVoted uint64
	// recovered has a bit set for each group that has recovered since the loss. After a reboot, an unaware node does so too.
	recovered uint64
	// doomed means that the node has lost data after a membership change, or during one. It must be replaced unless
	// mayRecover holds.
	doomed bool

	// outdated means that the node has run on a later directory. Its peers may demand a recovery, even if it has lost no vote.
	outdated     bool
	repairable   bool // the node is starting on a damaged log of which the operator has a copy
	lostUnsynced bool // a reboot under relaxed fsync is among the causes of lostData
	onlyUnsynced bool // it is the only cause

	tornByPower bool // a power loss has left the last write looking damaged, and the node has not recovered since
	tornTail    bool // the node is recovering only from an unfinished write
	waitsForAll bool // the process has started with the verdict remedy.UnfinishedWrite or remedy.Moved
	// Since the node last started, it has lost power, and that may have left garbage in a sector, which counts as damage.
	lostPower, garbled bool
}

// unawareIn reports whether the node has lost votes in group g without knowing it. A wiped node has lost none in a
// group in which it had never been a voter, so that group may still add or promote it.
func (s *lossState) unawareIn(g wire.GroupID) bool {
	return s.unaware && (s.neverVoted|s.recovered)>>g&1 == 0
}

// mayLackData reports whether the node's disk may lack something that it once held.
func (s *lossState) mayLackData() bool { return s.lostData || s.doomed || s.outdated }

// loseLogTail damages or erases the last write of a node's log.
func (n *nemesis) loseLogTail(p *proc) {
	if p.history.votes%2 == 0 {
		n.damageLogTail(p)
	} else {
		n.eraseLastWrite(p)
	}
}

// damageLogTail damages the last record of a node's log, whether or not the record was acknowledged. It does nothing if
// one more damaged node would be more than the cluster can recover from.
func (n *nemesis) damageLogTail(p *proc) {
	if n.w.relaxed() || !n.w.survivesLossOf(p) {
		return
	}
	p.crash(false)
	defer p.restartLater()
	last, length, ok := p.lastRecord()
	if !ok {
		return
	}
	name := filepath.Join(p.disk.wal, filepath.Base(last.File))
	at, bit := last.Offset+n.w.rng.Int64N(int64(length)), n.w.rng.IntN(8)
	flip := func(b []byte) []byte { b[at] ^= 1 << bit; return b }
	image := p.disk.mem.Clone()
	image.Corrupt(name, flip)
	if rep, err := wal.InspectFS(image, p.disk.wal, nil); err != nil {
		// The damaged write also recorded that an old log segment, since deleted, was obsolete. Without that record the
		// segment seems to be missing, and the node would never start again. Skip the fault.
		n.w.counts["logs damaged at the end refused"]++
		return
	} else if !rep.Verdict.Torn {
		n.w.fail("S15", p.id, 0, "a flipped bit in the last log record was not detected: %v", rep.Verdict)
	}
	p.disk.mem.Corrupt(name, flip)
	p.markDataLoss()
	n.w.injected("logs damaged at the end")
}

// eraseLastWrite erases the end of a node's log, so that a write that may have been acknowledged looks unfinished. It then
// keeps the node's peers away for longer than any deadline, because one of them may hold the only other copy.
func (n *nemesis) eraseLastWrite(p *proc) {
	if n.w.relaxed() || n.cannotLoseData(p) {
		return
	}
	p.crash(false)
	defer p.restartLater()
	last, length, ok := p.lastRecord()
	if !ok {
		return
	}
	name := filepath.Join(p.disk.wal, filepath.Base(last.File))
	erase := func(b []byte) []byte {
		sector := (last.Offset + int64(length) - 1) &^ (vfs.SectorSize - 1)
		clear(b[sector:min(sector+2*vfs.SectorSize, int64(len(b)))]) // with the end marker
		return b
	}
	image := p.disk.mem.Clone()
	image.Corrupt(name, erase)
	if !p.hasUnfinishedWrite(image) {
		return
	}
	p.disk.mem.Corrupt(name, erase)
	p.markDataLoss()
	n.w.injected("logs damaged at the end")
	n.w.counts["last writes erased"]++
	n.accompany(p)
}

// lastRecord returns the last record in the log of a stopped node. ok is false unless the log ends cleanly, with a write
// that is not the first of its segment.
func (p *proc) lastRecord() (last wal.Entry, length int, ok bool) {
	rep, err := wal.InspectFS(p.disk.mem, p.disk.wal, func(e *wal.Entry) error {
		last, length = *e, e.Record.Frame.Len()
		return nil
	})
	return last, length, err == nil && !rep.Verdict.Torn && rep.Segments[len(rep.Segments)-1].Groups >= 2
}

// hasDamage reports whether the node has lost acknowledged records, or would refuse to start or need recovery if it
// restarted now. An unreadable sector counts even if the log has not reached it yet.
func (p *proc) hasDamage() bool {
	return p.lossState.mayLackData() || p.hasLostMarker() || p.disk.mem.Bad()
}

// needsPeers reports whether the node may have to recover from a quorum of intact nodes before it votes again.
func (p *proc) needsPeers() bool {
	s := &p.lossState
	if p.hasDamage() || p.disk.isCopy || s.garbled || s.tornByPower {
		return true
	}
	if s.tornTail {
		return false
	}
	return s.recovering != 0 || s.recovered != 0 && p.hasRecoveryMarker()
}

// hasRecoveryMarker reports whether a restart would begin a recovery. The markers outlast a recovery by a moment.
func (p *proc) hasRecoveryMarker() bool {
	_, err := vfs.ReadFile(p.disk.mem, filepath.Join(p.disk.wal, "suspect"))
	return err == nil || p.savedIdentity().RecoveryReason != ""
}

// hasLostMarker reports whether the log directory contains the marker file that a node writes when it gives up a
// damaged log. The marker can be left behind if the node crashes just as it finishes recovery.
func (p *proc) hasLostMarker() bool {
	mark, err := vfs.ReadFile(p.disk.mem, filepath.Join(p.disk.wal, "suspect"))
	line, _, _ := strings.Cut(string(mark), "\n")
	return err == nil && strings.HasSuffix(line, " lost")
}

// onRecoveryEvent counts a replica's recovery and removal events, and updates the node's lossState.
func (p *proc) onRecoveryEvent(g wire.GroupID, e *paxos.Event) {
	c, bit := p.w.counts, uint64(1)<<g
	if p.disk.copied { // see startOnImage
		return
	}
	switch e.Kind {
	case paxos.EventRemoved:
		c["nodes told that they were removed"]++
	case paxos.EventSuspect:
		c["suspects"]++
		p.lossState.unaware, p.lossState.rolledBack, p.lossState.tornTail = false, false, false
		p.lossState.recovering |= bit
	case paxos.EventTornTail:
		c["unfinished writes discarded"]++
		p.lossState.tornTail = true
		p.lossState.recovering |= bit
	case paxos.EventCannotHeal:
		c["suspects that cannot heal"]++
	case paxos.EventHealed:
		p.reps[g-1].judgeRecovery()
		p.lossState.recovering &^= bit
		if p.lossState.recovering == 0 {
			p.lossState.lostUnsynced = false
			p.lossState.outdated = p.lossState.outdated && p.lossState.tornTail
		}
		p.lossState.recovered |= bit
		p.lossState.unaware = p.lossState.unaware && p.lossState.recovering != 0
		p.lossState.rolledBack = p.lossState.rolledBack && p.lossState.unaware
		p.lossState.olderCopy = p.lossState.olderCopy && p.lossState.recovering != 0
		p.lossState.doomed = p.lossState.doomed && (p.lossState.recovering != 0 || p.lossState.tornTail)
		c["suspects healed"]++
		if !p.lossState.tornTail && !p.w.oracles[g-1].hasHad(p.id) {
			c["recoveries in a group that has yet to add the node"]++
		}
		if p.lossState.lostData {
			c["damaged logs healed"]++
			// The node may prepare a forgotten ballot again. No quorum has promised one above those that it has recovered.
			maps.DeleteFunc(p.w.oracles[g-1].owners, func(o owned, _ int) bool {
				return o.ballot.Node() == p.id && o.ballot > e.Ballot
			})
			// A sector that has decayed since the start is still damaged.
			p.lossState.lostData = p.lossState.recovering != 0 || p.lossState.newLoss
			if p.joined() || p.w.votersChanged {
				c["recoveries after a membership change"]++
			}
		}
	}
}

// checkTail checks how a starting node has judged the end of its log. Unless the disk was damaged, a crash must leave no
// torn tail, and a power loss only an unfinished write. That write is ambiguous if all that it lacks is a single bit.
func (p *proc) checkTail(v wal.Verdict) {
	s := &p.lossState
	damaged := v.Torn && (!v.Unfinished || p.w.k.strict)
	s.tornByPower = s.tornByPower || damaged && s.lostPower
	if v.Torn && !((v.Unfinished || v.Ambiguous) && s.lostPower) && !s.garbled && !s.lostData && !s.olderCopy && !s.unaware {
		p.w.fail("S15", p.id, 0, "finds a torn tail on an intact disk (power loss: %v): %v", s.lostPower, v)
	}
}

// awaitRecovery checks that nodes with damaged logs finish recovery once enough peers are up. The members do not answer
// a node in a group from which it has been removed.
func (w *world) awaitRecovery() {
	recovers := func(r *replica) bool {
		if r.p.disk.isCopy && r.p.lossState.tornTail && !r.member() && !r.o.hasVoter(r.p.id) {
			return false // after a move, a joining node waits for a leader that adds it
		}
		return r.p.lossState.recovering>>r.o.g&1 != 0 && (r.member() || !r.d.Status().Removed)
	}
	recoveringNode := func() *proc {
		for _, p := range w.procs {
			lacksPeers := p.auxiliary() && w.mainLost() && (!p.lossState.tornTail || p.disk.isCopy)
			if !p.lost && (p.d == nil || p.looksForeign()) {
				return p
			}
			if w.working(p) && slices.ContainsFunc(p.reps, recovers) && !lacksPeers {
				return p
			}
		}
		return nil
	}
	if !w.runUntil(w.now+int64(time.Minute), func() bool { return recoveringNode() == nil }) {
		p := recoveringNode()
		if p.d == nil {
			w.fail("L5", p.id, 0, "did not restart: %s", w.roles())
		}
		st := p.reps[0].d.Status()
		w.fail("L5", p.id, 0, "is still recovering (%s): %s %+v", st.Suspect, w.roles(), st)
	}
}

// The rest of this file defines "chosen" for a cluster in which nodes can lose votes. A node starts a new incarnation
// each time it recovers.
//
// Suppose that node A voted, lost the vote and recovered. Whether the lost vote counts toward a quorum together with a
// vote of node B depends on when B voted:
//
//   - If B voted before it learned of A's new incarnation, the two count together, because A's recovery saw and adopted
//     B's vote.
//   - If B voted afterwards, they do not. A's recovery need not have seen B's vote, and no node will count the two
//     together.

// incarnationMap holds each node's incarnation number, indexed by node ID. The number rises each time the node recovers
// from losing votes. The map is nil if no node has recovered. It is immutable: the with method returns a copy.
type incarnationMap []uint64

func (l incarnationMap) of(n wire.NodeID) uint64 {
	if int(n) < len(l) {
		return l[n]
	}
	return 0
}

// with returns l merged with the encoded incarnations from a log record.
func (l incarnationMap) with(incarnations []byte) incarnationMap {
	next := l
	for in := range wire.IterIncarnations(incarnations).All() {
		if next.of(in.Node) < in.Number && in.Node != math.MaxUint32 { // see paxos.noNode
			grown := make(incarnationMap, max(len(next), int(in.Node)+1))
			copy(grown, next)
			grown[in.Node] = in.Number
			next = grown
		}
	}
	return next
}

// cast is one node's vote in a round.
type cast struct {
	by wire.NodeID
	// the voter's incarnation number (see incarnationMap) when it last held this vote
	incarnation uint64
	knows       incarnationMap // each node's incarnation number, as known to the voter when it voted
	forgotten   bool           // a later incarnation has lacked the vote, and may have promised without reporting it
}

// cast adds a node's vote to the round. A repeated vote changes nothing, unless the node has since lost the first one.
func (r *round) cast(by wire.NodeID, knows incarnationMap) {
	for i := range r.casts {
		if c := &r.casts[i]; c.by == by {
			if knows.of(by) > c.incarnation {
				*c = cast{by: by, incarnation: knows.of(by), knows: knows}
			}
			return
		}
	}
	r.casts = append(r.casts, cast{by: by, incarnation: knows.of(by), knows: knows})
}

// complete reports whether the round has a quorum of votes. A vote that its node has since lost does not count together
// with votes from nodes that already knew of the loss.
func (r *round) complete(quorum int) bool {
	n := len(r.casts)
	for set := uint(0); n >= quorum && set < 1<<n; set++ {
		if bits.OnesCount(set) == quorum && r.together(set) {
			return true
		}
	}
	return false
}

func (r *round) together(set uint) bool {
	for i := range r.casts {
		for j := range r.casts {
			if a, b := &r.casts[i], &r.casts[j]; (set>>i)&(set>>j)&1 == 1 && a.knows.of(b.by) > b.incarnation {
				return false
			}
		}
	}
	return true
}

// newIncarnation is called when a node's incarnation number rises, which happens when it recovers from losing votes.
// Each of its earlier votes that is on its disk now is counted again under the new number, unless it has only come back
// with an earlier directory.
func (o *oracle) newIncarnation(by wire.NodeID, k *durable) {
	for s := range o.slots {
		for i := range o.slots[s].rounds {
			r := &o.slots[s].rounds[i]
			for j := range r.casts {
				switch c := &r.casts[j]; {
				case c.by != by, c.forgotten:
				case k.voted(wire.Slot(s), r.ballot, r.hash):
					c.incarnation = k.incarnationMap.of(by)
					o.vote(by, wire.Slot(s), r.ballot, r.hash)
				case k.incarnationMap.of(by) > c.incarnation:
					c.forgotten = true
				}
			}
		}
	}
}

// accepted counts the vote that a node announces in an Accepted message. Most votes were already counted when they
// reached the disk. The exception is a vote that the node copied from a peer during recovery, which counts only once it
// is announced.
func (o *oracle) accepted(by wire.NodeID, k *durable, s wire.Slot, b wire.Ballot) {
	for _, v := range k.votes[s] {
		if v.ballot == b && !v.learned {
			o.vote(by, s, b, v.hash)
		}
	}
}
