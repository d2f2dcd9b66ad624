package replica

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// ErrReplay stops a node whose log was intact at the start, but could not be read again before it was applied.
var ErrReplay = errors.New("the log has become unreadable during its replay: check the disk, and start the node again")

// replayer holds the loop's state for passing the log from the disk to the applier after a start (see paxos/replay.go).
type replayer struct {
	reading bool
	failed  wire.Slot // the last slot whose record was missing or damaged
	retryAt uint64    // nothing is read before this tick
	learned int64     // bytes of Learn messages since noteLearned last recorded the chosen prefix

	withheld []withheld // bounded by Config.ApplyBacklog
}

// withheld is a slot that was chosen during the replay, and waits for its end.
type withheld struct {
	chosen   paxos.Chosen
	inflight *request.Inflight
}

// ApplyBacklog returns the size of the chosen slots that wait in memory for the state machine.
func (l *Loop) ApplyBacklog() int64 { return l.applier.Backlog() + l.memory.withheld.Used() }

// apply passes a chosen slot to the applier, as soon as that has all earlier ones.
func (l *Loop) apply(c paxos.Chosen, f *request.Inflight) {
	if next, _ := l.core.NextReplay(0); next == 0 || c.Slot < next {
		l.applier.Chosen(c, f)
		return
	}
	l.replay.withheld = append(l.replay.withheld, withheld{c, f})
	l.memory.withheld.Add(int64(c.Frame.Len()))
}

func (l *Loop) releaseWithheld() {
	for _, w := range l.replay.withheld {
		l.applier.Chosen(w.chosen, w.inflight)
	}
	l.replay.withheld = nil
	l.memory.withheld.Set(0)
}

// replayMore reads the next part of the log once the applier has space for it. The applier's queue and the read each get
// half of the memory, so the disk and the state machine work at the same time.
func (l *Loop) replayMore() {
	memory := &l.memory.replay
	if !l.core.Replaying() {
		memory.Set(0)
		return
	}
	if l.replay.reading || l.clock.ticks < l.replay.retryAt {
		return
	}
	l.applier.ReportProgress() // before the backlog is loaded, or the applier could empty it without waking the loop
	part := min(l.c.TailBytes, memory.Allowance()) / 2
	memory.Set(l.applier.Backlog())
	if memory.Used() > part || memory.Full() {
		return
	}
	l.replay.reading = true
	first, last := l.core.NextReplay(part)
	memory.Add(l.core.ChosenBytes(first, last))
	l.readLog(first, last, part, eventReplay)
}

// replayed passes the records of a completed read to the applier.
func (l *Loop) replayed(read *commit.Read) {
	r := &l.replay
	r.reading = false
	for i := range read.Records {
		if c, ok := l.core.Replay(&read.Records[i]); ok {
			l.chosen = max(l.chosen, c.Slot)
			l.applier.Chosen(c, nil)
		}
	}
	read.Release()
	switch next, _ := l.core.NextReplay(0); {
	case next == 0 || next > read.Last:
	case fileutil.ShortageOf(read.Err) != fileutil.NoShortage:
		r.retryAt = l.clock.ticks + reloadPauseTicks
	case next != r.failed: // a vote at a higher ballot may have replaced the record since it was read
		r.failed = next
	default:
		l.host.Fail(fmt.Errorf("engine: group %d, slot %d: %w: %w", l.c.Group, next, ErrReplay,
			cmp.Or(read.Err, errors.New("the record has changed"))))
	}
}

// learnedBytesMin keeps the records of noteLearned a small part of the log.
const learnedBytesMin = 4 << 10

// noteLearned records the chosen prefix from time to time while this replica catches up. It may know only from a heartbeat
// that its last vote was chosen. A start would then have to hold all that it has fetched since in memory.
func (l *Loop) noteLearned(bytes int) {
	l.replay.learned += int64(bytes)
	if l.replay.learned >= max(l.c.Budget.Tail(l.c.TailBytes), learnedBytesMin) {
		l.replay.learned = 0
		l.core.Saving(l.core.Status().Chosen)
	}
}
