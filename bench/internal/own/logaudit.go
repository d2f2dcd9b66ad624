package own

import (
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// logAudit is the result of auditing the on-disk logs after all nodes have stopped.
type logAudit struct {
	Slots    int // chosen slots that were compared between at least two logs
	Blocks   int // acknowledged submissions found at their position with the right contents
	Trimmed  int // acknowledged submissions trimmed from every log; only the state audit covers them
	Lost     int // acknowledged submissions missing from their position
	Noops    int // no-ops below a slot that has another value, among the slots that are still in a log
	Findings []string
}

func (a *logAudit) find(format string, args ...any) {
	if len(a.Findings) < logFindingsMax {
		a.Findings = append(a.Findings, fmt.Sprintf(format, args...))
	}
}

const logFindingsMax = 20

// vote is the highest-ballot vote that a log holds for a slot.
type vote struct {
	ballot wire.Ballot
	value  uint64 // hash of the value
	noop   bool
	wrong  string // describes an acknowledged submission that the value lacks, if any
}

// logRead holds the contents of one node's log.
type logRead struct {
	votes   map[logPlace]vote
	trimmed map[wire.GroupID]wire.Slot // slots up to this one may exist only in a snapshot
}

// logPlace identifies a slot in one of the groups that share a log.
type logPlace struct {
	group wire.GroupID
	slot  wire.Slot
}

// auditLogs checks that the logs in dirs agree with each other and with the acknowledgements that clients received.
//
// For every applied slot, the highest-ballot votes of all logs must have the same value. This holds because any vote at
// or above the choosing ballot carries the chosen value, and every replica that applied the slot has such a vote or a
// later snapshot. In addition, every acknowledged submission must be at its position with the values that were sent,
// even if later writes overwrote them.
//
// An unreadable log is an error. An empty string in dirs marks an auxiliary node, which is skipped.
func auditLogs(dirs []string, applied []wire.Slot, p *acknowledged) (logAudit, error) {
	seed := maphash.MakeSeed()
	logs := make([]logRead, len(dirs))
	errs := await.Each(dirs, func(i int, dir string) (err error) {
		if dir != "" {
			logs[i], err = readVotes(dir, applied, seed, p)
		}
		return err
	})
	if err := errors.Join(errs...); err != nil {
		return logAudit{}, fmt.Errorf("bench: audit of the logs: %w", err)
	}
	var votes []map[logPlace]vote
	for _, l := range logs {
		votes = append(votes, l.votes)
	}
	audit := compareVotes(votes, len(applied))
	audit.Noops = countNoops(votes)
	p.audit(&audit, logs)
	return audit, nil
}

// compareVotes compares each slot of each log with the first log that has it.
func compareVotes(votes []map[logPlace]vote, groups int) (audit logAudit) {
	type holder struct {
		vote
		node     int
		compared bool
	}
	first := map[logPlace]*holder{}
	for i, log := range votes {
		for at, v := range log {
			h := first[at]
			if h == nil {
				first[at] = &holder{vote: v, node: i + 1}
				continue
			}
			if !h.compared {
				h.compared = true
				audit.Slots++
			}
			if h.value != v.value {
				audit.find("%s", inGroup(int(at.group)-1, groups,
					fmt.Sprintf("slot %d: the logs of node %d (ballot %s) and node %d (ballot %s) hold different values",
						at.slot, h.node, h.ballot, i+1, v.ballot)))
			}
		}
	}
	return audit
}

// countNoops counts the slots that hold a no-op although a later slot of their group holds another value.
func countNoops(votes []map[logPlace]vote) int {
	noops := map[logPlace]bool{}
	lastValue := map[wire.GroupID]wire.Slot{}
	for _, log := range votes {
		for at, v := range log {
			if v.noop {
				noops[at] = true
			} else {
				lastValue[at.group] = max(lastValue[at.group], at.slot)
			}
		}
	}
	n := 0
	for at := range noops {
		if at.slot < lastValue[at.group] {
			n++
		}
	}
	return n
}

// readVotes reads the highest-ballot vote for each applied slot that the log in dir has not trimmed.
func readVotes(dir string, applied []wire.Slot, seed maphash.Seed, p *acknowledged) (l logRead, err error) {
	l.votes, l.trimmed = map[logPlace]vote{}, map[wire.GroupID]wire.Slot{}
	noop := wire.AppendNoop(nil)
	_, err = wal.Inspect(dir, func(e *wal.Entry) error {
		r := &e.Record
		switch r.Kind {
		case wire.KindRecTrim:
			l.trimmed[r.Group] = max(l.trimmed[r.Group], r.Slot)
			return nil
		case wire.KindAccept, wire.KindLearn, wire.KindRecVote:
		default:
			return nil
		}
		at := logPlace{r.Group, r.Slot}
		if old, ok := l.votes[at]; int(r.Group) > len(applied) || r.Slot > applied[r.Group-1] ||
			ok && old.ballot > r.Ballot {
			return nil
		}
		value := r.Frame.Bytes()[wire.AcceptHeadroom:]
		l.votes[at] = vote{ballot: r.Ballot, value: maphash.Bytes(seed, value), noop: bytes.Equal(value, noop),
			wrong: p.missing(at, value)}
		return nil
	})
	// A node that has installed a snapshot trims its votes without learning whether they were chosen.
	maps.DeleteFunc(l.votes, func(at logPlace, _ vote) bool { return at.slot <= l.trimmed[at.group] })
	return l, err
}
