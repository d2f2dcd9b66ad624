package datadir

import (
	"slices"

	"github.com/paxbench/paxbench/internal/remedy"
)

// applyVerdict completes the evidence, and puts every group into the recovery that it calls for
// (docs/internals/node-identity.md).
func (l *Loader) applyVerdict() error {
	why := l.log.Suspect()
	l.Evidence |= remedy.SawUnfinished.If(l.log.Unfinished())
	l.Evidence |= remedy.SawDamage.If(l.damaged())
	l.Evidence |= remedy.SawReport.If(l.Host.RecoveryReason() != "" && !l.TrustsCopy)
	l.Evidence |= remedy.SawLoss.If(l.log.Lost() || l.startedEmpty())
	l.Evidence |= remedy.SawCopy.If(l.Copied && !l.Evidence.Has(remedy.SawMove))
	l.Evidence |= remedy.Strict.If(l.StrictTornTail)
	l.Evidence |= remedy.VouchLog.If(l.AcceptTornTail)
	l.Evidence |= remedy.VouchCopy.If(l.TrustsCopy)

	verdict := l.Evidence.Verdict()
	if verdict == remedy.Lost && l.AcceptTornTail {
		return errLostAccepted(why)
	}
	if verdict == remedy.Damaged && l.AcceptTornTail {
		l.Log.Warn("AcceptTornTail (--accept-torn-tail) does not end this recovery, because the node may lack more than "+
			"its last write: remove the flag", "reason", l.Host.RecoveryReason())
	}
	const (
		rebooted = "its machine has restarted before it had synced its log"
		moved    = "its data directory is a copy"
	)
	for _, g := range l.groups {
		switch verdict {
		case remedy.Vouched:
			g.state.Vouch()
		case remedy.UnfinishedWrite:
			g.state.TornTail(why)
			if l.Evidence.Has(remedy.SawReboot) { // the node may also have forgotten that it is a voter
				g.state.Rebooted(rebooted)
			}
			if l.Evidence.Has(remedy.SawMove) {
				g.state.Moved(moved)
			}
		case remedy.Rebooted:
			g.state.Rebooted(rebooted)
		case remedy.Moved:
			g.state.Moved(moved)
		case remedy.Copied:
			if l.Copied {
				g.state.Copied("its data directory is a copy, which may lack its last votes")
			} else {
				g.state.Rebooted(rebooted)
				g.state.Copied(rebooted)
			}
		case remedy.Damaged, remedy.Lost:
			g.state.Suspect(why)
		}
	}
	return nil
}

// damaged reports whether the log may have lost more than an unfinished write.
func (l *Loader) damaged() bool { return l.log.Suspect() != "" && !l.log.Unfinished() }

// startedEmpty reports whether peers have shown that the node has lost votes, and its directory has never held a promise.
// Such a directory has nothing that an operator could vouch for.
func (l *Loader) startedEmpty() bool {
	promised := slices.ContainsFunc(l.groups, func(g loadedGroup) bool { return g.state.Promised() != 0 })
	return l.Host.RecoveryReason() != "" && !promised
}
