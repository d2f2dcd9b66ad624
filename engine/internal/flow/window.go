package flow

import (
	"time"

	"github.com/paxbench/paxbench/wire"
)

// window decides how many bytes may be in flight on a link: what the link carries in one round trip, plus a short queue
// that keeps it busy. Heartbeats and votes wait behind that queue, so the window follows the delay and not the losses,
// as TCP Vegas does.
type window struct {
	bytes     int
	most      int   // the largest window
	piece     int   // the smallest piece
	roundTrip int64 // on an idle link, in nanoseconds; 0 before the first receipt
	before    int64 // roundTrip before the latest receipt
	jitter    int64 // typical deviation of the round trip on an idle link
	raisedAt  int64 // when roundTrip was last raised
}

const (
	// queueTarget is the queueing delay that a full link aims at. A shorter one would take a busy machine for a full link.
	queueTarget = 25 * time.Millisecond

	// WindowMax is the largest window, which fills 1 Gbit/s over 250 ms.
	WindowMax = 32 << 20

	// The first and the smallest window, in smallest pieces.
	firstPieces, leastPieces = 4, 2
)

// newWindow returns the first window of a link. The protocol keeps up to two windows on a link, which must fit in memory.
func newWindow(c *Config) window {
	first := firstPieces * c.PieceBytes
	return window{bytes: first, piece: c.PieceBytes, most: max(int(min(c.Memory.Share()/2, WindowMax)), first)}
}

// pieceBytes returns the size of a piece. Several fit into the window, so that receipts keep it moving.
func (w *window) pieceBytes() int { return min(max(w.bytes/8, w.piece), wire.SnapChunkBytes) }

// target returns the queueing delay to aim at. It must exceed the variation of the round trip, which would otherwise
// be taken for a queue.
func (w *window) target() int64 { return max(int64(queueTarget), w.roundTrip/4, 5*w.jitter) }

// bandwidth returns the bytes per second that the window allows.
func (w *window) bandwidth() int { return int(int64(w.bytes) * 1e9 / (w.roundTrip + w.target())) }

// queueBytes returns the part of the window that is meant to wait in the link's queue. A frame that is not well below that
// must be cut, or the link would run dry before the receipt for it arrives.
func (w *window) queueBytes() int {
	return int(int64(w.bytes) * w.target() / (w.roundTrip + w.target()))
}

// shrink reduces the window to at most the given size.
func (w *window) shrink(bytes int) { w.bytes = max(min(w.bytes, bytes), leastPieces*w.piece) }

// confirmed returns the round trip that two receipts have shown. A single one may have waited for a fault to end, and if the
// peer then dies, that time would be added to the protocol's timeouts for good.
func (w *window) confirmed() time.Duration { return time.Duration(min(w.roundTrip, w.before)) }

// measure updates the round trip with the time that mark m took. Only a mark with hardly any bytes ahead of it can raise
// the round trip, or the window would keep growing with its own queue.
func (w *window) measure(m *mark, now, took int64) {
	idle := m.inFlight <= (leastPieces+1)*w.piece
	w.before = w.roundTrip
	switch {
	case w.roundTrip == 0 || took < w.roundTrip/3: // the first mark may have waited for a connection
		w.roundTrip, w.jitter = took, min(w.jitter, took/2)
		return
	case took < w.roundTrip:
		w.roundTrip -= (w.roundTrip - took) / 4
	case idle && took > w.roundTrip+int64(queueTarget) && m.at >= w.raisedAt: // a new path, or other traffic on it
		w.roundTrip, w.raisedAt = (w.roundTrip+took)/2, now
	}
	if idle && m.at >= w.raisedAt {
		change := min(max(took-w.roundTrip, w.roundTrip-took), w.roundTrip/2) - w.jitter
		w.jitter += max(change/4, change/16) // rises faster than it falls
	}
}

// sample adapts the window to the receipt for mark m, which acknowledges the given number of new bytes. limited means that
// the window has held frames back since m was sent. It reports whether the mark has waited in a queue.
func (w *window) sample(m *mark, now int64, acked int, limited bool) (queued bool) {
	took := max(now-m.at, 1)
	w.measure(m, now, took)
	delay, target := took-w.roundTrip, w.target()
	fits := int(min(int64(m.inFlight)*(w.roundTrip+target)/took, int64(w.most))) // would have caused the target delay
	switch {
	case delay > target:
		w.shrink(max(fits, w.bytes-acked))
	case limited && delay < target/2:
		w.bytes = min(w.bytes+acked, w.most) // doubles with each round trip
	case limited:
		w.bytes = max(w.bytes, fits)
	}
	return delay >= target/2
}
