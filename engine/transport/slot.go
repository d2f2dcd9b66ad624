package transport

import (
	"bufio"
	"errors"
	"net"
	"sync"

	"github.com/valyala/fastrpc"

	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// A slot is a reusable fastrpc.Client, used by one link at a time. It has nothing to do with log slots. A
// fastrpc.Client cannot be closed, and its two goroutines (the worker and the sweeper of stale requests) live as long
// as the process. A closed link therefore returns its slot to a free list, so the number of slots is the peak number of
// open links.
//
// Frames do not go through fastrpc's queue. That queue has no byte limit, keeps requests for a dead peer for 10 s,
// reorders them, and costs a channel operation and a clock read per entry. Instead, the slot enqueues itself as a
// token, at most once at a time; this is called arming. When the worker reaches the token, the token writes all frames
// in the link's queue as one message. Send can also write a small batch itself, without arming (see direct).
//
// Invariant: whenever an attached link has work to do (no connection, queued frames, or the remainder of a direct
// write), the token is armed, or the worker is in dial, or a Send is about to write or arm. Three rules maintain this:
//
//   - attach and peerOut.Close arm the token.
//   - Send arms the token after queueing its frame, unless it has written the entire queue itself.
//   - When fastrpc is done with the token (written, failed or swept), released checks for work and rearms it. This
//     catches a frame that was queued after the token emptied the queue, while the token was still armed.
type slot struct {
	client fastrpc.Client
	done   func(fastrpc.RequestWriter) // s.released, stored because a method value allocates at each use
	armed  atomic.Bool                 // the slot is queued in fastrpc, or fastrpc is processing it
	conn   atomic.Pointer[peerOut]     // the current connection, or nil

	mu       sync.Mutex
	attached sync.Cond
	link     *link // nil while the slot is unused
}

// slots is the free list of unused slots.
var slots struct {
	sync.Mutex
	free []*slot
}

func getSlot() *slot {
	slots.Lock()
	defer slots.Unlock()
	if n := len(slots.free); n > 0 {
		s := slots.free[n-1]
		slots.free = slots.free[:n-1]
		return s
	}
	s := &slot{}
	s.attached.L = &s.mu
	s.done = s.released
	s.client.SniffHeader = wire.PeerPreamble
	s.client.ProtocolVersion = fastrpcVersion
	s.client.CompressType = fastrpc.CompressNone // the default would be flate
	s.client.NewResponse = func() fastrpc.ResponseReader { return noResponse{} }
	s.client.Dial = s.dial
	s.client.WriteBufferSize = writeBuffer
	s.client.ReadBufferSize = 64    // a peer sends back only one-byte liveness receipts
	s.client.MaxPendingRequests = 8 // only one request is ever queued; the rest is a safety margin
	return s
}

func putSlot(s *slot) {
	slots.Lock()
	slots.free = append(slots.free, s)
	slots.Unlock()
}

// attach assigns the slot to l and makes fastrpc connect to l's peer.
func (s *slot) attach(l *link) {
	s.mu.Lock()
	if s.link != nil {
		panic("BUG: transport: slot attached twice")
	}
	s.link = l
	s.mu.Unlock()
	s.attached.Broadcast()
	s.arm()
}

// detach removes the slot's link. fastrpc's worker goroutine then waits until another link is attached.
func (s *slot) detach() {
	s.mu.Lock()
	s.link = nil
	s.mu.Unlock()
}

// user returns the link that uses the slot, or nil.
func (s *slot) user() *link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.link
}

// arm asks fastrpc to write the link's queued frames, by enqueuing the slot itself as a request. It does nothing if
// such a request is already pending.
func (s *slot) arm() {
	if s.armed.Load() || !s.armed.CompareAndSwap(false, true) {
		return
	}
	if !s.client.SendNowait(s, s.done) {
		panic("BUG: transport: fastrpc's queue is full although it holds at most one token")
	}
}

// released is called by fastrpc when it is done with the request that arm enqueued, whatever the outcome. It enqueues
// the request again if there is more to write or the link must reconnect.
func (s *slot) released(fastrpc.RequestWriter) {
	s.armed.Store(false)
	l := s.user()
	if l == nil {
		return
	}
	c := s.conn.Load()
	if n, _ := l.queue.Len(); n > 0 || c == nil || c.direct.behind.Load() {
		s.arm()
	}
}

var errLinkDown = errors.New("transport: the connection is gone")

// WriteRequest implements fastrpc.RequestWriter. It writes all queued frames.
func (s *slot) WriteRequest(bw *bufio.Writer) error {
	c := s.conn.Load()
	if c == nil {
		return errLinkDown // the connection has just ended; the error stops fastrpc's writer goroutine
	}
	return c.link.write(bw, c)
}

// dial is fastrpc's Dial function. It never returns an error, because fastrpc would then sleep for 1 s. Instead it
// blocks until it has a connection whose handshake is complete. Only the worker calls it, and only after the previous
// connection's reader and writer have stopped.
func (s *slot) dial(string) (net.Conn, error) {
	for {
		s.mu.Lock()
		for s.link == nil {
			s.attached.Wait()
		}
		l := s.link
		s.mu.Unlock()
		if c := l.connect(); c != nil {
			return c, nil
		}
	}
}

// noResponse is a fastrpc.ResponseReader that always fails, because peers never send responses.
type noResponse struct{}

func (noResponse) ReadResponse(*bufio.Reader) error {
	return errors.New("transport: a peer sent unexpected bytes on a one-way connection")
}
