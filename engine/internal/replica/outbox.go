package replica

import (
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/wire"
)

// outbox holds the frames and the disk work of an iteration until Flush. A scheduler runs many loops before it flushes
// any, so that their output shares one write to each peer and one commit group.
type outbox struct {
	frames      []commit.Message
	work        []*commit.Work
	lossReports uint64 // the reports of lost votes that the core had handled before the first frame was built
}

// begin is called before the core produces frames.
func (o *outbox) begin(lossReports uint64) {
	if len(o.frames) == 0 {
		o.lossReports = lossReports
	}
}

func (o *outbox) send(to wire.NodeID, f *wire.Buffer) {
	o.frames = append(o.frames, commit.Message{To: to, Frame: f})
}
func (o *outbox) submit(w *commit.Work) { o.work = append(o.work, w) }

// Flush passes the output of the preceding iterations to the network and the syncer. Frames go first, because the peers'
// votes take longer than the local vote, and so determine the latency.
func (l *Loop) Flush() {
	o := &l.out
	for i, m := range o.frames {
		if o.frames[i].Frame = nil; o.lossReports == l.shared.lossReports.Load() {
			l.host.Send(m.To, m.Frame)
		} else {
			m.Frame.Release() // a peer would mistake the frame for one from a node that has lost no votes
		}
	}
	for i, w := range o.work {
		o.work[i] = nil
		l.host.Submit(w)
	}
	o.frames, o.work = o.frames[:0], o.work[:0]
}
