package replica

import (
	"slices"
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
	restoreVotedForJump := r.jump == r.backup+1
	onlyThatVote := st.LastVoted == r.jump && st.Chosen < r.jump
	if restoreVotedForJump && onlyThatVote {
		// A vote for a leader's jump is in the same slot as the restore's vote. Only the higher promise shows it.
		return st.Promised != r.promised
	}
	return st.LastVoted > r.backup
}

// AwaitJump tells the loop that its log has a jump in the slot s. Only the loop may call it after Start.
func (l *Loop) AwaitJump(s wire.Slot) {
	l.recovered.jump = s
	l.shared.jump.Store(uint64(s))
}

// awaitsJump reports whether the log would jump over a value that is proposed now.
func (l *Loop) awaitsJump() bool { return l.applied < l.recovered.jump }

// declinesJump reports whether this node is an auxiliary, and the Accept m asks it to vote for a jump. It would have to keep
// that vote until every main node has the slot, and its log cannot hold slots on both sides of a jump. So the main nodes
// choose the jump by themselves. To the protocol, m is lost.
func (l *Loop) declinesJump(m *wire.Message) bool {
	return slices.Contains(l.c.Auxiliary, l.c.Node) && numbering.Target(m.Value) != 0
}

// AwaitsMainNodes reports whether a jump is yet to be chosen, and needs the vote of every main node; see declinesJump. It is
// safe for concurrent use.
func (l *Loop) AwaitsMainNodes() bool {
	return len(l.c.Auxiliary) > 0 && l.Status().Chosen < wire.Slot(l.shared.jump.Load())
}

// expectBallots lets the core accept the ballots of a node that has just been restored.
func (l *Loop) expectBallots() {
	l.controls.ExpectCounter(numbering.Counter(numbering.SlotAt(time.Unix(0, l.c.Clock()))))
}

// ballotAhead is a peer's message that the core has dropped, because its ballot is too far ahead.
type ballotAhead struct {
	from wire.NodeID
	at   int64 // by Host.Now
}

// ballotAheadKept is how long such a message is reported. Its sender has no leader, so it keeps trying to be elected.
const ballotAheadKept = 10 * time.Second

// checkBallot notes if the core has dropped m for its ballot, and logs the first of a series of such messages.
func (l *Loop) checkBallot(m *wire.Message) {
	if !l.controls.TooHigh(max(m.Ballot, m.Promised)) {
		return
	}
	if l.BallotAhead() == 0 {
		l.c.Log.Error("ignoring a peer whose ballot is days ahead of this node's clock: if it was restored with a wrong clock, "+
			"correct that and restore it again; otherwise correct this node's clock", "peer", uint32(m.From))
	}
	l.shared.ballotAhead.Store(&ballotAhead{m.From, l.host.Now()})
}

// BallotAhead returns a peer that this node ignores because its ballot is too far ahead, or 0. It is safe for concurrent use.
func (l *Loop) BallotAhead() wire.NodeID {
	if last := l.shared.ballotAhead.Load(); last != nil && l.host.Now()-last.at < int64(ballotAheadKept) {
		return last.from
	}
	return 0
}
