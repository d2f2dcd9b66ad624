package remedy

import "slices"

// This file decides how far a node can trust its own votes.
//
// Evidence is a set, so the order in which it arrives does not matter. Verdicts have an order, and a further finding
// never lowers one. Only an operator can do that, by vouching for the disk.

// Evidence is a set of findings about a node's data directory, together with the operator's settings.
type Evidence uint16

// The findings.
const (
	SawUnfinished Evidence = 1 << iota // the log ended with what looks like an unfinished write
	SawReboot                          // the machine has restarted before the log was synced
	SawMove                            // the directory is a copy of a node that had stopped cleanly
	SawCopy                            // the directory is a copy that may lack any number of its last votes
	SawDamage                          // the directory shows that it may have lost acknowledged records
	SawReport                          // a peer's answer has sent the node into recovery
	SawMissing                         // a peer has received a record that the log lacks
	SawLoss                            // the log was set aside, or the directory was empty

	// The operator's settings.

	Strict    // an unfinished write is damage, and no wait has a deadline
	VouchLog  // the log has lost nothing that was acknowledged
	VouchCopy // the whole directory is up to date
)

// Verdict says what a node must do before it votes. A later verdict asks for more.
type Verdict uint8

// A recovery quorum of intact peers ends every recovery. The comments say what else is enough.
const (
	Intact          Verdict = iota // no recovery is needed
	Vouched                        // a new incarnation, without asking any peer
	Rebooted                       // the votes of all voters, or after a deadline those of a quorum
	Moved                          // the votes of all voters
	UnfinishedWrite                // the votes of all voters that still have a log, or an operator who vouches for the disk
	Copied                         // the votes of all voters
	Damaged                        // only that quorum, unless an operator vouches for the disk
	Lost                           // only that quorum
)

// rules lists, for each finding, its verdict without and with Strict, and the setting that overrules it.
var rules = [...]struct {
	finding         Evidence
	verdict, strict Verdict
	vouch           Evidence
}{
	{SawUnfinished, UnfinishedWrite, Damaged, VouchLog},
	{SawReboot, Rebooted, Copied, VouchCopy}, // a reboot can lose more than the last write
	{SawMove, Moved, Copied, VouchCopy},
	{SawCopy, Copied, Copied, VouchCopy},
	{SawDamage, Damaged, Damaged, VouchLog},
	{SawReport, Damaged, Damaged, 0},
	{SawMissing, Damaged, Damaged, 0},
	{SawLoss, Lost, Lost, 0},
}

// Verdict returns the highest verdict that any finding calls for.
func (e Evidence) Verdict() Verdict {
	verdict := Intact
	for _, rule := range rules {
		switch {
		case !e.Has(rule.finding):
		case e.Has(rule.vouch):
			verdict = max(verdict, Vouched)
		case e.Has(Strict):
			verdict = max(verdict, rule.strict)
		default:
			verdict = max(verdict, rule.verdict)
		}
	}
	return verdict
}

// Has reports whether e includes any part of other.
func (e Evidence) Has(other Evidence) bool { return e&other != 0 }

// If returns e if found is true, and no evidence otherwise.
func (e Evidence) If(found bool) Evidence {
	if found {
		return e
	}
	return 0
}

// BestEffort reports whether the node asks its peers for their votes, but can do without a recovery quorum.
func (v Verdict) BestEffort() bool { return Rebooted <= v && v <= Copied }

// HasDeadline reports whether the node gives up on voters that do not answer.
func (v Verdict) HasDeadline() bool { return v == Rebooted }

var names = []string{"intact", "vouched", "rebooted", "moved", "unfinished", "copied", "damaged", "lost"}

func (v Verdict) String() string { return names[v] }

// ParseVerdict is the inverse of Verdict.String. It returns Intact for any other text.
func ParseVerdict(name string) Verdict { return Verdict(max(slices.Index(names, name), 0)) }
