package admission

import (
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// State says whether a node can trust its own votes in a group. A later value is a greater doubt.
type State int

const (
	// Intact means that the node has all its votes.
	Intact State = iota
	// TornTail means that the node recovers from an unfinished write, or on a copy of its directory. Its identity does
	// not say so, and peers therefore still check whether the directory is outdated.
	TornTail
	// VotesLost means that the node may have lost any of its votes, and tells its peers.
	VotesLost
)

// StateOf returns the state of a node that starts with verdict v.
func StateOf(v remedy.Verdict) State {
	switch {
	case v == remedy.Intact:
		return Intact
	case v.BestEffort():
		return TornTail
	}
	return VotesLost
}

// votes counts the groups in each state. The registry calls in with its own lock held, so no other lock may be taken
// under mu.
type votes struct {
	mu     sync.Mutex
	count  [VotesLost + 1]int
	losses uint64 // the number of calls to StartRecovery
}

// set moves the groups to state s in one step, and reports whether any has entered or left VotesLost.
func (v *votes) set(s State, groups ...*group) (changed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.move(s, groups...)
}

// of returns the state of g.
func (v *votes) of(g *group) State {
	v.mu.Lock()
	defer v.mu.Unlock()
	return g.state
}

// lose counts a loss that all groups are about to be told of.
func (v *votes) lose(groups []*group) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.losses++
	v.move(VotesLost, groups...)
}

// regain is like set with Intact, unless the group has yet to hear of a loss.
func (v *votes) regain(g *group, losses uint64) (changed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return losses >= v.losses && v.move(Intact, g)
}

func (v *votes) move(s State, groups ...*group) (changed bool) {
	for _, g := range groups {
		changed = changed || (g.state == VotesLost) != (s == VotesLost)
		v.count[g.state]--
		v.count[s]++
		g.state = s
	}
	return changed
}

// State returns the greatest doubt of any group. The groups share one log and one identity, whose markers must stay until
// all of them are Intact.
func (a *Controller) State() State {
	a.votes.mu.Lock()
	defer a.votes.mu.Unlock()
	s := VotesLost
	for s > Intact && a.votes.count[s] == 0 {
		s--
	}
	return s
}

// Loaded sets the state in which all groups start.
func (a *Controller) Loaded(s State) {
	if a.votes.set(s, a.groups...) {
		a.publishState()
	}
}

// StartRecovery is called when this node may have lost votes. It puts every group into recovery before the group
// handles another frame.
//
// It also drops the outgoing messages that are waiting for a sync or a connection. Those messages were created before
// the loss was known, and a peer would mistake them for messages from a healthy member.
func (a *Controller) StartRecovery(why string) {
	a.votes.lose(a.groups) // first, or the quickest group would clear the markers for all
	for _, g := range a.groups {
		g.VotesLost(why)
	}
	a.host.Discard()
}

// Recovering is called when a group starts to recover lost votes, and extends that to all groups. Peers do not check
// whether a recovering node runs on an outdated copy, so the other groups would never learn that they have lost votes too.
func (a *Controller) Recovering(id wire.GroupID) {
	if !a.votes.set(VotesLost, a.groups[id-1]) {
		return
	}
	why := fmt.Sprintf("group %d may have lost votes, and all groups share its log", id)
	if a.registry == nil || a.registry.Doubt(why) != nil {
		a.StartRecovery(why) // the identity does not hold the reason, but the log's marker will
	}
	a.publishState()
}

// Outdated saves a peer's proof that the log lacks records, so that no later start can vouch for the log.
func (a *Controller) Outdated(why string) {
	if a.registry == nil {
		return
	}
	if err := a.registry.Outdated(why); err != nil {
		a.c.Log.Warn("cannot save that this node has lost votes: do not start it with AcceptTornTail (--accept-torn-tail)",
			"err", err)
	}
}

// NeedsPeers reports whether a start with AcceptTornTail would leave the node recovering.
func (a *Controller) NeedsPeers() bool { return a.registry != nil && a.registry.NeedsPeers() }

// Recovered is called when a group has completed either kind of recovery, and has handled the given number of calls to its
// VotesLost. If one is still on its way, the group will recover again, and the markers must stay until then.
func (a *Controller) Recovered(id wire.GroupID, losses uint64) {
	if a.votes.regain(a.groups[id-1], losses) {
		a.publishState()
	}
	if a.registry != nil && a.State() == Intact {
		a.registry.CaughtUp()
	}
}

// publishState updates the flag in the node's identity that shows peers whether it is recovering.
func (a *Controller) publishState() {
	if a.registry == nil {
		return
	}
	if err := a.registry.UpdateRecovering(func() bool { return a.State() == VotesLost }); err != nil {
		a.c.Log.Warn("cannot save that recovery is complete: the node will recover again after a restart", "err", err)
	}
}

// Voted records that this node has voted or has learned a value.
func (a *Controller) Voted() {
	if a.registry != nil {
		a.registry.Voted()
	} else {
		a.exchange.Voted()
	}
}

// RecoveryReason returns the stored reason why this node may have lost votes, or "" if there is none.
func (a *Controller) RecoveryReason() string {
	if a.registry == nil {
		return ""
	}
	return a.registry.RecoveryReason()
}

// Copied reports whether this node runs on a copy of its directory that is not confirmed yet.
func (a *Controller) Copied() bool { return a.registry != nil && a.registry.Copied() }

// TrustsCopy reports whether an operator's word ends the recovery of a copied directory.
func (a *Controller) TrustsCopy() bool { return a.registry != nil && a.registry.TrustsCopy() }

// Waits returns the reason why the node waits for its peers before it takes part, or "" if it does not wait. A removed
// node waits for nothing, because no peer will ever admit it.
func (a *Controller) Waits() string {
	if a.registry == nil || a.groups[0].Removed() {
		return ""
	}
	return a.registry.Waits()
}
