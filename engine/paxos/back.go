package paxos

import (
	"fmt"
	"math"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// startupCheck is the phase after a restart in which a replica asks its peers for the promises and votes they received
// from it.
//
// A replica cannot tell from its own log whether its data directory was rolled back to an older copy (docs/faults.md
// F21), because such a log is valid and merely ends too early. Its peers may be able to tell, so it asks them. Until
// they reply it is passive, like a recovering replica: it learns and serves chosen values, but does not promise, vote,
// reject, grant or lead.
//
//	restarted node X      every other member Y
//	Back(number)      ->
//	                  <-  Seen(number, highest ballot X promised to Y, highest slot X acknowledged to Y)
//
// If X's log shows a lower promise or ends before that slot, X enters recovery (vote_recovery.go). Otherwise X becomes
// active when all members have replied or half of ElectionTicks has passed.
//
// The check takes one round trip if all nodes are up, and half of ElectionTicks otherwise. X would not start an
// election before ElectionTicks anyway, so the check does not delay the election in a restarted cluster. It also ends
// before a leader that needs X for its quorum steps down. A replica skips the check if it has never run or is the only
// member.
//
// # Guarantees
//
// Everything that Y reports was durable on X before X sent it. A log that ends earlier is therefore an older copy, and
// there are no false positives. An older copy is detected before it can vote or promise if some peer replies within
// half of ElectionTicks and has been running since it received either of the following:
//
//   - a vote from X for a slot beyond the end of the copy's log (votes go to the leader at the time, and to other nodes
//     depending on Config.Learn);
//   - a promise or vote from X at a ballot above the copy's promise (ModeMulti only).
//
// A leader does not send its own votes to any node, so they give no evidence.
//
// Y cannot report a message from X that is still in flight when Y replies. That does not happen over connections that
// close with the process. A leader's later heartbeat can still reveal the rollback (see checkVote), but X may have
// voted by then. If every node that had evidence has restarted, the rollback goes undetected.
type comeback struct {
	until  uint64 // tick at which the check times out; 0 once the check is over
	number uint64 // identifies this start, so that replies to an earlier start are ignored
	asked  uint64 // tick of the last request
}

func (c *comeback) waiting() bool { return c.until != 0 }

// beginStartupCheck starts the startup check, unless this replica does not need one.
func (h *healing) startBack() {
	if h.c.Fresh || h.suspect.on || h.members.voters.without(h.self) == 0 || plant.Is(plant.BackAtOnce) {
		return
	}
	h.back = comeback{until: h.now + uint64(h.c.ElectionTicks+1)/2, number: 1 + h.rng.below(math.MaxInt64)}
	h.askSeen()
}

func (h *healing) askSeen() {
	h.back.asked = h.now
	ask := h.members.voters.without(h.self)
	for i := range h.peers {
		if h.peers[i].answered {
			ask = ask.without(i)
		}
	}
	h.sendTo(ask, &wire.Message{Kind: wire.KindBack, Round: h.back.number, Incarnations: h.incarnations.stamp}, 0)
}

// startupTick repeats the request, and ends the startup check when it times out.
func (h *healing) backTick() {
	switch {
	case h.now >= h.back.until:
		h.back.until = 0
	case h.now-h.back.asked >= uint64(h.c.HeartbeatTicks):
		h.askSeen()
	}
}

// onBack sends a restarted peer the highest promise and vote that we have received from it since our own start. A
// recovering replica also replies, because this information does not come from its disk.
func (h *healing) onBack(m *wire.Message, from int) {
	p := &h.peers[from]
	h.send(m.From, &wire.Message{
		Kind: wire.KindSeen, Ballot: p.promised, Slot: p.voted, Round: m.Round, Incarnations: h.incarnations.stamp,
	}, 0)
}

// onSeen compares the promise and vote that a peer received from this replica with our log. It ignores a reply from a
// peer that does not know our current incarnation, because promises and votes of earlier incarnations no longer count.
func (h *healing) onSeen(m *wire.Message, from int) {
	if !h.back.waiting() || m.Round != h.back.number || number(m, h.c.Self) < h.incarnations.own() {
		return
	}
	if m.Ballot > h.acceptor.promised {
		h.becomeSuspect(fmt.Sprintf("node %d has its promise of ballot %v, its log knows of %v", m.From, m.Ballot, h.acceptor.promised))
		return
	}
	if h.checkVote(m); h.suspect.on {
		return
	}
	h.peers[from].answered = true
	for i := range h.peers {
		if i != h.self && h.members.voters.has(i) && !h.peers[i].answered {
			return
		}
	}
	h.back.until = 0
}
