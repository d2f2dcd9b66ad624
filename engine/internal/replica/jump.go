package replica

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// recovered is what the loop knows about a log that a restore or a refound has written; see package numbering.
type recovered struct {
	backup   wire.Slot   // the last slot that came from a backup, or 0
	jump     wire.Slot   // the slot of a jump in the log, or 0
	promised wire.Ballot // at the start
}

// voted reports whether the replica has voted. What a restore has written does not count.
func (r *recovered) voted(st *paxos.Status) bool {
	if st.LastVoted == r.jump && r.jump == r.backup+1 && st.Chosen < r.jump {
		return st.Promised != r.promised
	}
	return st.LastVoted > r.backup
}

// AwaitJump tells the loop that its log has a jump in the slot s. Only the loop may call it after Start.
func (l *Loop) AwaitJump(s wire.Slot) { l.recovered.jump = s }

// awaitsJump reports whether the log would jump over a value that is proposed now.
func (l *Loop) awaitsJump() bool { return l.applied < l.recovered.jump }

// expectBallots lets the core accept the ballots of a node that has just been restored.
func (l *Loop) expectBallots() {
	l.controls.ExpectCounter(numbering.Counter(numbering.SlotAt(time.Unix(0, l.c.Clock()))))
}
