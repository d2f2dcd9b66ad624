package replica

import (
	"context"

	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/base/doubt"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// dispatch carries out the Paxos core's output. Messages and log records go to the outbox, and chosen slots and
// confirmed reads go to the applier.
func (l *Loop) dispatch(out *paxos.Output) {
	if len(out.Events) > 0 {
		l.contacts(out.Events)
	}
	for _, m := range out.Messages {
		if m.Gate == 0 {
			l.out.send(m.To, m.Frame)
		}
	}
	if plant.Is(plant.LeasePublishedLate) {
		l.Flush()
		l.lease.publish(l.core.Lease())
	}
	l.dispatchRecords(out)
	for _, m := range out.Moved {
		l.moved(m)
	}
	if len(l.replay.withheld) > 0 && !l.core.Replaying() {
		l.releaseWithheld()
	}
	l.dispatchChosen(out.Chosen)
	for _, r := range out.Reads {
		l.readReady(r)
	}
	// Handle events last, so that clients get results for slots that were chosen before leadership was lost.
	if len(out.Events) > 0 {
		st := l.core.Status()
		l.publish(st)
		for i := range out.Events {
			l.event(&out.Events[i])
		}
		l.publishLeadership(&st)
	}
}

// dispatchRecords gives the syncer the new log records. It also hands over the messages that may be sent only after a
// record is durable, which are those with a nonzero Gate.
func (l *Loop) dispatchRecords(out *paxos.Output) {
	var w *commit.Work
	if len(out.Records) > 0 {
		w = l.newWork()
		w.Records = append(w.Records, out.Records...)
		for _, r := range out.Records {
			w.Bytes += int64(r.Frame.Len())
		}
		w.Last, w.Submitted = out.LastLSN, l.host.Now()
		l.recorded = out.LastLSN
		l.voteRecorded(out.Records, w.Submitted)
	}
	for _, m := range out.Messages {
		if m.Gate == 0 {
			continue
		}
		if m.Gate > out.LastLSN {
			panic("BUG: engine: message gated by a record that does not exist")
		}
		if w == nil {
			w = l.newWork()
		}
		w.Gated, w.LossReports = append(w.Gated, commit.Message{To: m.To, Frame: m.Frame}), l.lossReportsAtStart
		w.Bytes += int64(m.Frame.Len()) // messages count toward the backlog too, because a promise can be large
	}
	if w != nil {
		l.memory.sync.Add(w.Bytes)
		l.out.submit(w)
	}
}

// owner implements commit.Owner for a loop.
type owner struct{ l *Loop }

func (o owner) LossReports() uint64 { return o.l.shared.lossReports.Load() }
func (o owner) Done(bytes int64)    { o.l.memory.sync.Release(bytes) }

func (o owner) Durable(upTo wire.LSN, nanos int64) {
	o.l.c.Stages.WAL.Record(nanos)
	o.l.shared.durable.Store(uint64(upTo))
	if o.l.shared.wantDurable.Load() {
		o.l.Nudge()
	}
}

// awaitDurable decides whether the syncer must wake the loop. Usually it need not, which saves an iteration per vote.
func (l *Loop) awaitDurable() {
	s, want := &l.shared, l.core.AwaitsDurable() || l.overloaded()
	if want == s.wantDurable.Load() {
		return
	}
	// Load durable after setting the flag. The syncer does the opposite, so one of the two sees the other's store.
	if s.wantDurable.Store(want); want && wire.LSN(s.durable.Load()) > l.durable {
		l.Nudge()
	}
}

// newWork returns an empty commit.Work for the caller to fill in and submit.
func (l *Loop) newWork() *commit.Work { return commit.NewWork(owner{l}, l.c.Group) }

// voteTime is when a vote was recorded.
type voteTime struct {
	slot wire.Slot
	at   int64
}

// voteRecorded records the time at which the votes in records were given to the syncer.
func (l *Loop) voteRecorded(records []wire.Record, now int64) {
	for i := range records {
		if r := &records[i]; r.Kind == wire.KindAccept {
			l.voted[r.Slot%wire.Slot(len(l.voted))] = voteTime{r.Slot, now}
		}
	}
}

// learnedAt records in the metrics how long it took from this replica's vote in slot s until it learned that s was
// chosen. It does nothing if the replica did not vote in s.
func (l *Loop) learnedAt(s wire.Slot, now int64) {
	if v := l.voted[s%wire.Slot(len(l.voted))]; v.slot == s {
		l.c.Stages.Learn.Record(now - v.at)
	}
}

// dispatchChosen passes chosen slots to the applier, each with its waiting clients.
func (l *Loop) dispatchChosen(chosen []paxos.Chosen) {
	if len(chosen) == 0 {
		return
	}
	now := l.host.Now()
	if l.chosen = chosen[len(chosen)-1].Slot; l.filling != 0 && l.chosen+1 >= l.filling {
		if l.leading {
			l.Count.FillNanos.Add(uint64(now - l.fillSince))
		}
		l.filling = 0
	}
	for _, c := range chosen {
		l.learnedAt(c.Slot, now)
		var own *request.Inflight
		for l.inflights.len() > 0 && l.inflights.first().Slot <= c.Slot {
			f := l.inflights.pop()
			if f.Slot != c.Slot || !l.ours(f, &c) {
				// The slot was chosen at a ballot other than the one that proposed batch f. The value may or may not be
				// f, so the outcome is unknown.
				l.requests.FailInflight(f, wire.StatusUnknown)
				continue
			}
			f.Learned = now
			l.c.Stages.Quorum.Record(now - f.Proposed)
			l.pacer.chosen(l.now, f, l.host.SyncNanos())
			own = f
		}
		l.apply(c, own)
	}
}

// ours reports whether the chosen value c is the batch f. In multi mode it compares ballots, because a ballot proposes
// only one value per slot. In the other modes, the core tracks this.
func (l *Loop) ours(f *request.Inflight, c *paxos.Chosen) bool {
	if l.c.Mode == paxos.ModeMulti {
		return f.Ballot == c.Ballot
	}
	return c.Own
}

// moved updates the slot of an in-flight batch after another node's value took its original slot. If the Paxos core did
// not propose the batch again (m.To is 0), the batch's clients get StatusUnknown.
func (l *Loop) moved(m paxos.Moved) {
	f := l.inflights.remove(m.From)
	switch {
	case f == nil: // the batch's clients already got an error when this node stopped accepting proposals
	case m.To == 0:
		l.requests.FailInflight(f, wire.StatusUnknown)
	default:
		f.Slot = m.To
		l.inflights.push(f)
	}
}

// event logs a state transition of the core and updates the engine's state to match.
func (l *Loop) event(e *paxos.Event) {
	if l.c.OnEvent != nil {
		l.c.OnEvent(*e)
	}
	if e.Kind == paxos.EventPeerBehind {
		l.snapshots.Send(e.Peer, e.Slot)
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
		l.leading, l.ballot = true, e.Ballot
		l.shared.epoch.Store(max(l.shared.epoch.Load(), uint64(e.Ballot)))
		l.Count.Elections.Inc()
		l.Count.Reproposed.Add(uint64(e.Reproposed))
		l.Count.Holes.Add(uint64(e.Holes))
		if l.filling = 0; e.Holes+e.Reproposed > 0 {
			l.filling, l.fillSince = e.Slot, l.host.Now()
		}
		log.Log(context.Background(), l.c.Routine, "leading", "slot", uint64(e.Slot), "holes", e.Holes, "reproposed",
			e.Reproposed)
	case paxos.EventLost:
		l.Count.Losses.Inc()
		log.Log(context.Background(), l.c.Routine, "lost leadership", "reason", e.Reason)
		l.lost(wire.StatusUnknown, l.notLeading())
	case paxos.EventHandedOver:
		l.Count.Handovers.Inc()
		l.cluster.HandedOver(e.Peer, e.Reason)
	case paxos.EventProposing:
		l.leading = true
		log.Info("proposing")
	case paxos.EventResting:
		log.Info("not proposing", "reason", e.Reason)
		l.lost(wire.StatusUnknown, l.notLeading())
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
		l.log.Error("this node cannot recover its vote: "+l.remedy(remedy.Stuck).String(), "reason", e.Reason)
	case paxos.EventHealed:
		l.Count.RecoveriesDone.Inc()
		l.SetVerdict(doubt.Intact)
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
