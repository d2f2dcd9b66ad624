package identity

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// decision is the result of a pure function of a state and a view. Such a function uses no lock, clock, disk or
// callback, so a test can enumerate it. Registry.apply carries out the result.
type decision struct {
	v        view
	state         // the node's next state, in which own is the record
	save     bool // the record must be durable before the rest of the decision takes effect
	actions  []action
	serving  bool      // the argument of actForeignPeer
	verdict  error     // nil if the node may exchange frames with the peer
	differs  bool      // the peer's descriptor was rejected
	mismatch *Mismatch // the setting that differs, if that was the reason
}

// action is an effect of a decision on the running node. See Cluster and Config.StartRecovery.
type action int

const (
	actRecover action = iota
	actMarkHome
	actDismiss
	actInvite
	actForeignPeer
	actOutgrown
)

// decide is the handshake: it returns what a node does when v.peer presents identity s.
func decide(st state, v view, s transport.Standing) decision {
	d := decision{state: st, v: v}
	d.heard = maps.Clone(st.heard)
	// A restored directory has no identity file either. But a node that starts without votes will have a record of
	// every peer whose votes it counts, and must not take a late peer for one that has lost its data.
	d.older = d.older && !d.empty
	d.checkClaim(s)
	if v.described {
		d.mismatch, d.verdict = d.compare(v, s)
		d.countForOldBuild(s)
	}
	// A peer with different settings is rejected before checkPeer, so that its claims about this node have no effect. A
	// peer with a different cluster UUID does reach checkPeer, because the UUID is the more useful reason to report.
	if d.differs = d.verdict != nil; d.differs && !d.foreign(s) {
		delete(d.heard, v.peer)
	} else {
		d.verdict = cmp.Or(d.checkPeer(v.peer, s), d.verdict)
	}
	return d
}

// put changes the record, unless the record cannot be saved.
func (d *decision) put(change func(*record)) error {
	if d.v.saveErr == nil {
		change(&d.own)
		d.save = true
	}
	return d.v.saveErr
}

func (d *decision) checkPeer(peer wire.NodeID, s transport.Standing) error {
	s = d.recordPeer(peer, s)
	d.agree(peer, s)
	if d.foreign(s) {
		return transport.Refuse(transport.RejectFounding,
			"node %d has cluster UUID %016x, but this cluster has %016x: "+fromElsewhere, peer, s.Founding, d.own.uuid)
	}
	if s.Flags&flagRemoved != 0 && d.v.running && d.mayDismiss(peer, s) {
		d.actions = append(d.actions, actDismiss)
	}
	if verdict := d.checkHistory(d.v, s); verdict != 0 {
		return d.refuseHistory(peer, s, verdict)
	}
	if !d.recovering && d.reportedOutdated(s) {
		d.outdatedBy = peer
	}
	if by := d.outdatedBy; by != 0 { // after a failed save, a peer that knows of no later start must not be admitted
		why := fmt.Sprintf("node %d knows of a later start of this node: its data directory is an older copy", by)
		if err := d.startRecovery(why); err != nil {
			return err
		}
	}
	if err := d.checkNamedVoter(peer, s); err != nil {
		return err
	}
	if s.Flags&transport.Judges != 0 {
		d.judged()
	}
	if d.joining && !d.stranger(d.v) {
		if err := d.join(s); err != nil {
			return err
		}
	}
	if err := d.checkInvitation(peer, s); err != nil {
		return err
	}
	// A non-member's verdict is ignored, so do not wait for it. Review asks again if the peer becomes a member.
	if d.confirmCopy(); d.uncounted || d.unjudged && d.v.knows {
		return ErrWait
	}
	if d.awaitsInit() {
		return ErrWait
	}
	if d.unverified() {
		if len(d.missing()) > 0 {
			return ErrWait
		}
		if err := d.checkEmpty(s.Founding); err != nil {
			return err
		}
		if !d.own.cleared && (d.mayBeLate(s) || !d.mayBootstrap()) {
			return ErrWait
		}
	}
	if err := d.checkUUID(peer, s); err != nil {
		return err
	}
	if err := d.continueCount(); err != nil {
		return err
	}
	if d.awaitsRecovery(peer, s) {
		return nil
	}
	if !d.v.knows && !d.joining {
		return nil // Review records the peer once it is a member
	}
	if s.Flags&flagUncounted != 0 {
		return d.meetUncounted(peer, s)
	}
	m, adopt := meeting{s.Directory, s.Starts, s.Life}, d.adoptsUUID(s)
	if d.own.met[peer] == m && !adopt {
		return nil
	}
	return d.put(func(r *record) {
		r.meet(peer, m)
		if adopt {
			r.uuid = s.Founding
		}
	})
}

// refuseHistory explains a verdict of checkHistory. Without a UUID, this node cannot tell a peer that has recovered on a new
// directory from a node of another cluster. Waiting does not help then, so the operator must decide.
func (st *state) refuseHistory(peer wire.NodeID, s transport.Standing, verdict transport.Flags) error {
	established := hasData(s) && s.Flags&transport.Closed != 0
	if verdict == transport.Forgotten && established && st.own.uuid == 0 {
		return lacksUUID(peer, s.Founding)
	}
	return transport.Refuse(transport.RejectForgotten,
		"node %d may have lost votes: it was a member before, but its data directory is empty or an older copy", peer)
}

// recordPeer stores the identity that a peer presented. An identity may include the peer's verdict on whether this
// node's directory is wiped or outdated. If s has no verdict, an earlier one from the same run of the peer's process is
// kept.
func (d *decision) recordPeer(peer wire.NodeID, s transport.Standing) transport.Standing {
	if !d.v.knows {
		s.Flags &^= verdicts
	}
	if old := d.heard[peer]; s.Flags&transport.Judges == 0 && old.Life == s.Life {
		s.Flags |= old.Flags & verdicts
	}
	d.heard[peer] = s
	return s
}

// startRecovery puts this node into recovery. It saves the reason before any peer can see that the node is recovering.
// Peers that see this may record the node's new directory and never report the loss again, so after a crash only the saved
// reason would keep the node from voting. An empty node also raises its start count, so that those peers notice a rollback
// to the empty directory.
func (d *decision) startRecovery(why string) error {
	err := d.put(func(r *record) {
		r.recoveryReason = why
		if d.empty && !d.copied { // a copy counts its start after this write anyway
			r.starts++
		}
	})
	if err != nil {
		return err
	}
	d.recovering, d.outdatedBy = true, 0
	d.trustsCopy = false
	d.actions = append(d.actions, actRecover)
	return nil
}
