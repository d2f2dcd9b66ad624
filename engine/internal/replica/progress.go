package replica

import "github.com/paxbench/paxbench/wire"

// This file passes the progress of the syncer and the applier on to the core.

// notices tells the Paxos core which records the syncer has made durable and which slots the applier has applied.
func (l *Loop) notices() {
	l.noteDurable()
	l.noteApplied()
	if m := &l.inbox.missed; m.any && !l.overloaded() {
		l.core.Missed(m.ballot, m.slot)
		*m = missed{}
	}
}

func (l *Loop) noteDurable() {
	if lsn := wire.LSN(l.shared.durable.Load()); lsn > l.durable {
		l.durable = lsn
		l.core.Durable(lsn)
	}
}

// noteApplied tells the core which slots the applier has applied.
//
// After a snapshot is installed, the core must learn of the snapshot before it learns that the snapshot's slot is
// applied. The applier publishes them in that order, so this function loads them in the opposite order.
func (l *Loop) noteApplied() {
	applied := l.applier.Applied()
	if r := l.applier.Installed(l.installed); r != nil {
		s := r.Slot
		l.installed = s
		l.core.Install(s, r.Members, r.Checksum)
		l.applier.Skips.Trim(s)
		l.trimLog(s)
	}
	if applied > l.applied {
		l.applied = applied
		l.core.Applied(applied)
	}
}

// trim discards the slots up to s, which a durable local snapshot covers.
func (l *Loop) trim(s wire.Slot) {
	l.notices() // the core must first know that the snapshot's slot is applied
	l.core.Trim(s)
	l.applier.Skips.Trim(s)
	l.trimLog(s)
}

// trimLog asks the syncer to trim the log up to s, after the work that is already queued.
func (l *Loop) trimLog(s wire.Slot) {
	if s <= l.trimmed {
		return
	}
	l.trimmed = s
	w := l.newWork()
	w.Records = append(w.Records, wire.TrimRecord(l.c.ClusterID, l.c.Group, l.c.Node, s))
	l.out.submit(w)
}
