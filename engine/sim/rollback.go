package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// This file lets earlier directories of a node return (docs/reference/faults.md F21): a snapshot of its volume, or the
// volume itself after a start without it. witness.go decides what the engine has promised in each case.

// earlierDir is a directory that a node has once run on.
type earlierDir struct {
	disk     *disk
	state    lossState
	history  nodeHistory // the node's history when it left the directory
	original bool        // it is the volume itself, and not a snapshot
}

// nodeHistory counts what a node has done, on any directory.
type nodeHistory struct {
	starts int
	votes  int // votes, promises and recoveries, on which other nodes may rely
	losses int // changes of the directory other than by the node's own writes
}

// snapshotVolume keeps the node's directory as it is now, so that it may return.
func (p *proc) snapshotVolume() earlierDir {
	d := newDisk(p.w, p.id)
	d.mem = p.disk.mem.Clone()
	d.mem.Reboot()
	d.dirty = maps.Clone(p.disk.dirty)
	d.named = maps.Clone(p.disk.named)
	d.isCopy = p.disk.isCopy
	return earlierDir{disk: d, state: p.lossState, history: p.history}
}

// interrupt ends p's process in a random way, and then calls stopped. It does neither if another fault comes first.
func (n *nemesis) interrupt(p *proc, stopped func()) {
	if !n.w.k.tearsWrites() || n.w.chance(8) {
		p.stopAnyhow()
		stopped()
		return
	}
	p.afterWrite = func() {
		if !n.over {
			n.w.sampleFeatures()
			p.tearWrite()
			stopped()
		}
	}
}

// tearsWrites reports whether the schedule's log writes often span sectors, so that a fault can wait for one to tear.
func (k *Knobs) tearsWrites() bool { return k.Value >= vfs.SectorSize/2 && k.Fsync == always }

// stopAnyhow ends the process by a clean stop, a crash or a power loss. The node restarts later.
func (p *proc) stopAnyhow() {
	if p.d != nil && p.disk.filesFor == 0 && p.w.chance(3) {
		p.restartCleanly()
	}
	if p.d != nil {
		p.crash(p.w.chance(2))
		p.restartLater()
	}
}

// rollBack takes a snapshot of the volume of a running or stopped node. Later, one of the node's earlier directories
// returns.
func (n *nemesis) rollBack(p *proc) {
	w := n.w
	keep := func() {
		if p.bootstraps {
			return
		}
		p.earlier = append(p.earlier, p.snapshotVolume())
		p.restartWithin(50 * time.Millisecond)
		w.after(w.between(50*time.Millisecond, 500*time.Millisecond), func() { n.returnAnyDir(p) })
	}
	if w.chance(4) {
		keep()
	} else {
		n.interrupt(p, keep)
	}
}

// returnAnyDir restarts p on one of its earlier directories, as soon as the cluster can survive that loss.
func (n *nemesis) returnAnyDir(p *proc) {
	w := n.w
	if n.over {
		return
	}
	i := w.rng.IntN(len(p.earlier))
	dir := p.earlier[i]
	// A rollback that no peer can notice ends the schedule, so the others are preferred.
	noticeable := p.witnessesAfter(dir.history) != 0
	if !w.survivesAnotherLossOf(p) || !noticeable && !w.chance(16) {
		w.after(50*time.Millisecond, func() { n.returnAnyDir(p) })
		return
	}
	p.earlier = slices.Delete(p.earlier, i, i+1)
	dir.disk.isCopy = dir.disk.isCopy || p.hasVoted() && w.chance(6)
	w.sampleFeatures()
	p.stopAnyhow()
	p.returnTo(dir)
	n.accompany(p)
}

// returnTo restarts the stopped node on an earlier directory.
func (p *proc) returnTo(dir earlierDir) {
	w, now := p.w, p.history
	w.note(p.id, 0, "earlier directory returns", uint64(dir.history.starts), 0, 0)
	dir.disk.boots = p.disk.boots
	p.disk = dir.disk
	p.lossState = dir.state
	p.rollback = rollback{to: dir.history, seenBy: p.witnessesAfter(dir.history), sameLine: now.losses == dir.history.losses}
	p.rejoin = false
	p.acceptTorn = false
	p.bootstraps = false
	p.staysDown = false
	p.runID++ // cancel any pending restart
	p.restartWithin(100 * time.Millisecond)

	s := &p.lossState
	s.outdated = true
	voted := now.votes > dir.history.votes
	if dir.original && !voted {
		p.history.losses++
		w.counts["intact volumes returned"]++
		return
	}
	p.disk.forgetLog()
	p.markDataLoss()
	if !p.hasVoted() { // a node that has never been a voter has lost no votes, and may be promoted later
		s.doomed = p.mayVote()
		s.olderCopy = true
	} else if voted {
		s.unaware = true
		s.rolledBack = true
		s.neverVoted = 0
	}
	w.injected("directories rolled back")
}

// accompany adds other faults to the return of p's directory. After an unfinished write, it leaves p a bare majority,
// because random faults would rarely last long enough to show that p does not give up on absent members.
func (n *nemesis) accompany(p *proc) {
	w := n.w
	n.soon(2)
	if !p.hasUnfinishedWrite(p.disk.mem) && !w.chance(16) {
		n.leaveDistantWitness(p)
		return
	}
	absence := w.tornTailWait()*3/2 + 100*time.Millisecond
	members := w.oracles[0].newest().Members
	spare := (len(members) - 1) / 2
	for _, i := range w.rng.Perm(len(members)) {
		switch q := w.proc(members[i].Node); {
		case q == p, q.staysDown:
		case spare > 0:
			spare--
			w.injected("long absences")
			q.crash(false)
			q.runID++ // cancel any pending restart
			q.after(absence, q.restartLater)
		case !w.chance(4): // it forgets the votes that it has seen
			q.crash(false)
			q.restartWithin(0)
		}
	}
	w.net.heal()
	n.prolong(absence)
}

// leaveDistantWitness sometimes moves one of p's peers far away, and restarts the others, which forget the votes that they
// have seen.
func (n *nemesis) leaveDistantWitness(p *proc) {
	w := n.w
	far := w.anyProc()
	if far == p || !w.chance(2) {
		return
	}
	w.counts["distant witnesses"]++
	w.net.heal()
	trip := w.between(0, roundTripMax-w.k.RoundTrip)
	w.net.remote = map[wire.NodeID]time.Duration{far.id: trip}
	for _, q := range w.procs {
		if q != p && q != far && q.d != nil {
			q.crash(false)
			q.restartWithin(0)
		}
	}
	n.prolong(4 * trip)
}

// startWithoutVolumes restarts p, and sometimes further nodes, on empty directories, as a bad deployment would. Their
// volumes return later. Any number of nodes may be hit, because those that cannot recover meanwhile lose nothing.
func (n *nemesis) startWithoutVolumes(p *proc) {
	w := n.w
	if !w.survivesLossOf(p) || !p.mayStartEmpty() {
		return
	}
	n.interrupt(p, func() {
		if !w.survivesLossOf(p) || !p.mayStartEmpty() {
			return
		}
		hit := []*proc{p}
		// An unfinished write matters most if the node recovers without its volume, which takes intact peers and time.
		torn := p.hasUnfinishedWrite(p.disk.mem) && !w.chance(8)
		several := !torn && !w.chance(3)
		if several && w.allIntact() && w.groupsHaveSameVoters() {
			for _, q := range w.procs {
				if q != p && !w.chance(3) && q.mayStartEmpty() && w.keepsInitialMember(append(hit, q)) {
					hit = append(hit, q)
				}
			}
		}
		absence := w.between(50*time.Millisecond, 1500*time.Millisecond)
		if torn {
			absence += time.Second
		}
		for _, q := range hit {
			q.stopAnyhow()
			q.unmount()
			w.after(absence+w.between(0, 50*time.Millisecond), func() { n.remountSoon(q) })
		}
		n.prolong(absence + 50*time.Millisecond)
	})
}

// keepsInitialMember reports whether an initial member is not among the given nodes. If all of them start empty, they
// bootstrap another cluster.
func (w *world) keepsInitialMember(empty []*proc) bool {
	return slices.ContainsFunc(w.procs[:w.k.Nodes], func(p *proc) bool { return !slices.Contains(empty, p) })
}

// allIntact reports whether every node has all its data, and the membership is settled.
func (w *world) allIntact() bool {
	unsettled := func(o *oracle) bool { return len(o.openRequests()) > 0 || len(o.needed()) > 1 }
	return !w.needsAllLinks() && !slices.ContainsFunc(w.oracles, unsettled)
}

// groupsHaveSameVoters reports whether all groups have the same voters. Otherwise empty nodes may recover in one group,
// which outdates their volumes, although they are too many to recover in another.
func (w *world) groupsHaveSameVoters() bool {
	return !slices.ContainsFunc(w.procs, (*proc).votesInSomeGroupsOnly)
}

// mayStartEmpty reports whether p is a voter that the manual promises a recovery from an empty directory.
func (p *proc) mayStartEmpty() bool {
	return p.volume == nil && !p.hasDamage() && p.hasVoted() && p.mayRecover() && p.isRemembered()
}

// unmount restarts the stopped node on an empty directory, and keeps its volume.
func (p *proc) unmount() {
	p.w.note(p.id, 0, "volume missing", 0, 0, 0)
	p.w.counts["starts without the volume"]++
	p.disk.clearFaults()
	p.volume = &earlierDir{disk: p.disk, state: p.lossState, history: p.history, original: true}
	p.startEmpty()
}

// remountSoon gives p its volume back. If p has recovered without it, that is a loss, which waits until it is survivable.
func (n *nemesis) remountSoon(p *proc) {
	switch {
	case n.over:
	case p.needsVolume() || n.w.survivesAnotherLossOf(p):
		p.remount()
		n.accompany(p)
	default:
		n.w.after(50*time.Millisecond, func() { n.remountSoon(p) })
	}
}

// needsVolume reports whether the node's volume is missing, and still holds all its votes.
func (p *proc) needsVolume() bool {
	return p.volume != nil && p.volume.history.votes == p.history.votes
}

// remount restarts p on its volume.
func (p *proc) remount() {
	p.w.sampleFeatures()
	p.stopAnyhow()
	p.returnTo(*p.volume)
	p.volume = nil
}

// vouchByMistake sets AcceptTornTail, once for each loss, on a node that its peers have sent into recovery. The flag must
// not end that recovery, except with very small quorums.
func (p *proc) vouchByMistake() {
	w := p.w
	if w.o.Seed%2 == 0 || p.rejoin {
		return
	}
	if w.k.needsAll() {
		return
	}
	if p.mistakeAfter == p.history.losses || p.savedIdentity().RecoveryReason == "" {
		return
	}
	w.counts["torn tails accepted by mistake"]++
	p.mistakeAfter = p.history.losses
	p.acceptTorn = true
}
