package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/valyala/fasthttp"
	"github.com/valyala/fastrpc"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// fastrpc's server leaks connections beyond its Concurrency setting, so this package must never reach that limit.
// servedMax is the most connections that this package gives to fastrpc at a time. serverConcurrency, the value of the
// setting, is higher because fastrpc still counts a connection briefly after closing it.
const (
	servedMax         = 2 * wire.NodesMax
	serverConcurrency = 4 * wire.NodesMax
)

// peerIn is the net.Conn that fastrpc's server uses for a connection from a peer. The peer's introduction has already
// been read and checked, so peerIn replays the fastrpc handshake. It ignores fastrpc's deadlines and sets its own.
type peerIn struct {
	t    *TCP
	from wire.NodeID
	in   input
	// answer holds fastrpc's handshake, which is the same in both directions, followed by one liveness receipt.
	answer   [handshakeSize + 1]byte
	toRead   int  // bytes of the handshake that fastrpc has not read yet
	answered bool // answer has been written

	pulse pulse

	reading sync.Mutex // held while a batch of frames is read and delivered
	ended   bool       // set by Close; guarded by reading
}

// servePeer hands a peer's connection to fastrpc. It closes any older connection from the same peer, which is either
// half-open or about to end.
func (t *TCP) servePeer(raw net.Conn, from wire.NodeID) {
	c := &peerIn{t: t, from: from, toRead: handshakeSize}
	*(*[handshakeSize]byte)(c.answer[:]), c.answer[handshakeSize] = handshakeBytes(), receipt
	c.in = input{raw: raw, socket: socketOf(raw), timeout: t.c.FrameTimeout}
	if c.in.socket != nil {
		c.in.socket.oneWay = true
	}
	c.watchBelowTLS()
	t.mu.Lock()
	if t.closed || t.served >= servedMax {
		busy := !t.closed
		t.mu.Unlock()
		if busy {
			t.reject(RejectTotal, addrOf(raw),
				errors.New("peers are reconnecting faster than their old connections close"))
		}
		raw.Close()
		return
	}
	old := t.peersIn[from]
	t.peersIn[from] = c
	t.served++
	t.running.Add(1)
	t.mu.Unlock()
	if old != nil {
		// This is normal, so don't warn. For example, a peer times out and redials while this node is still replaying
		// its log.
		t.count.reject(RejectReplaced)
		t.c.Logger.Debug("peer has connected again", "node", t.c.Self, "peer", from, "remote", addrOf(old.in.raw))
		old.in.raw.Close()
	}
	if l := t.link(from); l != nil {
		await.Offer(l.kick, struct{}{}) // ends the link's pause, because the peer is back
	}
	select {
	case t.handover <- c:
	case <-t.ctx.Done():
		c.Close()
	}
}

// Read implements net.Conn.
func (c *peerIn) Read(p []byte) (int, error) {
	if c.toRead > 0 {
		n := copy(p, c.answer[handshakeSize-c.toRead:handshakeSize])
		c.toRead -= n
		return n, nil
	}
	n, err := c.in.Read(p)
	if n > 0 {
		c.arrived()
	}
	return n, err
}

// Write implements net.Conn. The only data that fastrpc writes is its handshake, in several pieces. Write discards
// those and sends c.answer once instead, so that the handshake and the first liveness receipt arrive together.
func (c *peerIn) Write(p []byte) (int, error) {
	if !c.answered {
		c.answered = true
		if _, err := c.in.raw.Write(c.answer[:]); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// Close implements net.Conn. It is called by fastrpc, or by servePeer if fastrpc never got the connection. After it
// returns, the handler is not called for this connection again. TCP.Close relies on this when it waits for all
// connections to close.
func (c *peerIn) Close() error {
	err := c.in.raw.Close()
	c.reading.Lock() // wait for a running read, which fails on the closed connection
	again := c.ended
	c.ended = true
	c.reading.Unlock()
	if again {
		return err
	}
	c.t.mu.Lock()
	c.t.served--
	if c.t.peersIn[c.from] == c {
		delete(c.t.peersIn, c.from)
	}
	c.t.mu.Unlock()
	c.t.running.Done()
	return err
}

func (c *peerIn) LocalAddr() net.Addr              { return c.in.raw.LocalAddr() }
func (c *peerIn) RemoteAddr() net.Addr             { return c.in.raw.RemoteAddr() }
func (c *peerIn) SetDeadline(time.Time) error      { return nil }
func (c *peerIn) SetReadDeadline(time.Time) error  { return nil }
func (c *peerIn) SetWriteDeadline(time.Time) error { return nil }

// inbound is fastrpc's context for one message from a peer. A message is a batch of frames (see link.write), and each
// frame goes to the handler as soon as it has been read.
type inbound struct{ conn *peerIn }

// Init implements fastrpc.HandlerCtx.
func (x *inbound) Init(conn net.Conn, _ fasthttp.Logger) { x.conn = conn.(*peerIn) }

// ReadRequest implements fastrpc.HandlerCtx. An error ends the connection.
func (x *inbound) ReadRequest(br *bufio.Reader) error {
	c := x.conn
	x.conn = nil // fastrpc keeps x in a pool, and x must not keep the transport alive
	c.reading.Lock()
	defer c.reading.Unlock()
	if c.ended {
		return net.ErrClosed
	}
	p, err := br.Peek(4)
	if err != nil {
		return c.blame(incomplete(err))
	}
	count := binary.LittleEndian.Uint32(p)
	br.Discard(4)
	if count == pingCount {
		return nil
	}
	if err := c.readRun(br, count); err != nil {
		return c.blame(err)
	}
	return nil
}

// readRun reads count frames and passes them to the handler.
func (c *peerIn) readRun(br *bufio.Reader, count uint32) (err error) {
	frames, bytes := 0, 8
	for range count {
		var f *wire.Buffer
		if f, err = c.readFrame(br); err != nil {
			break
		}
		frames++
		bytes += f.Len()
		c.t.handler(c.from, f)
		if frames == 64 { // keep the counters current during a long batch
			c.t.count.framesReceived.Add(uint64(frames))
			c.t.count.bytesReceived.Add(uint64(bytes))
			frames, bytes = 0, 0
		}
	}
	c.t.count.framesReceived.Add(uint64(frames))
	c.t.count.bytesReceived.Add(uint64(bytes))
	return err
}

// readFrame reads a frame and checks that this peer may send it.
func (c *peerIn) readFrame(br *bufio.Reader) (*wire.Buffer, error) {
	f, h, err := c.in.frame(br, wire.FrameMax, peerStep)
	if err != nil {
		return nil, err
	}
	if why := c.check(h); why != nil {
		f.Release()
		return nil, why
	}
	return f, nil
}

// check verifies that this peer may send a frame with header h.
func (c *peerIn) check(h wire.Header) error {
	switch {
	case !h.Kind.IsPeer():
		return &rejection{RejectHeader, fmt.Errorf("%v frame from a peer", h.Kind)}
	case h.Cluster != c.t.c.Cluster:
		return &rejection{RejectCluster, fmt.Errorf("frame of cluster %d, this is %d", uint64(h.Cluster),
			uint64(c.t.c.Cluster))}
	case h.From != c.from:
		return &rejection{RejectFrom, fmt.Errorf("frame from node %d on the connection of node %d", h.From, c.from)}
	}
	return nil
}

// blame counts and logs err if the peer caused it, and returns err. A connection that this side closed, or that ended
// between frames, is not counted.
func (c *peerIn) blame(err error) error {
	if r, ok := errors.AsType[*rejection](err); ok && !errors.Is(err, net.ErrClosed) {
		c.t.reject(r.reason, addrOf(c.in.raw), err)
	}
	return err
}

// ConcurrencyLimitError and WriteResponse implement fastrpc.HandlerCtx. Peers send with SendNowait and expect no
// response, so a peer that asks for one is disconnected.
func (x *inbound) ConcurrencyLimitError(int) {}

func (x *inbound) WriteResponse(*bufio.Writer) error {
	return errors.New("transport: a peer asks for a response")
}

// newServer returns the fastrpc server for incoming peer connections.
func newServer(log *slog.Logger) *fastrpc.Server {
	return &fastrpc.Server{
		SniffHeader:      wire.PeerPreamble,
		ProtocolVersion:  fastrpcVersion,
		CompressType:     fastrpc.CompressNone, // the default would be flate
		NewHandlerCtx:    func() fastrpc.HandlerCtx { return &inbound{} },
		Handler:          func(x fastrpc.HandlerCtx) fastrpc.HandlerCtx { return x },
		PipelineRequests: true, // handle a connection's messages sequentially, on its reader goroutine
		Concurrency:      serverConcurrency,
		ReadBufferSize:   readBuffer,
		WriteBufferSize:  64,
		Logger:           quietLogger{log},
	}
}

// quietLogger logs fastrpc's messages at debug level, because they repeat errors that this package already reports.
type quietLogger struct{ log *slog.Logger }

func (q quietLogger) Printf(format string, args ...any) {
	q.log.Debug("fastrpc", "msg", fmt.Sprintf(format, args...))
}

// handoverListener is a net.Listener through which servePeer passes connections to fastrpc's server.
type handoverListener struct{ t *TCP }

func (l handoverListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.t.handover:
		return c, nil
	case <-l.t.ctx.Done():
		return nil, io.EOF // makes fastrpc stop without logging an error
	}
}

func (l handoverListener) Close() error   { return nil }
func (l handoverListener) Addr() net.Addr { return l.t.listener.Addr() }
