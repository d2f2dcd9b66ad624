package apply

import (
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// UUID is the cluster UUID according to a group's log, as of the applied slot. It is part of the replicated
// state.
type UUID struct {
	Number    uint64 // 0 until a UUID is chosen
	Confirmed bool   // the UUID is confirmed: every member has stored it
}

// session returns the ID of the session opened by block i of slot s. Once every member has stored the cluster UUID
// (f.Confirmed), the UUID is XORed into the ID. A client of an earlier cluster then cannot mistake one of this
// cluster's sessions for its own.
//
// Before that, only the salt of a wire.DirectiveSaltedOpen tells two clusters apart. Old logs have sessions from that time, so
// the rule cannot change.
func (f UUID) session(s wire.Slot, i int) wire.SessionID {
	id := wire.NewSessionID(s, i)
	if f.Confirmed && !plant.Is(plant.SessionsAlike) {
		id ^= wire.SessionID(f.Number)
	}
	return max(id, 1)
}

// openSession opens the session that blk asks for, and adds its ID to the reply r.
func (a *Applier) openSession(r *wire.Reply, blk wire.Block) {
	id := a.uuid.session(r.Slot, int(r.Index))
	if !plant.Is(plant.SessionsAlike) {
		id ^= wire.SessionID(blk.Directive().Value) // the salt, or 0
	}
	for id == 0 || a.sessions.Has(id) { // the random salt can, very rarely, produce an ID that is in use
		id++
	}
	a.sessions.Open(id)
	r.Session, r.First = id, 0
}

// applyUUID applies a log entry with the cluster UUID f. Normally the first UUID applied stays in effect, except that a
// confirmed UUID replaces an unconfirmed one. If newCluster is set, the data is being recovered as a new cluster: f
// always takes effect, and all sessions of the old cluster end.
func (a *Applier) applyUUID(f UUID, newCluster bool) {
	switch {
	case newCluster:
		commands, now := a.sessions.Commands, a.sessions.Time
		a.sessions.Release()
		a.sessions = session.New(a.c.Sessions)
		a.sessions.Commands, a.sessions.Time = commands, now
	case a.uuid.Confirmed || a.uuid.Number != 0 && !f.Confirmed:
		return
	}
	a.setUUID(f)
}

func (a *Applier) setUUID(f UUID) {
	a.uuid = f
	a.shared.uuidConfirmed.Store(f.Confirmed)
	a.host.LearnedUUID(f)
}
