package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// This file simulates the operator of a node that does not start or does not vote. The operator sees the node's error or
// the cluster's status, and does only what package remedy advises. A node that the advice leaves stuck is a violation.

// restartsMax is how often a node restarts after the faults have ended, before the operator considers another remedy.
const restartsMax = 8

// refused handles a node that refuses its directory. It reports a violation if no fault explains that.
func (p *proc) refused(err error) {
	p.checkRefusal(err)
	if p.w.unsurvivable {
		p.refusedBeyond(err)
		return
	}
	p.disk.mem.Reboot()
	p.fs = &diskFS{FS: p.disk.mem, d: p.disk, calm: true}
	c := p.config(false)
	flags := remedy.Flags{Peers: len(c.Members), Unattended: c.Unattended && !c.Rejoin, Join: c.Join,
		AcceptTornTail: c.AcceptTornTail, FixedMembers: p.w.k.fixesMembers()}
	r := offline.Remedy(err, flags, func() engine.Situation { return engine.Examine(c) })
	if log := p.w.o.Log; log != nil {
		log(fmt.Sprintf("node %d refuses to start in the situation %+v: %v", p.id, r.Case.Situation, err))
	}
	if len(r.Steps) == 0 {
		p.w.fail("S15", p.id, 0, "refuses to start, and has no remedy: %v", err)
	}
	if !p.follow(r) {
		p.giveUp(r)
	}
}

// Alpha tells engine.Examine the schedule's delay of a membership change. With the default, it would overlook changes.
func (f *diskFS) Alpha() int { return f.d.w.k.Alpha }

// checkRefusal checks that the node has a reason not to start. After a crash or an ordinary power loss it has none.
func (p *proc) checkRefusal(err error) {
	s := &p.lossState
	torn, isTorn := errors.AsType[*wal.TornError](err)
	damaged := p.hasDamage() && (!s.lostData || !s.onlyUnsynced || s.garbled)
	switch {
	case isTorn:
		torn.Verdict.Unfinished = false
		p.checkTail(torn.Verdict)
	case p.disk.denied != "":
	case s.repairable && errors.As(err, new(*wal.CorruptError)):
	case p.acceptTorn && errors.Is(err, engine.ErrLogLost):
	case damaged && (isRefusal(err) || p.rejoin && offline.Cause(err) == remedy.CannotRejoin):
		p.markDataLoss()
	default:
		p.w.fail("S15", p.id, 0, "does not start: %v", err)
	}
}

// fixesMembers reports whether the settings rule out membership changes.
func (k *Knobs) fixesMembers() bool {
	return k.Mode != paxos.ModeMulti || k.Learn != paxos.LearnOne || len(k.Auxiliary) > 0
}

// watchStatus makes the operator look at the process from time to time, for as long as it runs.
func (p *proc) watchStatus() {
	p.after(p.w.between(100*time.Millisecond, time.Second), func() {
		p.watchStatus()
		if s := &p.lossState; s.tornByPower && s.recovering == 0 {
			s.tornByPower = p.hasRecoveryMarker()
		}
		if !p.lost && p.looksForeign() && p.follow(p.reps[0].remedyFor(remedy.WrongData)) {
			return
		}
		if !p.lost && p.d.AwaitsWitnesses() && p.follow(p.reps[0].remedyFor(remedy.AwaitsWitnesses)) {
			return
		}
		for _, r := range p.reps {
			if !p.lost && r.d.Status().Suspect != "" && p.follow(r.remedy()) {
				return
			}
		}
		p.excuseHalt()
	})
}

// remedy returns what the status command advises for a recovering replica.
func (r *replica) remedy() remedy.Remedy {
	p, own, members := r.p, r.d.Status(), r.o.listed()
	st := remedy.Status{Suspect: true, TornTail: own.TornTail, HealQuorum: own.HealQuorum}
	st.Verdict = r.d.Verdict()
	allAnswer := !slices.ContainsFunc(members.Members, func(m wire.Member) bool { return p.w.proc(m.Node).d == nil })
	for _, q := range p.w.procs {
		if q == p || q.d == nil || !members.Has(q.id) {
			continue
		}
		peer := q.reps[r.o.g-1].d.Status()
		damaged := peer.Suspect != "" && !peer.TornTail
		unconfirmed := allAnswer && (q.d.AwaitsWitnesses() || q.d.Asks())
		if damaged || unconfirmed {
			st.DamagedPeers++
		} else if r.awaitsVoter(q.id) {
			st.PendingPeers++
		}
	}
	c := st.Case(r.situation(own.HealQuorum))
	c.FixedMembers = p.w.k.fixesMembers()
	c.NeedsPeers = p.d.NeedsPeers()
	c.PartlyAdded = p.votesInSomeGroupsOnly()
	return remedy.For(c)
}

// listed returns the members that the status command shows. It cannot show a change that no running node has learned. The
// list includes a removed voter until a node reports that the removal is in force, because a recovery quorum counts that
// voter for as long.
func (o *oracle) listed() *wire.Membership {
	newest := o.newest()
	previous := &o.configs[max(0, len(o.configs)-2)]
	learned := func(p *proc) bool {
		return p.d != nil && slices.ContainsFunc(p.reps[o.g-1].d.Memberships(), func(m wire.Membership) bool {
			return m.Slot == newest.Slot
		})
	}
	if !slices.ContainsFunc(o.w.procs, learned) {
		return previous
	}
	inForce := func(p *proc) bool { return p.d != nil && p.reps[o.g-1].d.Memberships()[0].Slot == newest.Slot }
	if len(previous.Members) > len(newest.Members) && !slices.ContainsFunc(o.w.procs, inForce) {
		return previous
	}
	return newest
}

// groupsAsVoter returns the number of groups that list p as a voter.
func (p *proc) groupsAsVoter() (n int) {
	for _, o := range p.w.oracles {
		if o.newest().Has(p.id) {
			n++
		}
	}
	return n
}

func (p *proc) votesInSomeGroupsOnly() bool {
	n := p.groupsAsVoter()
	return n > 0 && n < len(p.w.oracles)
}

// awaitsVoter reports whether the replica knows of the given voter's addition, and that change is not in force yet.
func (r *replica) awaitsVoter(id wire.NodeID) bool {
	h := r.d.Memberships()
	return len(h[0].Members) > 0 && !h[0].Has(id) && h[len(h)-1].Has(id)
}

// remedyFor returns what the status command advises for a replica that is not recovering.
func (r *replica) remedyFor(cause remedy.Cause) remedy.Remedy {
	flags := remedy.Flags{FixedMembers: r.p.w.k.fixesMembers()}
	return remedy.For(remedy.Case{Cause: cause, Situation: r.situation(0), Flags: flags})
}

func (r *replica) situation(recoveryQuorum int) remedy.Situation {
	return remedy.Running(r.p.id, r.o.listed(), r.p.w.votersChanged, recoveryQuorum)
}

// looksForeign reports whether the handshake takes the node's directory for one of an earlier bootstrap. That is right only
// for a directory that returns from before the cluster's UUID was confirmed, so no other node gets help.
func (p *proc) looksForeign() bool {
	if !p.disowned || !p.lossState.outdated {
		return false
	}
	own := p.d.Tell(p.id, transport.Standing{})
	if own.Flags&transport.Suspect != 0 { // a recovering node is left alone, unless its log says that it lacks the UUID
		return own.Founding == 0 && p.refusedUUID
	}
	return own.Flags&transport.Closed == 0
}

// follow takes the first step of r whose condition holds and that is possible. It reports whether there was one.
func (p *proc) follow(r remedy.Remedy) bool {
	return slices.ContainsFunc(r.Steps, func(s remedy.Step) bool { return p.holds(s.If) && p.take(s.Do, r) })
}

// holds answers the question that a step asks of the operator.
func (p *proc) holds(c remedy.Condition) bool {
	tornByPower := p.lossState.tornByPower && !p.lossState.lostData
	switch c {
	case remedy.Always, remedy.Otherwise, remedy.RanBefore:
		return true
	case remedy.PowerLoss:
		return tornByPower
	case remedy.NoPowerLoss:
		return !tornByPower
	case remedy.CopyCurrent:
		return p.disk.moved && !p.lossState.lostData
	case remedy.PeerLost:
		return !p.lossState.lostData && p.uptime() > p.w.tornTailWait() && p.missesPeer()
	case remedy.OtherVoters:
		// mayRecover is false for a cluster's only initial member, to which the simulator cannot give Config.JoinVia.
		return len(p.w.oracles[0].newest().Members) > 1 && p.mayRecover()
	case remedy.NeverAdded:
		return !p.mayVote() || p.w.nemesis.over && p.groupsAsVoter() == 0 // an addition with an unknown outcome is not listed
	case remedy.StillWaits:
		return p.w.nemesis.over && !p.mayRecover() // which saves simulating the minute
	}
	return false
}

// missesPeer reports whether another node, or its data, is gone for good. Without that, a power loss must need no operator.
func (p *proc) missesPeer() bool {
	return slices.ContainsFunc(p.w.procs, func(q *proc) bool {
		return q != p && (q.lost || q.staysDown || q.lossState.mayLackData() || q.movedBeforePromising())
	})
}

// movedBeforePromising reports whether p recovers on a moved directory whose log has no promise. Its peers cannot tell that
// from a start without the volume, and the operator has no other directory to start it on.
func (p *proc) movedBeforePromising() bool {
	return p.disk.moved && p.lossState.recovering != 0 && p.disk.known[0].promise == 0
}

// take performs an action of r, and reports whether that was possible. The operator has no backups.
func (p *proc) take(a remedy.Action, r remedy.Remedy) bool {
	w := p.w
	switch a {
	case remedy.Wait:
		p.connectMembers()
		return false
	case remedy.Start, remedy.StartAfterPeers:
		return p.retryUnattended()
	case remedy.FixAccess:
		w.counts["starts without access refused"]++ // restartWithoutAccess corrects it
	case remedy.Repair:
		return p.lossState.repairable // restartOnFlippedBit does it
	case remedy.Rejoin, remedy.RebuildStore: // the latter needs TCP, and Rejoin replaces a store too
		w.counts["refused logs told to rejoin"]++
		p.rejoin = true
	case remedy.DropAcceptTornTail:
		p.acceptTorn = false
	case remedy.GiveUpWrite:
		w.counts["discarded writes given up"]++
		return p.take(remedy.AcceptTornTail, r)
	case remedy.AcceptTornTail:
		w.counts["torn tails accepted by an operator"]++
		p.acceptTorn = true
		if p.d != nil {
			p.crash(false)
			p.restartWithin(50 * time.Millisecond)
		}
	case remedy.RemoveMarker:
		if !p.removeHome() {
			return false
		}
	case remedy.JoinAsNew, remedy.JoinAgain, remedy.StartEmpty:
		if a == remedy.JoinAgain && p.hasVoted() && p.groupsAsVoter() == 0 {
			p.giveUp(r) // it was removed, and a node with a new ID is another node
			break
		}
		if members, joins := p.peers(); len(members) == 1 && !joins {
			p.giveUp(r) // it needs Config.JoinVia, and would otherwise bootstrap a second cluster
			break
		}
		if p.mayVote() && !w.k.Standing {
			return false // its damaged log has forgotten a promotion, and without the handshake it would vote as a new node
		}
		p.wipeAndBootstrap()
	case remedy.Replace, remedy.Leave:
		p.giveUp(r)
	default:
		return false
	}
	w.note(p.id, 0, "remedy", uint64(a), 0, 0)
	return true
}

// removeHome restarts a waiting node without the sign of a copy, and reports whether it has. It does so only beside a
// damaged or lost node, which cannot confirm the copy. Any other move must end without an operator.
func (p *proc) removeHome() bool {
	damaged := func(q *proc) bool {
		if q.d == nil {
			return q.lost
		}
		st := q.reps[0].d.Status()
		return st.Suspect != "" && !st.TornTail
	}
	waits := p.d != nil && p.disk.isCopy && p.uptime() > p.w.tornTailWait()
	if !waits || !p.w.nemesis.over || !slices.ContainsFunc(p.w.procs, damaged) {
		return false
	}
	p.crash(false)
	p.disk.isCopy = false
	p.restartWithin(50 * time.Millisecond)
	return true
}

// connectMembers repairs the links that are still down after the fault phase, if the recovering node needs them. After a
// reboot or a move, it needs only a quorum.
func (p *proc) connectMembers() {
	w := p.w
	if !w.linksGone {
		return
	}
	reached := nodeSet(0).with(p.id)
	for _, q := range w.procs {
		if p.reachesBothWays(q) {
			reached = reached.with(q.id)
		}
	}
	lacksQuorum := slices.ContainsFunc(w.oracles, func(o *oracle) bool {
		return slices.ContainsFunc(o.needed(), func(m wire.Membership) bool {
			prepare, accept := o.sizes(&m)
			return reached.voters(&m) < min(prepare, accept) || !m.Has(p.id)
		})
	})
	if lacksQuorum || !p.lossState.tornTail || p.lossState.waitsForAll {
		w.net.heal()
	}
}

// retryUnattended reports whether the operator still leaves the node to its supervisor. Without the cluster UUID,
// it cannot tell who its peers are. A node that should recover by itself gets no help, so L5's deadline applies to it. No
// number of restarts is enough, because its peers may first have to replay their logs or complete a membership change.
func (p *proc) retryUnattended() bool {
	w := p.w
	if w.nemesis.over {
		p.restarts++
	}
	if p.restarts <= restartsMax {
		return true
	}
	if p.savedIdentity().UUID != 0 && w.member(p) && p.reachesLedQuorum() {
		p.unaided = true // a later moment without a leader is no excuse
	}
	return p.unaided
}

// giveUp leaves the node stopped, so that it can be replaced. That is a violation if the manual promises its recovery.
func (p *proc) giveUp(r remedy.Remedy) {
	w := p.w
	if p.mayRecover() && !w.k.needsAll() {
		w.fail("S15", p.id, 0, "could recover, but its remedy is: %v", r)
	}
	if p.d != nil {
		p.crash(false)
	}
	p.rejoin = false
	p.staysDown = true
	p.lossState.doomed = true
	w.counts["nodes given up"]++
	if !w.tolerates(nil) {
		w.leavePromises(tooMuchDamage)
	}
	if w.nemesis.over {
		w.retireUnrecoverable()
	}
}

const tooMuchDamage = "power losses that damaged too many logs"

// excuseHalt ends the schedule if a power loss has damaged p's log while other nodes are gone for good. Unlike other
// damage, that is injected whether or not the cluster can survive it.
func (p *proc) excuseHalt() {
	w := p.w
	gone := slices.ContainsFunc(w.procs, func(q *proc) bool { return q.lost })
	if gone && !p.lost && p.lossState.tornByPower && !w.tolerates(nil) {
		w.leavePromises(tooMuchDamage)
	}
}
