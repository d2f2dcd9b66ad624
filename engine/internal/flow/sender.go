package flow

import (
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// sender passes the bulk frames for one peer to the transport, as the window allows.
//
// It learns what has left the link from marks. A mark is a numbered Piece frame, with or without data, which the peer
// answers with a Receipt. Everything sent before the mark has then arrived or is lost. A lost mark or receipt only delays
// that news until the next mark.
type sender struct {
	c  *Config
	to wire.NodeID

	moved aligned.Int64 // when bulk data last made progress in either direction, or 0

	// mu is released around every call to the transport, which may deliver the frame and its receipt before it returns.
	mu      sync.Mutex
	pumping bool // a goroutine is in pump; one at a time keeps the frames in order
	closed  bool
	window  window

	queue    []queued // from head on
	head     int
	waiting  budget.Account // bytes in queue that have not been sent
	offset   int            // bytes of the first frame that have been sent, in pieces
	poppedAt int64          // when the transport last took the end of a frame
	discards uint64         // calls to discard

	// These count the bytes of bulk frames. Invariant: acked <= marked <= sent.
	sent, marked, acked int64
	limited             int64 // the value of sent when the window last held something back
	since               int64 // when the oldest unacknowledged frame was queued, or earlier

	marks               []mark // without a receipt, oldest first
	markAt              int64  // when the last mark was sent
	lastMark, lastFrame uint64

	peerBroken uint64 // the peer's count of frames that lost a piece
	brokenAt   int64  // when that count last changed
	wholeSince int64  // when the link was found to lose pieces, or 0
}

type queued struct {
	frame *wire.Buffer
	at    int64
}

// mark is the state of the link when a mark was sent.
type mark struct {
	number   uint64
	at       int64
	sent     int64
	inFlight int
	since    int64 // the value for sender.since once the mark is acknowledged
}

const (
	// markEvery is how long bytes stay unacknowledged before a mark asks for them. probeEvery is the interval of marks
	// on a link that carries only small frames, where they measure the round trip.
	markEvery  = 50 * time.Millisecond
	probeEvery = time.Second

	marksMax = 256

	// lossMemory is how long a link sends frames in one piece after two of them have lost a piece. Where the transport
	// drops frames at random, a frame of many pieces would hardly ever arrive.
	lossMemory = 10 * time.Second

	queueItemsMax = 1 << 16
)

// paced reports whether the link has flow control. If not, frames go to the transport as they come.
func (s *sender) paced() bool { return s.c.CarriesPieces == nil || s.c.CarriesPieces(s.to) }

func (s *sender) inFlight() int { return int(s.sent - s.acked) }

// full reports whether the queue takes no more frames. Each of the node's links may always have an equal share of the
// memory, and two windows. A peer that hangs would otherwise make the others lose frames, although all queues mostly hold
// the same ones.
func (s *sender) full(links int) bool {
	return s.waiting.Full() && s.waiting.Used() > max(s.c.Memory.Share()/int64(links), 2*int64(s.window.bytes))
}

// send implements Links.Send, on one of the given number of links.
func (s *sender) send(f *wire.Buffer, links int) (ok bool) {
	now, bulk := s.c.Now(), !overtakes(f)
	if !bulk {
		ok = s.c.Transport.Send(s.to, f)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch items := len(s.queue) - s.head; {
	case !bulk:
		s.pump(now)
	case s.closed || items >= queueItemsMax || s.full(links):
		f.Release()
	default:
		if items == 0 && s.inFlight() == 0 {
			s.since = now
		}
		s.queue = append(s.queue, queued{f, now})
		s.waiting.Add(int64(f.Len()))
		ok = !s.pump(now) || items > 0
	}
	if !s.pumping && elapsed(now, s.markAt, probeEvery) && s.paced() {
		s.sendMark(now)
	}
	return ok
}

// pump sends what the window allows, and a mark if one is due. It reports whether the first frame was dropped.
func (s *sender) pump(now int64) (firstDropped bool) {
	if s.pumping || s.head == len(s.queue) && s.inFlight() == 0 {
		return false
	}
	s.pumping = true
	defer func() { s.pumping = false }()
	if s.inFlight() > 0 && elapsed(now, s.markAt, markEvery) && elapsed(now, s.since, markEvery) {
		if !s.paced() || !s.sendMark(now) { // the connection is gone, with all that it held
			s.forget()
		}
	}
	for first := true; s.head < len(s.queue); first = false {
		if s.inFlight() >= s.window.bytes {
			s.limited = s.sent
			break
		}
		discards := s.discards
		if s.sendNext(now) || discards != s.discards {
			continue
		}
		if s.inFlight() > leastPieces*s.c.PieceBytes { // the transport's queue is full, so try again after a receipt
			s.window.shrink(s.inFlight() * 3 / 4)
			break
		}
		s.pop()
		firstDropped = firstDropped || first
	}
	return firstDropped
}

// sendNext passes the first frame, or its next piece, to the transport. It reports whether the transport took it.
func (s *sender) sendNext(now int64) bool {
	f, w, paced, discards := s.queue[s.head].frame, &s.window, s.paced(), s.discards
	whole := s.offset == 0 && (f.Len() <= max(2*w.pieceBytes(), min(w.bytes-s.inFlight(), w.queueBytes()/2)) ||
		s.wholeSince != 0 && !elapsed(now, s.wholeSince, lossMemory)) || !paced
	size := f.Len() - s.offset
	if whole {
		f.Retain()
	} else {
		if size = min(size, w.pieceBytes()); s.offset == 0 {
			s.lastFrame++
		}
		s.limited = s.sent + int64(size)
		f = s.encode(&wire.Message{Kind: wire.KindPiece, Slot: s.newMark(now, size), Chosen: wire.Slot(s.lastFrame),
			Span: uint64(max(now-s.queue[s.head].at, 0)), Offset: uint64(s.offset), Total: uint64(f.Len()),
			Data: f.Bytes()[s.offset:][:size]})
	}
	if paced { // count the bytes first, because the receipt may arrive before the transport returns
		s.sent += int64(size)
	}
	ok := s.unlockedSend(f)
	if !ok && paced {
		s.sent -= int64(size)
		s.marked, s.acked = min(s.marked, s.sent), min(s.acked, s.sent)
	}
	if !ok || discards != s.discards {
		return ok
	}
	s.offset += size
	s.waiting.Release(int64(size))
	if s.offset == s.queue[s.head].frame.Len() {
		s.pop()
		s.poppedAt = now
	}
	if s.sent-s.marked >= int64(w.bytes/4) {
		s.sendMark(now)
	}
	return true
}

// pop removes the first frame from the queue.
func (s *sender) pop() {
	f := s.queue[s.head].frame
	s.waiting.Release(int64(f.Len() - s.offset))
	f.Release()
	s.queue[s.head], s.offset = queued{}, 0
	if s.head++; 2*s.head >= len(s.queue) {
		s.queue, s.head = slices.Delete(s.queue, 0, s.head), 0
	}
}

// newMark returns the number of a new mark, which follows size more bytes.
func (s *sender) newMark(now int64, size int) wire.Slot {
	s.lastMark++
	s.marked, s.markAt = s.sent+int64(size), now
	m := mark{number: s.lastMark, at: now, sent: s.marked, inFlight: s.inFlight() + size, since: now}
	if s.head < len(s.queue) {
		m.since = s.queue[s.head].at
	}
	if len(s.marks) == marksMax {
		s.marks = slices.Delete(s.marks, 0, 1)
	}
	s.marks = append(s.marks, m)
	return wire.Slot(m.number)
}

// sendMark sends a mark without data, and reports whether the transport took it.
//
// If the queue's first frame has waited for markEvery, the mark carries its age, as a piece does. Otherwise the peer would
// not wait for frames that are sent in one piece. A queue that no frame has left for busyFor is not reported, or the peer
// would wait forever.
func (s *sender) sendMark(now int64) bool {
	m := wire.Message{Kind: wire.KindPiece, Slot: s.newMark(now, 0)}
	if s.head < len(s.queue) && !elapsed(now, s.poppedAt, busyFor) {
		if age := now - s.queue[s.head].at; age >= int64(markEvery) {
			m.Span = uint64(age)
		}
	}
	return s.unlockedSend(s.encode(&m))
}

// unlockedSend passes f to the transport. The caller holds mu, which is released meanwhile.
func (s *sender) unlockedSend(f *wire.Buffer) bool {
	s.mu.Unlock()
	defer s.mu.Lock()
	return s.c.Transport.Send(s.to, f)
}

func (s *sender) encode(m *wire.Message) *wire.Buffer {
	m.Group, m.From = 1, s.c.Node
	return m.Encode(s.c.Cluster)
}

// forget stops waiting for the bytes in flight.
func (s *sender) forget() {
	s.acked, s.marked, s.marks = s.sent, s.sent, s.marks[:0]
	if s.head < len(s.queue) {
		s.since = s.queue[s.head].at
	}
}

// onReceipt handles a receipt, which names a mark or only says that data is arriving.
func (s *sender) onReceipt(r *wire.Message, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Round > s.peerBroken {
		if s.brokenAt != 0 && !elapsed(now, s.brokenAt, lossMemory) {
			s.wholeSince = now
		}
		s.brokenAt = now
		s.window.shrink(s.window.bytes / 2)
	}
	s.peerBroken = r.Round
	busy, roundTrip := r.Slot == 0, s.window.roundTrip
	if i := slices.IndexFunc(s.marks, func(m mark) bool { return m.number == uint64(r.Slot) }); i >= 0 {
		m := &s.marks[i]
		acked := int(max(min(m.sent, s.sent)-s.acked, 0))
		limited := acked > 0 && m.sent <= s.limited
		queued := s.window.sample(m, now, acked, limited)
		if busy = limited || queued && acked > 0; acked > 0 {
			s.acked, s.since = s.acked+int64(acked), m.since
		}
		s.marks = slices.Delete(s.marks, 0, i+1)
	}
	if busy {
		s.moved.Store(now)
	}
	if s.window.roundTrip > roundTrip+int64(queueTarget)/2 && !s.pumping {
		s.sendMark(now) // the peer may only have been paused, and an idle link would never correct that
	}
	s.pump(now)
}

// state implements Links.State, except for the field Busy.
func (s *sender) state(now int64) State {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pump(now)
	if !s.paced() {
		return State{}
	}
	w := &s.window
	st := State{Window: w.bytes, Backlog: int(s.waiting.Used()) + s.inFlight(), Bandwidth: w.bandwidth(), RoundTrip: w.confirmed()}
	if st.Backlog > 0 {
		st.Held = time.Duration(max(now-s.since, 0))
	}
	return st
}

// discard drops the queued frames. If final is set, it also refuses new ones.
func (s *sender) discard(final bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.head < len(s.queue) {
		s.pop()
	}
	s.discards, s.closed = s.discards+1, s.closed || final
}
