package flow

import (
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// receiver joins the pieces of a peer's frames. Pieces must arrive in order. A frame with a gap is lost, and the sender
// learns of that from the next receipt.
type receiver struct {
	receiptAt aligned.Int64  // when the last receipt was sent
	pieceAt   aligned.Int64  // when the last piece with data or with an age arrived, or 0
	queuedAt  aligned.Int64  // about when the peer queued its frame
	broken    aligned.Uint64 // number of frames that have lost a piece
	prompt    atomic.Bool    // a control frame or a mark has arrived since the last call to Arriving
	promptAt  aligned.Int64  // when Arriving last found that to be so

	joining sync.Mutex
	number  wire.Slot    // of the latest frame
	partial *wire.Buffer // its bytes so far; nil once it is complete or broken
}

// partialStep bounds the memory that is allocated for a frame before its bytes arrive.
const partialStep = 2 << 20

// join adds a piece, and returns the frame that it completes, or nil.
func (r *receiver) join(m *wire.Message, cluster wire.ClusterID, now int64) (*wire.Buffer, error) {
	if len(m.Data) == 0 {
		if m.Span > 0 {
			r.noteAge(m, now)
		}
		return nil, nil
	}
	r.joining.Lock()
	defer r.joining.Unlock()
	if m.Chosen != r.number {
		r.breakFrame()
		r.noteAge(m, now)
		r.number, r.partial = m.Chosen, wire.Get(int(min(m.Total, partialStep)))
	}
	f := r.partial
	switch {
	case f == nil || m.Offset < uint64(f.Len()): // a duplicate
		return nil, nil
	case m.Offset > uint64(f.Len()):
		r.breakFrame()
		return nil, nil
	case f.Len()+len(m.Data) > f.Cap():
		r.partial = wire.Get(min(int(m.Total), 2*(f.Len()+len(m.Data))))
		r.partial.Append(f.Bytes())
		f.Release()
		f = r.partial
	}
	if f.Append(m.Data); uint64(f.Len()) < m.Total {
		return nil, nil
	}
	r.partial = nil
	h, err := wire.CheckFrame(f.Bytes())
	if err == nil && (h.Size() != f.Len() || h.Cluster != cluster || h.From != m.From || !isBulk(h.Kind)) {
		err = fmt.Errorf("%w: pieces of node %d hold a %v frame of node %d", wire.ErrFormat, m.From, h.Kind, h.From)
	}
	if err != nil {
		f.Release()
		return nil, err
	}
	return f, nil
}

// noteAge notes the age of the frame that the peer is sending. It adds an eighth, because the peer's clock may be slower,
// and a low age ends waits early.
func (r *receiver) noteAge(m *wire.Message, now int64) {
	r.queuedAt.Store(now - int64(m.Span+m.Span/8))
}

// breakFrame gives up the incomplete frame, if there is one.
func (r *receiver) breakFrame() {
	if r.partial != nil {
		r.partial.Release()
		r.partial = nil
		r.broken.Inc()
	}
}

// abandon releases the incomplete frame.
func (r *receiver) abandon() {
	r.joining.Lock()
	defer r.joining.Unlock()
	r.breakFrame()
}
