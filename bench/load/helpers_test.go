package load

import (
	"iter"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// Judge is like Assess, but returns only the texts of the reasons.
func (r *Result) Judge(l Limits) (reasons, notes []string) {
	all, notes := r.Assess(l)
	for _, why := range all {
		reasons = append(reasons, why.Text)
	}
	return reasons, notes
}

// AuditSessions is auditSessions for a single group.
func (l *Ledger) AuditSessions(states iter.Seq[kv.SessionRow]) *Findings {
	return l.auditSessions(inGroup1(states))
}

// AuditKeys is auditKeys for a single group.
func (l *Ledger) AuditKeys(rows iter.Seq[kv.Row]) *Findings { return l.auditKeys(1, inGroup1(rows)) }

// inGroup1 labels every row with group 1, for a cluster that has a single group.
func inGroup1[R any](rows iter.Seq[R]) iter.Seq2[wire.GroupID, R] {
	return func(yield func(wire.GroupID, R) bool) {
		for row := range rows {
			if !yield(1, row) {
				return
			}
		}
	}
}
