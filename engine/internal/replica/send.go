package replica

import (
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// sendAndWrite puts the core's messages and log records into the outbox.
func (l *Loop) sendAndWrite(out *paxos.Output) {
	// Other goroutines must know the lease, the members and their addresses before a message tells a peer of them.
	if l.c.Lease > 0 && !plant.Is(plant.LeasePublishedLate) {
		l.lease.publish(l.core.Lease())
	}
	l.noteMembers()
	l.contacts(out.Events)

	for _, m := range out.Messages {
		if m.Gate == 0 {
			l.out.send(m.To, m.Frame)
		}
	}
	l.plantLeasePublishedLate()
	l.dispatchRecords(out)
}

// dispatchRecords gives the syncer the new log records. It also hands over the messages that may be sent only after a
// record is durable, which are those with a nonzero Gate.
func (l *Loop) dispatchRecords(out *paxos.Output) {
	var w *commit.Work
	if len(out.Records) > 0 {
		w = l.newWork()
		w.Records = append(w.Records, out.Records...)
		for _, r := range out.Records {
			w.Bytes += int64(r.Frame.Len())
		}
		w.Last, w.Submitted = out.LastLSN, l.host.Now()
		l.recorded = out.LastLSN
		l.timing.voteRecorded(out.Records, w.Submitted)
	}
	// Records stop coming when the disk falls behind, but ticks and heartbeats go on causing messages. If those exhaust
	// the budget, they are dropped, as the network could drop them.
	overBudget := len(out.Records) == 0 && l.memory.sync.Part.Overdraft() <= 0
	for _, m := range out.Messages {
		if m.Gate == 0 {
			continue
		}
		if m.Gate > out.LastLSN {
			panic("BUG: engine: message gated by a record that does not exist")
		}
		if overBudget {
			m.Frame.Release()
			continue
		}
		if w == nil {
			w = l.newWork()
		}
		w.Gated, w.LossReports = append(w.Gated, commit.Message{To: m.To, Frame: m.Frame}), l.lossReportsAtStart
		w.Bytes += int64(m.Frame.Len()) // messages count toward the backlog too, because a promise can be large
	}
	if w != nil {
		l.memory.sync.Add(w.Bytes)
		l.out.submit(w)
	}
}

// owner implements commit.Owner for a loop.
type owner struct{ l *Loop }

func (o owner) LossReports() uint64 { return o.l.shared.lossReports.Load() }
func (o owner) Done(bytes int64)    { o.l.memory.sync.Release(bytes) }

func (o owner) Durable(upTo wire.LSN, nanos int64) {
	o.l.c.Stages.WAL.Record(nanos)
	o.l.shared.durable.Store(uint64(upTo))
	if o.l.shared.wantDurable.Load() {
		o.l.Nudge()
	}
}

// awaitDurable decides whether the syncer must wake the loop. Usually it need not, which saves an iteration per vote.
func (l *Loop) awaitDurable() {
	s, want := &l.shared, l.core.AwaitsDurable() || l.overloaded()
	if want == s.wantDurable.Load() {
		return
	}
	// Load durable after setting the flag. The syncer does the opposite, so one of the two sees the other's store.
	if s.wantDurable.Store(want); want && wire.LSN(s.durable.Load()) > l.durable {
		l.Nudge()
	}
}

// newWork returns an empty commit.Work for the caller to fill in and submit.
func (l *Loop) newWork() *commit.Work { return commit.NewWork(owner{l}, l.c.Group) }
