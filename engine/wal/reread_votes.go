package wal

import (
	"cmp"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// latestVotes collects a Paxos group's latest vote in each slot of a range, from records in any order.
type latestVotes struct {
	group       wire.GroupID
	first, last wire.Slot
	room        int64         // bytes that may be added before the range must be shortened
	votes       []locatedVote // in slot order
}

type locatedVote struct {
	wire.Record
	at location
}

// add keeps a copy of frame, a vote of the group with a valid CRC, if it is the latest in a slot of the range.
func (v *latestVotes) add(frame []byte, at location) error {
	slot := slotOf(frame)
	if slot < v.first || slot > v.last {
		return nil
	}
	i, known := slices.BinarySearchFunc(v.votes, slot, func(v locatedVote, s wire.Slot) int { return cmp.Compare(v.Slot, s) })
	if known && !v.votes[i].at.before(at) {
		return nil
	}
	vote := locatedVote{at: at}
	f := wire.GetCopy(frame)
	if err := wire.DecodeRecord(f, &vote.Record); err != nil {
		f.Release()
		return err
	}
	if known {
		v.remove(i)
	}
	v.votes = slices.Insert(v.votes, i, vote)
	v.room -= int64(len(frame))
	for v.room < 0 && len(v.votes) > 1 {
		v.endAt(v.votes[len(v.votes)-1].Slot - 1)
	}
	return nil
}

func (v *latestVotes) remove(i int) {
	v.room += int64(v.votes[i].Frame.Len())
	v.votes[i].Frame.Release()
	v.votes = slices.Delete(v.votes, i, i+1)
}

// endAt shortens the range, so that it has no slot above last.
func (v *latestVotes) endAt(last wire.Slot) {
	v.last = min(v.last, last)
	for n := len(v.votes); n > 0 && v.votes[n-1].Slot > last; n-- {
		v.remove(n - 1)
	}
}

func (v *latestVotes) records() []wire.Record {
	recs := slices.Grow([]wire.Record(nil), len(v.votes))
	for i := range v.votes {
		recs = append(recs, v.votes[i].Record)
	}
	return recs
}
