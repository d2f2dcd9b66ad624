package paxos

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// promises collects the votes that acceptors report for all slots from one on, and picks each slot's value (P2c). The
// proposer uses it in phase 1, and healing uses it to recover forgotten votes; never both at a time.
type promises struct {
	*env
	log     *slotLog
	ballots *ballots
	members *membership
	learner *learner

	from  wire.Slot      // first slot asked for
	parts []promiseParts // by node index
}

// restart begins to collect for the slots above the chosen prefix.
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

// overdue reports whether node i's promise is incomplete, and it is time to ask again.
func (ps *promises) overdue(i int) bool {
	return !ps.parts[i].whole && ps.now-ps.parts[i].asked >= uint64(ps.c.RetransmitTicks)
}

// bytes is the size of the frames that promises hold.
func (ps *promises) bytes() (total int64) {
	for i := range ps.parts {
		for _, fs := range [...][]*wire.Buffer{ps.parts[i].frames, ps.parts[i].early} {
			for _, f := range fs {
				total += int64(f.Len())
			}
		}
	}
	return total
}

// highest is the highest ballot that a whole promise names.
func (ps *promises) highest() (b wire.Ballot) {
	for i := range ps.parts {
		if p := &ps.parts[i]; p.whole {
			for _, f := range p.frames {
				b = max(b, mustDecode(f).Ballot)
			}
		}
	}
	return b
}

// foundVote is what phase 1 found in one slot. In the end, Vote is what to propose.
type foundVote struct {
	choice
	chosen bool // reported by a replica whose chosen prefix includes the slot
	must   bool // the value may be chosen already
}

// merge combines the promises of the quorum and our own votes, slot by slot from ps.from on. ok is false if a vote
// lies so far above the chosen prefix that this replica has to catch up first. It can't leave such a vote out: the
// value may be chosen.
//
// With fast ballots it matters who has reported: a node counts only if its promise is durable. So our own votes count
// once our own promise is durable; after a crash before that, we might vote again at a ballot that we seemed to have
// left. They don't count in healing, when others are asked for what this replica has lost of them.
func (ps *promises) merge(ownDurable bool) (found []foundVote, ok bool) {
	own := !ps.ballots.pairs || ownDurable
	add := func(v wire.Vote, chosen bool) {
		if v.Slot < ps.from {
			return // learned since it was asked for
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
		if !ps.parts[i].whole {
			continue
		}
		if plant.Is(plant.AuxiliaryVotesIgnored) && ps.aux.nodes.has(i) {
			continue
		}
		reporters = reporters.with(i)
		for _, f := range ps.parts[i].frames {
			m := mustDecode(f)
			for it := m.IterVotes(); ; {
				v, ok := it.Next()
				if !ok {
					break
				}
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

// promiseParts collects one peer's promise at the current ballot. The promise counts only when it is whole: when its
// parts, in whatever order they came, cover every slot from the first that was asked for.
type promiseParts struct {
	frames []*wire.Buffer // in slot order, without a gap; one reference each
	early  []*wire.Buffer // parts that overtook others; one reference each
	need   wire.Slot      // first slot not covered by frames
	asked  uint64         // tick of the last Prepare to this peer
	whole  bool
	ended  bool // the last part joined is the last of its burst
}

// earlyMax bounds the parts kept for later: a part can't overtake more than a burst.
const earlyMax = 2 * PromiseBurst

func (p *promiseParts) restart(from wire.Slot) {
	for _, f := range p.frames {
		f.Release()
	}
	for _, f := range p.early {
		f.Release()
	}
	*p = promiseParts{frames: p.frames[:0], early: p.early[:0], need: from}
}

// add adds a part, and the early ones that follow it. It reports whether the promise covers more slots now.
func (p *promiseParts) add(m *wire.Message) (moved bool) {
	if m.First > p.need && len(p.early) < earlyMax {
		p.early = append(p.early, m.Frame.Retain())
	}
	if m.First != p.need {
		return false
	}
	p.join(m.Frame.Retain(), m)
	for i := 0; i < len(p.early) && !p.whole; i++ {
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
	p.whole = m.Last == ^wire.Slot(0)
	p.ended = m.Part == m.Parts-1
	p.need = m.Last + 1
}

// mustDecode decodes a frame that was decoded before.
func mustDecode(f *wire.Buffer) wire.Message {
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		panic("BUG: paxos: " + err.Error())
	}
	return m
}
