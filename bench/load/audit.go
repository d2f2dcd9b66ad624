package load

import (
	"fmt"
	"iter"
	"slices"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// Findings is the result of an audit, which compares one replica's state with the Ledger of acknowledged writes.
//
// The audit detects three kinds of violation, and reports no false positives:
//
//   - Lost: an acknowledged write is missing from the state.
//   - Duplicated: more writes were executed than were acknowledged or had an unknown outcome. This check may be skipped
//     if Complete is false.
//   - Wrong: the right number of writes was executed but not the right ones, or a key's final value is impossible.
//
// The audit can miss a lost write and a duplicated write that cancel out, because the count is then still right. For
// KV, this happens if both writes were to the same key and were later overwritten. For Null, it happens if the lost and
// the duplicated commands of a session have the same sum of sequence numbers.
//
// Two separate checks cover more. The history check verifies the order of operations. The log audit looks for every
// acknowledged write at its position in the log, so it also catches the loss of a write that was later overwritten.
type Findings struct {
	Node int // the audited node, or 0 if not set

	Acked   uint64 // acknowledged writes that the audit checked
	Unknown uint64 // writes with an unknown outcome

	Lost       uint64
	Duplicated uint64
	Wrong      uint64 // number of keys or sessions with a wrong state
	Foreign    uint64 // sessions or keys in the state that this load did not write

	// Complete is false if the audit could not check for duplicated writes. That happens if too many writes had an
	// unknown outcome for the ledger to list them, or if the target did not report those writes' sequence numbers.
	Complete bool

	// Details describes the first few findings.
	Details []string
}

const findingsMax = 20

// OK reports whether the state is consistent with the acknowledgements.
func (f *Findings) OK() bool { return f.Lost == 0 && f.Duplicated == 0 && f.Wrong == 0 }

func (f *Findings) note(format string, args ...any) {
	if len(f.Details) < findingsMax {
		f.Details = append(f.Details, fmt.Sprintf(format, args...))
	}
}

// Merge adds another replica's findings to f by summing the violation counts. Acked and Unknown stay unchanged, because
// they come from the ledger and are the same for every replica.
func (f *Findings) Merge(o *Findings) {
	f.Lost += o.Lost
	f.Duplicated += o.Duplicated
	f.Wrong += o.Wrong
	f.Foreign = max(f.Foreign, o.Foreign)
	f.Complete = f.Complete && o.Complete
	for _, d := range o.Details {
		f.note("%s", d)
	}
}

func (l *Ledger) findings() *Findings {
	f := &Findings{Acked: l.Acked, Unknown: l.Unknown, Complete: l.overflow == 0 && l.Untold == 0}
	f.Wrong, f.Details = uint64(len(l.faults)), slices.Clone(l.faults)
	return f
}

// auditSessions compares all sessions of the null state machines with the ledger.
func (l *Ledger) auditSessions(states iter.Seq2[wire.GroupID, kv.SessionRow]) *Findings {
	if l.SM != Null {
		panic("BUG: load: auditSessions of a " + l.SM.String() + " ledger")
	}
	f := l.findings()
	seen := make(map[sessionID]bool, len(l.sessions))
	for group, st := range states {
		id := sessionID{group, uint64(st.Session)}
		s := l.sessions[id]
		if s == nil {
			f.Foreign++
			continue
		}
		if seen[id] {
			f.Wrong++
			f.note("session %d is in the state twice", st.Session)
		}
		seen[id] = true
		s.audit(f, st, l.overflow == 0 && l.Untold == 0)
	}
	for id, s := range l.sessions {
		if !seen[id] && s.count > 0 {
			f.Lost += s.count
			f.note("session %d is missing, along with its %d acknowledged commands", id.session, s.count)
		}
	}
	slices.Sort(f.Details)
	return f
}

// audit compares a replica's state for one session, st, with the ledger's entry s. complete is true if s.open lists all
// of the session's commands with an unknown outcome.
func (s *sessionAccount) audit(f *Findings, st kv.SessionRow, complete bool) {
	if st.Count < s.count {
		f.Lost += s.count - st.Count
		f.note("session %d: %d commands were acknowledged, but only %d were executed", st.Session, s.count, st.Count)
		return
	}
	extra, extraSum := st.Count-s.count, st.Sum-s.sum
	if extra == 0 && extraSum != 0 {
		f.Lost++
		f.Duplicated++
		f.note("session %d: %d commands were both acknowledged and executed, but not the same ones", st.Session,
			st.Count)
		return
	}
	if !complete {
		return
	}
	var open uint64
	for _, r := range s.open {
		open += r.Count
	}
	switch {
	case extra > open:
		f.Duplicated += extra - open
		f.note("session %d: %d commands were acknowledged and %d have an unknown outcome, but %d were executed",
			st.Session, s.count, open, st.Count)
	case !explains(s.open, extra, extraSum):
		f.Wrong++
		f.note("session %d: %d unacknowledged commands were executed, and their sequence numbers match "+
			"no combination of the blocks with an unknown outcome", st.Session, extra)
	}
}

// explainBlocksMax limits the search in explains to 2^20 combinations.
const explainBlocksMax = 20

// explains reports whether executing some of the given blocks would account for exactly count commands whose sequence
// numbers add up to sum. It tries every subset, because a block is executed either completely or not at all. If there
// are too many blocks to search, it returns true.
func explains(blocks []seqRange, count, sum uint64) bool {
	if count == 0 && sum == 0 {
		return true
	}
	if len(blocks) == 0 {
		return false
	}
	if len(blocks) > explainBlocksMax {
		return true
	}
	b, rest := blocks[0], blocks[1:]
	return b.Count <= count && explains(rest, count-b.Count, sum-b.sum()) || explains(rest, count, sum)
}

// auditKeys compares all keys of the stores with the ledger, and checks that each is in the right group. It does not retain
// the rows, so they may point into a reused buffer. A row is compared by value if it has one, and by hash otherwise.
func (l *Ledger) auditKeys(groups int, rows iter.Seq2[wire.GroupID, kv.Row]) *Findings {
	if l.SM != KV {
		panic("BUG: load: auditKeys of a " + l.SM.String() + " ledger")
	}
	f := l.findings()
	seen := make([]bool, len(l.keys))
	for group, row := range rows {
		key, ok := l.keyspace.parse(row.Key)
		if !ok || uint64(key) >= uint64(len(l.keys)) {
			f.Foreign++
			continue
		}
		if want := l.keyspace.groupOf(key, groups); group != want {
			f.Wrong++
			f.note("key %d is in group %d but belongs to group %d", key, group, want)
			continue
		}
		if seen[key] {
			f.Wrong++
			f.note("key %d is in the state twice", key)
			continue
		}
		seen[key] = true
		l.auditKey(f, groups, key, &row)
	}
	for key := range l.keys {
		if !seen[key] {
			l.auditKey(f, groups, uint32(key), &kv.Row{})
		}
	}
	return f
}

// auditKey checks one key.
func (l *Ledger) auditKey(f *Findings, groups int, key uint32, row *kv.Row) {
	e, open, base := &l.keys[key], l.open[key], l.base[key]
	acked, slot := uint64(e.acked), e.place>>16
	var slack uint64 // how far a compaction during the run may have raised base
	if base == 0 && hidden.Get(&l.absentBaseline).AbsentVersions != nil {
		if !row.Present && acked == 0 {
			return
		}
		lowest, highest := hidden.Get(&l.absentBaseline).AbsentVersions(key)
		base = lowest
		slack = highest - lowest
	}
	if restored := hidden.Get(&l.absentBaseline).RestoredVersion; restored != nil && row.Version > restored(key) {
		base = max(base, restored(key))
	}
	if row.Version < base+acked {
		f.Lost += min(base+acked-row.Version, l.base[key]+acked) // a new key had no earlier writes to lose
		f.note("key %d: %d writes were acknowledged, but only %d were executed", key, acked,
			max(row.Version, base)-base)
		return
	}
	extra := row.Version - base - acked
	if extra > uint64(len(open))+slack && l.overflow == 0 {
		f.Duplicated += extra - uint64(len(open)) - slack
		f.note("key %d: %d writes were acknowledged and %d have an unknown outcome, but %d were executed", key, acked,
			len(open), row.Version-base)
		return
	}
	if row.Version == base {
		return // never written in this run
	}
	switch last := uint64(row.Slot); {
	case acked > 0 && last < slot:
		f.Wrong++
		f.note("key %d: the last write was in slot %d, but a write in slot %d was acknowledged", key, last, slot)
		return
	case acked > 0 && last == slot && l.holds(row, e.stamp):
		return
	case extra > 0 && (l.overflow > 0 || slices.ContainsFunc(open, func(s Stamp) bool { return l.holds(row, s) })):
		return // the last write was one with an unknown outcome
	}
	f.Wrong++
	f.note("key %d: the value written in slot %d does not match the last acknowledged write (slot %d, client %d, number %d)",
		key, row.Slot, slot, e.stamp.ClientIn(groups), e.stamp.Number())
}

// holds reports whether row contains the value written with stamp s.
func (l *Ledger) holds(row *kv.Row, s Stamp) bool {
	if !row.Present {
		return false
	}
	if row.Value != nil {
		return l.valuesOf(s).Is(s, row.Value)
	}
	var scratch [512]byte
	return kv.ValueHash(l.valuesOf(s).Append(scratch[:0], s)) == row.Hash
}
