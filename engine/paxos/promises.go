package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// promises collects the votes that acceptors report for the slots >= from, and picks each slot's value (P2c). The
// proposer uses it in phase 1 and recovery uses it to restore lost votes, but never at the same time.
type promises struct {
	*env
	log     *slotLog
	ballots *ballots
	members *membership
	learner *learner

	from  wire.Slot      // first slot requested
	parts []promiseParts // each node's promise, indexed like env.nodes
	limit int64          // see controls.LimitReplies
}

// restart starts a new collection for the slots above the chosen prefix.
func (ps *promises) restart() {
	ps.from = ps.learner.chosen + 1
	ps.drop()
}

// drop releases the parts collected so far.
func (ps *promises) drop() {
	for i := range ps.parts {
		ps.parts[i].restart(ps.from)
	}
}

// reset drops node i's promise. i may be a new index.
func (ps *promises) reset(i int) {
	if i == len(ps.parts) {
		ps.parts = append(ps.parts, promiseParts{})
	}
	ps.parts[i].restart(ps.from)
}

// overdue reports whether node i's promise is incomplete and the request should be resent.
func (ps *promises) overdue(i int) bool {
	return !ps.parts[i].complete && ps.now-ps.parts[i].asked >= uint64(ps.c.RetransmitTicks)
}

// bytes returns the total size of the collected frames.
func (ps *promises) bytes() (total int64) {
	for i := range ps.parts {
		for _, fs := range [...][]*wire.Buffer{ps.parts[i].frames, ps.parts[i].early} {
			for _, f := range fs {
				total += int64(f.Len())
			}
		}
	}
	return total + ps.sharedBytes()
}

// supplier returns a peer to catch up from, if the collected frames exceed their memory, and catching up would shorten the
// reply of node i. Otherwise it returns -1. The votes in open slots must be held in any case, and their senders' memory
// bounds them.
func (ps *promises) supplier(i int) int {
	first := mustDecode(ps.parts[i].frames[0])
	if len(first.Votes) == 0 || first.Trimmed > ps.learner.chosen || ps.bytes() <= ps.limit {
		return -1
	}
	for k := range ps.peers {
		j := (i + k) % len(ps.peers)
		if p := &ps.peers[j]; p.prefix > first.First && !ps.silent(j, p.heard, uint64(ps.c.ElectionTicks)) {
			return j
		}
	}
	return -1
}

// catchUpWith asks node i for the chosen slots that we lack.
func (ps *promises) catchUpWith(i int) {
	ps.learner.catchUpWith(&wire.Message{From: ps.nodes[i], Chosen: ps.peers[i].prefix})
}

// highest returns the highest ballot in any complete promise.
func (ps *promises) highest() (b wire.Ballot) {
	for i := range ps.parts {
		if p := &ps.parts[i]; p.complete {
			b = max(b, p.ballot)
		}
	}
	return b
}

// foundVote is what phase 1 found in one slot. After merge, Vote is the value to propose.
type foundVote struct {
	choice
	chosen bool // reported by a replica whose chosen prefix includes the slot
	must   bool // the value may already be chosen, so it must be proposed again
}

// merge combines the quorum's promises with our own votes, slot by slot starting at ps.from. ok is false if a vote is
// so far above the chosen prefix that this replica must catch up first. Such a vote cannot be ignored, because its
// value may be chosen.
//
// ownDurable is true if our own promise is on disk. It matters only in ModeFast, where the rule that picks a value
// assumes that no reporting node can still vote at a lower ballot. Until our promise is durable, we could crash, forget
// it and cast such a vote, so merge does not count this replica as a reporting node. Recovery always passes false,
// because some of our votes may have been lost.
func (ps *promises) merge(ownDurable bool) (found []foundVote, ok bool) {
	return ps.mergeWithout(0, ownDurable)
}

// mergeWithout is like merge, but ignores the promises of the given nodes.
func (ps *promises) mergeWithout(ignored nodeSet, ownDurable bool) (found []foundVote, ok bool) {
	own := !ps.ballots.pairs || ownDurable
	add := func(v wire.Vote, chosen bool) {
		if v.Slot < ps.from {
			return // the slot was learned after the request was sent
		}
		i := int(v.Slot - ps.from)
		for len(found) <= i {
			found = append(found, foundVote{})
		}
		if f := &found[i]; chosen {
			*f = foundVote{choice: choice{Vote: v, votes: 1}, chosen: true}
		} else if !f.chosen {
			f.add(v)
		}
	}
	reporters := nodeSet(0)
	if own {
		reporters = reporters.with(ps.self)
	}
	for s := max(ps.from, ps.log.base); s <= ps.log.last(); s++ {
		if e := ps.log.get(s); e.frame != nil && (own || e.chosen) {
			add(e.vote(s), e.chosen)
		}
	}
	for i := range ps.parts {
		if !ps.parts[i].complete || ignored.has(i) {
			continue
		}
		if plant.Is(plant.AuxiliaryVotesIgnored) && ps.aux.nodes.has(i) {
			continue
		}
		reporters = reporters.with(i)
		for _, run := range ps.parts[i].shared {
			m := mustDecode(run.frame)
			for v := range m.IterVotes().All() {
				if run.first <= v.Slot && v.Slot <= run.last {
					add(v, false)
				}
			}
		}
		for _, f := range ps.parts[i].frames {
			m := mustDecode(f)
			for v := range m.IterVotes().All() {
				if v.Slot > ps.learner.chosen+wire.SlotsAheadMax {
					return nil, false
				}
				add(v, v.Slot <= m.Chosen)
			}
		}
	}
	for i := range found {
		if f := &found[i]; !f.chosen && f.Ballot != 0 {
			f.Vote, f.must = f.pick(ps.ballots.rule(ps.members.configOf(ps.from+wire.Slot(i)), reporters))
		}
	}
	return found, true
}

// promiseParts collects one peer's promise or recovery reply. The parts may arrive in any order. The promise counts
// only when it is complete, meaning that its parts cover the first requested slot and all later ones.
type promiseParts struct {
	frames   []*wire.Buffer // parts in slot order, except those that collect has released; one reference each
	early    []*wire.Buffer // parts that arrived out of order; one reference each
	shared   []sharedRun    // the votes of released parts that our log lacks; one reference each
	need     wire.Slot      // first slot that the parts have not covered
	ballot   wire.Ballot    // highest promise in the joined parts, including released ones
	asked    uint64         // tick of the last Prepare to this peer
	complete bool
	ended    bool // the sender has finished its reply; any remaining slots need a new request
}

// earlyMax limits how many out-of-order messages of one promise are kept. A peer sends at most PromiseBurst messages
// per request, so few can be out of order.
const earlyMax = 2 * PromiseBurst

func (p *promiseParts) restart(from wire.Slot) {
	for _, f := range p.frames {
		f.Release()
	}
	for _, f := range p.early {
		f.Release()
	}
	for _, run := range p.shared {
		run.frame.Release()
	}
	*p = promiseParts{frames: p.frames[:0], early: p.early[:0], need: from}
}

// add stores m, one message of a multi-message promise, and reports whether the promise now covers more slots. A
// message that arrives out of order is held until the gap before it is filled.
func (p *promiseParts) add(m *wire.Message) (moved bool) {
	if m.First > p.need && len(p.early) < earlyMax {
		p.early = append(p.early, m.Frame.Retain())
	}
	if m.First != p.need {
		return false
	}
	p.join(m.Frame.Retain(), m)
	for i := 0; i < len(p.early) && !p.complete; i++ {
		if e := mustDecode(p.early[i]); e.First == p.need {
			p.join(p.early[i], &e)
			p.early = append(p.early[:i], p.early[i+1:]...)
			i = -1
		}
	}
	return true
}

func (p *promiseParts) join(f *wire.Buffer, m *wire.Message) {
	p.frames = append(p.frames, f)
	p.ballot = max(p.ballot, m.Ballot)
	p.complete = m.Last == ^wire.Slot(0)
	p.ended = m.Part == m.Parts-1
	p.need = m.Last + 1
}

// mustDecode decodes a frame that is already known to be valid.
func mustDecode(f *wire.Buffer) wire.Message {
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		panic("BUG: paxos: " + err.Error())
	}
	return m
}
