package paxos

import (
	"fmt"
	"math"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// comeback is the time after a start in which a replica asks the others what they have seen of it.
//
// A replica that starts on a log cannot see whether the directory is an older copy of itself (docs/faults.md F21): such
// a log is good, it only ends too early. Others may know. So it asks them, and until they have answered it is as good
// as suspect: it learns and serves what is chosen, and does not promise, vote, refuse, grant or lead.
//
//	started X                               every other member Y
//	Back(number)                        ->
//	                                    <-  Seen(number, highest ballot X promised it, highest slot X told it a vote for)
//	X had promised less, or its log ends before: suspect, to be healed (suspect.go)
//	all have answered, or half of ElectionTicks are over: takes part
//
// The wait lasts a round trip if all nodes are up, and else half of ElectionTicks. X would not begin an election
// before ElectionTicks anyway, so a restarted cluster elects no later. A leader whose last follower is X has not given
// up by then. A replica doesn't wait if it never ran, or is the only member.
//
// # What is promised
//
// What Y tells was durable at X before X said it. So a log that ends before it is an older copy, and nobody is suspect
// for nothing. An older copy is found before it can vote or promise if a node that has been running since
//
//   - was told of a vote of X's for a slot behind the end of the copy's log: the leader of then, with other Learn others too; or
//   - was promised a ballot above the copy's, or told of a vote at one (ModeMulti),
//
// and answers within half of ElectionTicks. A leader tells nobody of its own votes.
//
// Y doesn't know what X said if that is still under way when Y answers. Over connections that end with the process,
// nothing is. A leader that is heard of later still tells (checkVote), but X may have voted by then. If all who knew
// have been restarted, nobody can tell.
type comeback struct {
	until  uint64 // tick at which it ends; 0: it takes part
	number uint64 // identifies this start: answers to an earlier start's questions are out of date
	asked  uint64 // tick of the last question
}

func (c *comeback) waiting() bool { return c.until != 0 }

// startBack makes a replica that ran before ask the others what they have seen of it.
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

// backTick repeats the question, and ends the wait.
func (h *healing) backTick() {
	switch {
	case h.now >= h.back.until:
		h.back.until = 0
	case h.now-h.back.asked >= uint64(h.c.HeartbeatTicks):
		h.askSeen()
	}
}

// onBack tells a restarted replica the highest promise and vote that we have had from it since our own start. A suspect
// replica answers too: this knowledge is not from its disk.
func (h *healing) onBack(m *wire.Message, from int) {
	p := &h.peers[from]
	h.send(m.From, &wire.Message{
		Kind: wire.KindSeen, Ballot: p.promised, Slot: p.voted, Round: m.Round, Incarnations: h.incarnations.stamp,
	}, 0)
}

// onSeen compares what another node has seen of this replica with what is on its disk. An answer that doesn't know our
// present incarnation tells of an earlier one, and what was said then doesn't count any more.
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
