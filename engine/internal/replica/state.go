package replica

import (
	"context"
	"log/slog"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/remedy"
)

// changeState follows the core's state transitions, such as a won or a lost election.
func (l *Loop) changeState(events []paxos.Event) {
	if len(events) == 0 {
		return
	}
	st := l.core.Status()
	l.publish(st)
	for i := range events {
		l.event(&events[i])
	}
	l.publishLeadership(&st)
}

// event logs a state transition of the core and updates the engine's state to match.
func (l *Loop) event(e *paxos.Event) {
	if l.c.OnEvent != nil {
		l.c.OnEvent(*e)
	}
	if e.Kind == paxos.EventPeerBehind {
		if l.applier.Hashes.Divergence() == nil { // a copy of this state would outvote the peer that differs
			l.snapshots.Send(e.Peer, e.Slot)
		}
		return
	}
	if e.Kind == paxos.EventDuel || e.Kind == paxos.EventDisplaced || e.Kind == paxos.EventCollision {
		return // too frequent to log; counted in paxos.BasicStats and paxos.FastStats
	}
	if l.membersEvent(e) {
		return
	}
	log := l.log.With("ballot", e.Ballot.String())
	switch e.Kind {
	case paxos.EventLeading:
		l.ballot = e.Ballot
		l.startProposing()
		l.shared.epoch.Store(max(l.shared.epoch.Load(), uint64(e.Ballot)))
		l.Count.Elections.Inc()
		l.Count.Reproposed.Add(uint64(e.Reproposed))
		l.Count.Holes.Add(uint64(e.Holes))
		l.timing.beginFill(e, l.host.Now())
		log.Log(context.Background(), l.c.Routine, "leading", "slot", uint64(e.Slot), "holes", e.Holes, "reproposed",
			e.Reproposed)
	case paxos.EventLost:
		l.Count.Losses.Inc()
		log.Log(context.Background(), l.c.Routine, "lost leadership", "reason", e.Reason)
		l.stopProposing(l.notLeading())
	case paxos.EventHandedOver:
		l.Count.Handovers.Inc()
		l.cluster.HandedOver(e.Peer, e.Reason)
	case paxos.EventProposing:
		l.startProposing()
		log.Info("proposing")
	case paxos.EventResting:
		log.Info("not proposing", "reason", e.Reason)
		l.stopProposing(l.notLeading())
	case paxos.EventFinishing:
		log.Debug("completing a slot that another node left open", "slot", uint64(e.Slot))
	case paxos.EventFollowing:
		l.shared.epoch.Store(max(l.shared.epoch.Load(), uint64(e.Ballot)))
		log.Log(context.Background(), l.c.Routine, "following", "peer", uint32(e.Peer))
	case paxos.EventProbing:
		log.Debug("starting pre-vote")
	case paxos.EventPreparing:
		l.Count.Prepared.Inc()
		log.Log(context.Background(), l.c.Routine, "preparing", "slot", uint64(e.Slot))
	case paxos.EventDiskStall:
		log.Warn("disk stall")
	case paxos.EventEngaged:
		l.Count.Engaged.Inc()
		log.Warn("a main node does not answer: auxiliary nodes are asked to vote", "slot", uint64(e.Slot))
	case paxos.EventReleased:
		log.Info("all main nodes are back: auxiliary nodes no longer vote", "slot", uint64(e.Slot))
	case paxos.EventForgot:
		log.Debug("discarded votes that are no longer needed", "slot", uint64(e.Slot))
		l.trimLog(e.Slot)
	default:
		l.recoveryEvent(e)
	}
}

// recoveryEvent handles the core's events about recovery from lost votes and about log divergence.
func (l *Loop) recoveryEvent(e *paxos.Event) {
	switch e.Kind {
	case paxos.EventSuspect:
		l.raiseVerdict()
		l.Count.RecoveriesStarted.Inc()
		l.cluster.Recovering(true)
		l.log.Warn("recovering (role suspect): this node may have lost votes; "+
			"it serves chosen data but does not vote until it has recovered from a majority of the cluster, "+
			"not counting itself", "reason", e.Reason)
		w := l.newWork()
		w.RecoveryReason = e.Reason
		l.out.submit(w)
	case paxos.EventOutdated:
		l.cluster.Outdated(e.Reason)
	case paxos.EventTornTail:
		l.Count.RecoveriesStarted.Inc()
		l.log.Log(context.Background(), l.c.Routine, "recovering after an unfinished write or on a copy: this node votes "+
			"again once it has asked the other members for their votes",
			"reason", e.Reason)
	case paxos.EventDispute:
		l.log.Warn("log divergence: another node has different chosen values; "+
			"this node does not vote until a majority confirms which are right", "slot", uint64(e.Slot))
	case paxos.EventAstray:
		l.log.Error("log divergence: a node's chosen values differ from the majority's, so it stops: "+l.core.Afresh(),
			"peer", uint32(e.Peer), "slot", uint64(e.Slot))
	case paxos.EventCannotHeal:
		l.logCannotRecover(e.Reason)
	case paxos.EventHealed:
		l.Count.RecoveriesDone.Inc()
		l.SetVerdict(remedy.Intact)
		if l.lossReports != l.lossReportsAtStart && l.core.Status().Suspect != "" {
			break // this iteration has already begun the next recovery
		}
		l.cluster.Recovering(false)
		l.log.Info("recovery complete, the node is healed: it votes again", "ballot", e.Ballot.String())
		w := l.newWork()
		w.Recovered = true
		l.out.submit(w)
	}
}

// logCannotRecover tells the operator what to do about a recovery that does not end.
func (l *Loop) logCannotRecover(reason string) {
	level := slog.LevelError
	if l.Verdict() == remedy.UnfinishedWrite && l.core.Config().Group != 1 { // all groups share the write that was discarded
		level = l.c.Routine
	}
	l.log.Log(context.Background(), level, "this node cannot recover its vote: "+l.remedy(remedy.Stuck).String(),
		"reason", reason)
}
