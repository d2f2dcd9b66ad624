// Package remedy decides whether a node can recover, and what its operator must do. Errors, logs, the status command, the
// help and the manual all take their advice from [For]. The package is pure, so the core may use it.
package remedy

import (
	"slices"
)

// A Remedy lists alternatives. The operator takes the first step whose condition holds and that is possible. There are no
// steps if the node is intact, or if the cause is unknown.
type Remedy struct {
	Case  Case
	Steps []Step
}

// For returns the remedy for a case.
func For(c Case) Remedy { return Remedy{c, c.steps()} }

// Has reports whether any step has action a.
func (r Remedy) Has(a Action) bool {
	return slices.ContainsFunc(r.Steps, func(s Step) bool { return s.Do == a })
}

func (c Case) steps() []Step {
	switch c.Cause {
	case InUse, StoreInUse:
		return either(StopOther)
	case NoAccess:
		return either(FixAccess)
	case NotDirectory, OtherGroups:
		return either(FixFlags)
	case HasRun:
		return either(DropBootstrap)
	case OtherNode:
		return c.otherNode()
	case StateOnDisk:
		return append(either(FixFlags), c.lostStore()...)
	case NoDonor:
		return []Step{{Always, StartAfterPeers}, {Otherwise, RestoreBackup}}
	case CannotRejoin:
		return c.cannotRejoin()
	case LostAccepted:
		return either(DropAcceptTornTail)

	case Empty:
		return append([]Step{{NeverRan, Bootstrap}}, when(RanBefore, c.lostVotes(Rejoin))...)
	case EmptyAlone:
		return []Step{{NeverRan, Bootstrap}, {OtherVoters, JoinAgain}, {Otherwise, FixFlags}}
	case LogGone:
		return c.lostVotes(Rejoin)
	case IdentityGone, SnapshotGone:
		return c.unusable(PutBack)
	case CorruptLog:
		return c.unusable(Repair)
	case UnusableLog:
		return c.unusable()
	case TornTail:
		return c.tornTail()
	case UnrepairedTail:
		return c.unrepairedTail()
	case OlderLog:
		return append(either(PutBack), when(Otherwise, c.olderLog())...)
	case StoreDamaged:
		return append(either(PutBack), c.lostStore()...)
	case StandingBad:
		return append(either(PutBack), when(Otherwise, c.lostStanding())...)
	case Diverged:
		return c.diverged()
	case SecondCluster:
		return []Step{{Always, PutBack}, {MajorityRuns, Replace}, {MajorityLost, Refound}, {KeepThisCluster, RemoveMarker}}

	case Recovering, Stuck:
		return c.recovering()
	case WrongData:
		return c.lostVotes(StartEmpty)
	case OldBuild:
		return either(Upgrade)
	case AwaitsWitnesses:
		return []Step{{Always, Wait}, {CopyCurrent, RemoveMarker}}
	case AwaitsSpace:
		return either(FreeSpace)
	case AwaitsInvitation:
		return []Step{{NeverRan, Add}, {Otherwise, Wait}}
	case AwaitsMembers:
		return either(Wait)
	case AwaitsInit:
		return []Step{{NewCluster, Init}, {WrongDirectory, UseOriginal}, {Otherwise, RestoreBackup}}
	case AwaitsInitOrMembers:
		return []Step{{Always, Wait}, {NewCluster, Init}}
	case AwaitsOwnCluster:
		return []Step{{WrongDirectory, UseOriginal}, {Otherwise, JoinAgain}}
	case AwaitsQuorum:
		return []Step{{Always, Wait}, {WrongDirectory, UseOriginal}, {RestoredWithout, JoinAsNew}, {MajorityLost, Refound}}
	case AwaitsRestored:
		return either(RestoreOthers)
	case Repaired:
		return either(Review)

	case Down:
		return c.down()
	case StoreFailed, Unfinished:
		return either(Start)
	}
	return nil
}

// lostVotes returns the steps for a node whose data cannot be brought back. how is the action that starts its recovery.
func (c Case) lostVotes(how Action) []Step {
	switch {
	case c.Removed:
		return either(Leave)
	case c.ReadReplica:
		return either(JoinAsNew)
	case c.CanRecover():
		return either(how)
	case c.replaceable():
		return either(Replace)
	}
	if c.Cause == Diverged || c.Cause == WrongData { // a copy may hold the same wrong data
		return either(Refound)
	}
	if c.mayHaveUnseenVoters() { // if it has any, a copy may start a second cluster, and refound stops a healthy one
		return []Step{{OtherVoters, JoinAgain}, {Always, RestoreCopy}, {Always, Refound}}
	}
	return either(RestoreCopy, Refound)
}

func (c Case) replaceable() bool { return c.CanBeReplaced() && !c.FixedMembers }

// mayHaveUnseenVoters reports whether a node that seems to be the only voter may have peers from which it could recover.
// Its directory is then so damaged that it may no longer show a membership change.
func (c Case) mayHaveUnseenVoters() bool { return c.knowsOnlyItself() && !c.Whole && !c.FixedMembers }

// unusable returns the steps for a node that refuses its log or its snapshots. fixes are the actions that keep its votes.
func (c Case) unusable(fixes ...Action) []Step {
	steps := append(either(fixes...), c.lostVotes(Rejoin)...)
	if c.awaitsPeers() {
		return append(either(StartAfterPeers), when(Otherwise, steps)...)
	}
	return steps
}

// awaitsPeers reports whether starting the other members lets the node recover by itself. In a cluster of two it does not,
// because the other member cannot lead alone.
func (c Case) awaitsPeers() bool { return c.RecoversUnattended() && len(c.Members) != 2 }

func (c Case) otherNode() []Step {
	if c.Peers > 1 {
		return []Step{{Always, FixFlags}, {FlagsRight, StartEmpty}}
	}
	return either(FixFlags)
}

func (c Case) cannotRejoin() []Step {
	steps := append(c.lostVotes(Rejoin), Step{FlagLeftOver, DropRejoin})
	if c.Removed || c.knowsOnlyItself() {
		return steps
	}
	return append(steps, Step{OnlyStore, RebuildStore})
}

func (c Case) tornTail() []Step {
	if c.Alone() || c.Removed || c.ReadReplica {
		return c.unrepairedTail()
	}
	return append(either(Repair), when(Otherwise, c.unrepairedTail())...)
}

func (c Case) unrepairedTail() []Step {
	switch {
	case c.CanRecover():
		return either(Start)
	case c.Removed, c.ReadReplica, c.replaceable():
		return c.lostVotes(Rejoin)
	}
	return append([]Step{{PowerLoss, AcceptTornTail}}, when(NoPowerLoss, c.lostVotes(Rejoin))...)
}

// olderLog never advises AcceptTornTail, because some programs set it at every start.
func (c Case) olderLog() []Step {
	if c.CanRecover() {
		return either(DropAcceptTornTail)
	}
	return append(c.lostVotes(Rejoin), Step{Always, RemoveMarker})
}

func (c Case) lostStore() []Step {
	switch {
	case c.Removed:
		return either(Leave)
	case c.Alone():
		return either(RestoreBackup)
	}
	return either(RebuildStore)
}

func (c Case) lostStanding() []Step {
	if c.Alone() {
		return either(RemoveStanding)
	}
	return c.lostVotes(ResetAndRejoin)
}

func (c Case) diverged() []Step {
	steps := c.lostVotes(DiscardAndRejoin)
	if steps[0].Do == Refound {
		return steps
	}
	if c.awaitsPeers() {
		steps = append(either(StartAfterPeers), steps...)
	}
	return append(when(MajorityRuns, steps), Step{Otherwise, Refound})
}

func (c Case) recovering() []Step {
	wait := either(Wait)
	if c.Verdict >= Damaged {
		wait = append(wait, Step{WrongDirectory, UseOriginal})
	}
	if c.Verdict >= Damaged && c.mayBeJoining() {
		wait = append(wait, Step{NeverAdded, JoinAgain})
	}
	switch {
	case c.Verdict == Intact:
		return nil
	case c.Verdict == UnfinishedWrite:
		return append(wait, Step{PeerLost, GiveUpWrite})
	case c.Verdict == Moved, c.Verdict == Copied:
		return append(wait, Step{CopyCurrent, RemoveMarker})
	case c.Verdict < Damaged:
		return wait
	case c.PartlyAdded && c.Cause != Stuck && c.replaceable():
		return append(wait, Step{StillWaits, Replace})
	case c.CanRecover() && c.Cause != Stuck:
		return wait
	case c.Removed, c.ReadReplica, !c.CanRecover() && c.replaceable():
		return append(wait, when(StillWaits, c.lostVotes(StartEmpty))...) // it may yet learn of other members
	case c.NeedsPeers: // AcceptTornTail would have no effect
	case c.Verdict == Damaged && c.NeedsAll: // a move of the directory starts this recovery too
		return append(wait, Step{PowerLoss, AcceptTornTail}, Step{CopyCurrent, AcceptTornTail}, Step{Otherwise, Refound})
	case c.Verdict == Damaged:
		return append(wait, Step{PowerLoss, AcceptTornTail}, Step{Otherwise, Refound})
	}
	return append(wait, Step{Otherwise, Refound})
}

func (c Case) down() []Step {
	steps := either(Start)
	if c.ReadReplica {
		return append(steps, Step{DirectoryLost, JoinAsNew})
	}
	if c.replaceable() {
		steps = append(steps, Step{NodeLost, Replace})
	}
	if c.CanRecover() {
		steps = append(steps, Step{DirectoryLost, Rejoin})
	}
	return steps
}
