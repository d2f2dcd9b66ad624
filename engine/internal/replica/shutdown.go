package replica

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Shutdown fails all pending requests and releases all buffers held by the loop.
func (l *Loop) Shutdown() {
	l.out.begin(l.lossReports)
	saving := false
	for _, e := range l.inbox.close() {
		switch e.kind {
		case eventSaving:
			saving = true
		case eventFrame:
			e.frame.Release()
		case eventPropose:
			e.frame.Release()
			l.requests.Refuse(e.done, wire.StatusClosed)
		case eventQuery:
			e.query.Fail(l.requests, wire.StatusClosed)
		case eventFeed:
			l.subscribers.add(e.feed)
		case eventTransfer, eventRetire:
			e.onTransfer(api.ErrClosed)
		case eventChange:
			e.change.done(api.ErrClosed)
		case eventRead, eventReplay:
			e.read.Release()
		}
	}
	for _, p := range l.reloads.parked {
		p.frame.Release()
	}
	l.changed(fmt.Errorf("%w: the node is closing", api.ErrUnknown))
	l.subscribers.close()
	l.singles.gatherer.Close()
	l.singles.waiting = true // its event may have come after the mailbox was closed
	l.gatherAll()
	l.stopProposing(wire.StatusClosed)
	l.reads.close()
	l.lease.publish(paxos.Lease{})
	l.core.Resign(stopReason)
	if saving || l.applier.OnDisk() || l.applier.Typed.Schema() != nil { // a store and a typed state are saved when they close
		l.core.Saving(l.chosen)
	}
	out := l.core.Output()
	if len(out.Records) > 0 && !l.diverged {
		l.dispatchRecords(&paxos.Output{Records: out.Records, LastLSN: out.LastLSN})
		out.Records = nil
	}
	for _, m := range out.Messages {
		if m.Gate == 0 { // messages that would have to wait for a sync are dropped
			l.out.send(m.To, m.Frame.Retain())
		}
	}
	Discard(out)
	l.Flush()
	l.load.setBusy(false)
	l.publish(l.core.Status())
	l.core.Close()
	l.applier.Close()
	l.releaseWithheld() // the closed applier drops them
}

// Discard releases the buffers of a core output that will not be dispatched.
func Discard(out *paxos.Output) {
	for _, r := range out.Records {
		r.Frame.Release()
	}
	for _, m := range out.Messages {
		m.Frame.Release()
	}
	for _, c := range out.Chosen {
		c.Frame.Release()
	}
}

// Drained reports whether all proposals have been applied, after apply.Typed.BeginClose has ended them.
func (l *Loop) Drained() bool {
	return l.shared.drained.Load() && l.applier.Applied() >= l.Status().Chosen
}
