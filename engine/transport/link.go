package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// link sends frames to one peer. It consists of a bounded queue and a fastrpc client that maintains one connection.
type link struct {
	t     *TCP
	to    wire.NodeID
	route atomic.Pointer[route]
	slot  *slot
	queue *batching.Mailbox[*wire.Buffer]
	state atomic.Int32
	runID aligned.Uint64 // run ID of the process that last answered at the peer's address, or 0

	ctx  context.Context // canceled by close
	stop context.CancelFunc
	kick chan struct{} // signals that the peer has connected to us, so a redial should not wait

	// The next six fields hold the retry state. Only fastrpc's worker goroutine uses them (see slot.dial).
	via     *route        // the addresses being dialed; the retry state is reset when they change
	pause   time.Duration // backoff before the next attempt; 0 after a stable connection
	since   int64         // when the last connection came up; reset to 0 by a failed attempt
	warned  bool          // the peer has been logged as unreachable
	failing int64         // when the current series of failed attempts began, or 0
	wasUp   bool          // the peer has been connected, and PeerGone has not been called since

	dialed   atomic.Int32          // a wire.DialState
	lastErr  atomic.Pointer[error] // why the last connection attempt failed, or nil if it succeeded
	flapping atomic.Bool           // connections keep breaking soon after they come up

	writing sync.Mutex // held while writing to the connection; close waits for it
	spare   []*wire.Buffer
}

// The states of a link. In linkTrying, frames are queued during one connection attempt. If the attempt fails, they are
// dropped and the link becomes linkDown. It then drops frames immediately until it is up again.
const (
	linkDown int32 = iota
	linkTrying
	linkUp
	linkClosed
)

// stableAfter is how long a connection must have been up for the link to redial without a backoff. This prevents a
// tight loop when a peer accepts connections and closes them right away.
const stableAfter = time.Second

// unreachableAfter is how long a peer must be unreachable before a warning is logged. The delay avoids warnings while
// the nodes of a cluster start one by one.
const unreachableAfter = 5 * time.Second

func newLink(t *TCP, to wire.NodeID, addrs []string) *link {
	l := &link{
		t: t, to: to,
		slot:  getSlot(),
		queue: batching.NewMailbox[*wire.Buffer](t.c.QueueItemsMax, t.c.QueueBytesMax),
		kick:  make(chan struct{}, 1),
	}
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.route.Store(newRoute(l.ctx, addrs))
	return l
}

// start starts connecting to the peer. Frames sent before start are dropped.
func (l *link) start() {
	if l.state.CompareAndSwap(linkDown, linkTrying) {
		l.slot.attach(l)
	}
}

// send queues f and consumes the caller's reference.
func (l *link) send(f *wire.Buffer) bool {
	if l.state.Load() == linkDown {
		return l.t.count.discard(f, DropDown)
	}
	if !l.queue.Put(f, f.Len()) {
		if l.state.Load() == linkClosed {
			return l.t.count.discard(f, DropClosed)
		}
		return l.t.count.discard(f, DropFull)
	}
	if l.t.c.Gather || !l.writeDirect() {
		l.slot.arm()
	}
	return true
}

// dropQueued releases frames and counts them as dropped.
func (l *link) dropQueued(frames []*wire.Buffer, d Drop) {
	for _, f := range frames {
		f.Release()
	}
	l.t.count.drop(d, len(frames))
}

// write runs on fastrpc's writer goroutine after a call to slot.arm. It first writes any bytes left over from a partial
// write by Send. It then writes all queued frames as one message:
//
//	request id u32 = 0 (written by fastrpc) | count u32 | count frames
//
// A batch of up to writeBuffer bytes is copied into bw. A larger batch is written without copying; see peerOut.Write.
// If a ping is due, write sends only the ping, and slot.released schedules the frames.
func (l *link) write(bw *bufio.Writer, c *peerOut) error {
	if l.t.c.Gather {
		runtime.Gosched() // let other runnable senders queue their frames first
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	if err := c.writeRemainder(); err != nil {
		return err
	}
	if c.pingDue.Load() {
		c.pingDue.Store(false)
		bw.Write(pingMessage[4:]) // Flush reports any error
		return bw.Flush()
	}
	frames := l.queue.Swap(l.spare)
	l.spare = frames
	total := 0
	for _, f := range frames {
		total += f.Len()
	}
	binary.LittleEndian.PutUint32(c.head[:], uint32(len(frames)))
	_, err := bw.Write(c.head[:])
	if total <= bw.Available() {
		for _, f := range frames {
			if err == nil {
				_, err = bw.Write(f.Bytes())
			}
		}
	} else {
		c.tail = frames
	}
	if err == nil {
		err = bw.Flush()
	}
	c.tail = nil
	if err != nil {
		l.dropQueued(frames, DropDisconnected)
		return err
	}
	l.wrote(frames, total+8)
	return nil
}

// down drops the queued frames, and makes send drop new ones until the link is connected again.
func (l *link) down() {
	l.state.CompareAndSwap(linkTrying, linkDown)
	l.dropQueued(l.queue.Swap(nil), DropDisconnected)
}

// connect dials until it has a connection. It returns nil if the link is closed first.
func (l *link) connect() *peerOut {
	short := l.since != 0 && monotonic()-l.since < int64(stableAfter)
	l.flapping.Store(short)
	l.noteDial(wire.DialUnknown)
	if !short {
		l.pause = 0
	}
	for {
		r := l.route.Load()
		if l.via != r { // the addresses have changed, so reset the retry state
			l.via, l.pause, l.since, l.failing, l.warned, l.wasUp = r, 0, 0, 0, false, false
			l.flapping.Store(false)
			l.noteDial(wire.DialUnknown)
		}
		if l.pause > 0 {
			l.down()
			l.backoff()
		}
		l.pause = min(max(2*l.pause, l.t.c.RetryMin), l.t.c.RetryMax)
		wanted, expected := l.wanted()
		if l.ctx.Err() != nil {
			return nil
		}
		if !wanted {
			l.since = 0
			l.failing = 0
			continue
		}
		c, err := l.dialOnce(r)
		if err == nil && l.up(c) {
			return c
		}
		if l.ctx.Err() != nil {
			return nil
		}
		if l.route.Load() != r {
			continue
		}
		// Check for a refused connection on every attempt, not only the first. A killed process may lose its
		// connections before its listening port, so the first attempt can be reset instead of refused.
		if l.wasUp && errors.Is(err, syscall.ECONNREFUSED) && l.t.c.PeerGone != nil {
			l.wasUp = false
			l.t.c.PeerGone(l.to)
		}
		l.since = 0
		l.lastErr.Store(&err)
		if !expected {
			l.failing = 0
			continue
		}
		l.t.count.dialErrors.Add(1)
		refusal, byPeer := errors.AsType[*DeniedError](err)
		refused, bySelf := errors.AsType[*rejection](err)
		if now := monotonic(); l.failing == 0 {
			l.failing = now
		} else if !l.warned && !byPeer && !bySelf && now-l.failing > int64(unreachableAfter) {
			l.warned = true
			l.t.c.Logger.Warn("peer unreachable", "node", l.t.c.Self, "peer", l.to, "addr", r.String(), "for",
				unreachableAfter, "err", err)
		}
		if byPeer {
			l.t.dialLogger.warnOnce("by"+r.String()+refusal.Reason.String(), "refused by a peer", "node", l.t.c.Self,
				"peer", l.to, "addr", r.String(), "reason", refusal.Reason.String(), "err", refusal.Reason.hint())
		}
		if bySelf {
			l.t.dialLogger.warnOnce(refused.err.Error(), "peer refused", "node", l.t.c.Self, "peer",
				l.to, "addr", r.String(), "reason", refused.reason.String(), "err", refused.err)
		}
	}
}

// wanted applies Config.Wanted. A peer that has connected needs answers: it may be joining, or may have yet to learn of its
// removal.
func (l *link) wanted() (dial, expected bool) {
	if l.t.c.Wanted == nil || l.t.inbound(l.to) != nil {
		return true, true
	}
	return l.t.c.Wanted(l.to)
}

// backoff sleeps for a random time between l.pause/2 and l.pause, so that peers do not retry in lockstep. A call to
// l.wake ends the sleep early, unless the last connection was short-lived. Without that exception, two nodes that keep
// closing each other's connections would redial in a tight loop.
func (l *link) backoff() {
	kick := l.kick
	if l.since != 0 {
		kick = nil
	}
	half := int64(l.pause / 2)
	select {
	case <-time.After(time.Duration(half + rand.Int64N(half+1))):
	case <-kick:
		l.pause = 0
	case <-l.via.ctx.Done(): // the peer's addresses changed, or the link was closed
	}
}

// up makes c the link's connection. If the link was closed or the peer's addresses changed during the dial, it closes c
// instead and returns false.
func (l *link) up(c *peerOut) bool {
	l.slot.mu.Lock()
	open := l.slot.link == l && l.via == l.route.Load()
	if open {
		l.since = monotonic()
		l.state.CompareAndSwap(linkDown, linkTrying)
		l.state.CompareAndSwap(linkTrying, linkUp)
		l.slot.conn.Store(c)
	}
	l.slot.mu.Unlock()
	if !open {
		c.raw.Close()
		return false
	}
	l.failing, l.warned, l.wasUp = 0, false, true
	l.lastErr.Store(nil)
	l.t.count.connects.Add(1)
	if first := l.via.addrs[0]; c.addr != first {
		l.t.c.Logger.Warn("peer connected at a fallback address instead of its expected one", "node", l.t.c.Self,
			"peer", l.to, "should", first, "addr", c.addr)
	}
	if !l.flapping.Load() {
		l.t.c.Logger.Info("peer connected", "node", l.t.c.Self, "peer", l.to, "addr", c.addr)
	}
	return true
}

// close shuts the link down, releases its queued frames, and frees its fastrpc client for reuse by another link.
func (l *link) close() {
	l.state.Store(linkClosed)
	l.stop()
	l.slot.detach()
	if c := l.slot.conn.Load(); c != nil {
		c.Close()
	}
	l.dropQueued(l.queue.Close(), DropClosed)
	l.writing.Lock() // wait for a running write, which fails on the closed connection
	l.spare = nil
	l.writing.Unlock()
	putSlot(l.slot)
}

// peerOut is the net.Conn that fastrpc's client uses for a connection to a peer. This package performs fastrpc's
// handshake itself, before fastrpc gets the connection. When fastrpc then tries to run the handshake, peerOut discards
// what fastrpc writes and replays the peer's saved answer.
//
// peerOut ignores fastrpc's deadlines and sets its own. fastrpc's deadlines have a resolution of one second, and an
// error in setting one would make fastrpc sleep for 1 s.
type peerOut struct {
	link *link
	addr string // the route's address, before name resolution
	raw  net.Conn
	out  output
	head [4]byte        // buffer for a message's frame count
	tail []*wire.Buffer // frames that the next Write appends to its data, without copying

	answer  [handshakeSize]byte // the peer's fastrpc handshake
	toRead  int                 // bytes of c.answer that fastrpc has not read yet
	toWrite int                 // bytes of fastrpc's handshake that Write has yet to discard
	closed  atomic.Bool
	direct  direct

	pulse   pulse // tracks when the peer last confirmed that data arrives
	pingDue atomic.Bool
}

// handshake introduces this node and checks the peer's answer. See introduction.go for the format.
func (c *peerOut) handshake() error {
	if err := c.introduce(); err != nil {
		return fmt.Errorf("transport: handshake: %w", err)
	}
	if _, err := io.ReadFull(c.raw, c.answer[:]); err != nil {
		return fmt.Errorf("transport: handshake: %w", err)
	}
	if err := denied(c.answer[:]); err != nil {
		return err
	}
	if want := handshakeBytes(); c.answer != want {
		return fmt.Errorf("transport: handshake: peer answers %q, want %q", c.answer[:], want[:])
	}
	c.toRead, c.toWrite = handshakeSize, handshakeSize
	return c.out.writeFlat(pingMessage)
}

// Read implements net.Conn.
func (c *peerOut) Read(p []byte) (int, error) {
	if c.toRead > 0 {
		n := copy(p, c.answer[handshakeSize-c.toRead:])
		c.toRead -= n
		return n, nil
	}
	return c.readReceipts(p)
}

// Write implements net.Conn. It writes p and then the frames in c.tail with one vectored write, so that large frames
// bypass fastrpc's buffered writer.
func (c *peerOut) Write(p []byte) (int, error) {
	if c.toWrite > 0 {
		n := min(len(p), c.toWrite)
		c.toWrite -= n
		if n < len(p) {
			panic("BUG: transport: fastrpc writes beyond its handshake at once")
		}
		return n, nil
	}
	var err error
	if len(c.tail) > 0 {
		err = c.out.write(p, c.tail)
		c.tail = nil
	} else {
		err = c.out.writeFlat(p)
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close implements net.Conn. The link reconnects afterwards, unless it has been closed too.
func (c *peerOut) Close() error {
	if !c.closed.CompareAndSwap(false, true) {
		return nil
	}
	l := c.link
	l.slot.conn.CompareAndSwap(c, nil)
	l.state.CompareAndSwap(linkUp, linkTrying)
	err := c.raw.Close()
	l.t.count.disconnects.Add(1)
	if l.slot.user() == l {
		if !l.flapping.Load() {
			l.t.c.Logger.Info("peer disconnected", "node", l.t.c.Self, "peer", l.to, "addr", c.addr)
		}
		l.slot.arm()
	}
	return err
}

func (c *peerOut) LocalAddr() net.Addr              { return c.raw.LocalAddr() }
func (c *peerOut) RemoteAddr() net.Addr             { return c.raw.RemoteAddr() }
func (c *peerOut) SetDeadline(time.Time) error      { return nil }
func (c *peerOut) SetReadDeadline(time.Time) error  { return nil }
func (c *peerOut) SetWriteDeadline(time.Time) error { return nil }
