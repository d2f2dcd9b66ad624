package paxos

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Most peers report the same votes. This file releases the parts of a promise or a recovery reply that only repeat votes which
// the replica already holds. Otherwise it would hold them once for each peer.

// sharedRun stands for a peer's votes in the consecutive slots first through last. They are stored in another peer's part.
type sharedRun struct {
	frame       *wire.Buffer
	first, last wire.Slot
}

const sharedRunBytes = 24

// collect adds a part of node i's promise or recovery reply, and reports whether its parts now cover more slots. The
// first part always stays, for supplier.
func (ps *promises) collect(m *wire.Message, i int) (moved bool) {
	p := &ps.parts[i]
	early := m.First > p.need
	if early && m.First <= m.Chosen && ps.bytes() > ps.limit {
		// We may catch up instead (see supplier), and never fill the gap before this part. If we do need it, we ask again.
		return false
	}
	firstNew := max(len(p.frames), 1)
	if !p.add(m) {
		return false
	}
	needed := slices.DeleteFunc(p.frames[firstNew:], func(f *wire.Buffer) bool {
		part := mustDecode(f)
		if !ps.share(&part, i) {
			return false
		}
		f.Release()
		return true
	})
	p.frames = p.frames[:firstNew+len(needed)]
	return true
}

// share tries to store the votes of node i's part m without its frame, and reports whether it has.
func (ps *promises) share(m *wire.Message, i int) bool {
	if ps.ballots.pairs || len(m.Votes) == 0 { // ModeFast counts the votes for each value
		return false
	}
	others := ps.votesOfOthers(i, m.First, m.Last)
	var runs []sharedRun
	for v := range m.IterVotes().All() {
		other, stored := others[voteID{v.Slot, v.Ballot}]
		switch {
		case v.Slot <= m.Chosen, v.Slot > ps.learner.chosen+wire.SlotsAheadMax: // merge treats these specially
			return false
		case ps.isOwnVote(v):
		case stored && bytes.Equal(other.Value.Bytes(), v.Value.Bytes()):
			runs = extendRuns(runs, other)
		default:
			return false
		}
	}
	if len(runs) > runsMax {
		return false
	}
	for _, run := range runs {
		run.frame.Retain()
	}
	ps.parts[i].shared = append(ps.parts[i].shared, runs...)
	return true
}

// runsMax limits the runs that replace one part, because merge reads a whole frame for each.
const runsMax = 8

// extendRuns adds v to the last run, or begins a new one.
func extendRuns(runs []sharedRun, v storedVote) []sharedRun {
	if n := len(runs) - 1; n >= 0 && runs[n].frame == v.frame && runs[n].last+1 == v.Slot {
		runs[n].last = v.Slot
		return runs
	}
	return append(runs, sharedRun{frame: v.frame, first: v.Slot, last: v.Slot})
}

// isOwnVote reports whether our log has the same vote, so that merge finds it there. Until the merge, our vote can only be
// replaced by a higher or a chosen one, or be trimmed once its slot is chosen.
func (ps *promises) isOwnVote(v wire.Vote) bool {
	e := ps.log.get(v.Slot)
	return e != nil && e.frame != nil && e.ballot == v.Ballot
}

type voteID struct {
	slot   wire.Slot
	ballot wire.Ballot
}

// storedVote is a vote and the frame that holds its value.
type storedVote struct {
	wire.Vote
	frame *wire.Buffer
}

// votesOfOthers returns the votes in the parts that overlap the slots first through last, from all nodes but i.
func (ps *promises) votesOfOthers(i int, first, last wire.Slot) map[voteID]storedVote {
	votes := map[voteID]storedVote{}
	for j := range ps.parts {
		if j == i {
			continue
		}
		frames := ps.parts[j].frames
		start, _ := slices.BinarySearchFunc(frames, first, func(f *wire.Buffer, s wire.Slot) int {
			return cmp.Compare(mustDecode(f).Last, s)
		})
		for _, f := range frames[start:] {
			m := mustDecode(f)
			if m.First > last {
				break
			}
			for v := range m.IterVotes().All() {
				votes[voteID{v.Slot, v.Ballot}] = storedVote{v, f}
			}
		}
	}
	return votes
}

// sharedBytes returns the size of the shared runs, and of the frames that only they still hold.
func (ps *promises) sharedBytes() (total int64) {
	for i := range ps.parts {
		total += int64(len(ps.parts[i].shared)) * sharedRunBytes
	}
	if total == 0 {
		return 0
	}
	counted := map[*wire.Buffer]bool{}
	for i := range ps.parts {
		for _, f := range ps.parts[i].frames {
			counted[f] = true
		}
	}
	for i := range ps.parts {
		for _, run := range ps.parts[i].shared {
			if !counted[run.frame] {
				counted[run.frame] = true
				total += int64(run.frame.Len())
			}
		}
	}
	return total
}
