package replica

import (
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// timing remembers when the intervals began that end when a slot is chosen. Only metrics depend on it.
type timing struct {
	voted []voteTime // when this replica voted in each recent slot, indexed by slot modulo the length

	filling   wire.Slot // after an election, the slots below this one must be chosen again; 0 once they are
	fillSince int64     // nanotime at which this node won the election
}

type voteTime struct {
	slot wire.Slot
	at   int64
}

// voteRecorded records the time at which the votes in records were given to the syncer.
func (t *timing) voteRecorded(records []wire.Record, now int64) {
	for i := range records {
		if r := &records[i]; r.Kind == wire.KindAccept {
			t.voted[r.Slot%wire.Slot(len(t.voted))] = voteTime{r.Slot, now}
		}
	}
}

// votedAt returns when this replica voted in slot s, if it did.
func (t *timing) votedAt(s wire.Slot) (at int64, ok bool) {
	v := t.voted[s%wire.Slot(len(t.voted))]
	return v.at, v.slot == s
}

// beginFill is called with the event of a won election.
func (t *timing) beginFill(e *paxos.Event, now int64) {
	t.filling = 0
	if e.Holes+e.Reproposed > 0 {
		t.filling = e.Slot
		t.fillSince = now
	}
}

// endFill reports whether the slots that the election left open have just been chosen, and how long that took.
func (t *timing) endFill(chosen wire.Slot, now int64) (took int64, ended bool) {
	if t.filling == 0 || chosen+1 < t.filling {
		return 0, false
	}
	t.filling = 0
	return now - t.fillSince, true
}
