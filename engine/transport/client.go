package transport

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// ClientHandler receives the frames of a ClientConn and is notified when it closes.
type ClientHandler interface {
	// Frame receives one complete frame and owns one reference to it. The frame's CRC, cluster and kind have been
	// checked. Frame is called on the connection's reader goroutine, and nothing more is read until it returns, which
	// applies backpressure to the sender.
	Frame(f *wire.Buffer)
	// Closed is called once, after the last Frame. err is ErrClosed if this side called Close, and io.EOF if the other
	// side closed the connection between two frames.
	Closed(err error)
}

// SlowFrameHandler is a ClientHandler that wants to know that a slow connection is still delivering data.
type SlowFrameHandler interface {
	ClientHandler
	// Arriving is called on the reader goroutine when more bytes of a frame have arrived, at most every 20 ms, and not
	// for a frame that takes less than that. The frame has not been checked yet.
	Arriving(h wire.Header)
}

// ClientConn is either end of a connection between a client and a node. It carries frames in both directions and
// batches them into few writes. It runs a reader goroutine, and a writer goroutine while there is something to write. It
// is safe for concurrent use.
type ClientConn struct {
	raw     net.Conn
	in      input
	out     output
	cluster wire.ClusterID
	limit   int  // maximum size of an incoming frame
	server  bool // this is the node's end
	who     certs.Identity

	frameTimeout time.Duration // in.timeout after the first frame

	count  *counters
	report func(Reject, string, error) // counts and logs a rejection; nil at the client's end

	queue     *batching.Mailbox[*wire.Buffer]
	unwritten aligned.Int64   // bytes that are queued or being written
	total     *budget.Account // queued bytes; shared by all client connections of a node
	totalMax  int64

	writer      func()      // c.write, stored because a method value allocates at each use
	writing     atomic.Bool // a flusher or the writer has the right to write, or the writer has ended the connection
	multiplexed atomic.Bool // frames of more than one group have arrived
	framesMu    sync.Mutex  // held while the writer holds frames
	frames      []*wire.Buffer
	remainder   []byte // bytes that a flusher has left to the writer

	handler    ClientHandler
	closing    atomic.Bool
	closeAsked atomic.Bool // set by Close, to make the writer flush and end the connection
	failing    sync.Once
	err        error         // why the connection ended; set once, by fail
	done       chan struct{} // closed after the handler's Closed has returned
}

// closeTimeout is how long Close allows for flushing queued frames.
const closeTimeout = 250 * time.Millisecond

// Send queues f, which holds one or more complete frames. It always consumes one reference to f and never blocks. It
// returns false if f was dropped because the connection is closed or its queue is full. At the node's end a full queue
// also closes the connection, because it means that the client is not reading.
func (c *ClientConn) Send(f *wire.Buffer) bool {
	size := f.Len()
	if c.closing.Load() {
		return c.count.discard(f, DropClosed)
	}
	if c.fits(size) {
		c.charge(size) // concurrent senders may each exceed totalMax by one frame
		if c.queue.Put(f, size) {
			c.wakeWriter()
			return true
		}
		c.charge(-size)
	}
	if c.queue.Closed() {
		return c.count.discard(f, DropClosed)
	}
	if c.server {
		c.fail(&rejection{RejectOverflow, errOverflow})
	}
	return c.count.discard(f, DropFull)
}

// Queued returns the number of buffers and bytes that are waiting to be written.
func (c *ClientConn) Queued() (items, bytes int) { return c.queue.Len() }

// RemoteAddr returns the address of the other side.
func (c *ClientConn) RemoteAddr() net.Addr { return c.raw.RemoteAddr() }

// Done returns a channel that is closed after the handler's Closed has returned.
func (c *ClientConn) Done() <-chan struct{} { return c.done }

// Close starts closing the connection. Queued frames get up to 250 ms to be written, and later calls to Send fail.
// Close does not wait; use Done for that. It may be called from the handler, and more than once.
func (c *ClientConn) Close() error {
	if c.closing.CompareAndSwap(false, true) {
		c.closeAsked.Store(true)
		c.wakeWriter()
		time.AfterFunc(closeTimeout, func() { c.fail(ErrClosed) })
	}
	return nil
}

// fail closes the connection and records err, unless it has already failed. After Close has been called, the recorded
// error is always ErrClosed.
func (c *ClientConn) fail(err error) {
	c.failing.Do(func() {
		if c.closeAsked.Load() {
			err = ErrClosed
		}
		c.err = err
		c.closing.Store(true)
		c.raw.Close()
	})
}

// start starts the reader goroutine. When the connection has ended, it calls the handler's Closed method,
// and then the callback in its last argument.
func (c *ClientConn) start(serve func(*ClientConn) ClientHandler, gone func()) {
	c.handler = serve(c)
	if h, ok := c.handler.(SlowFrameHandler); ok {
		c.in.arriving = h.Arriving
	}
	go func() {
		c.fail(c.read())
		c.framesMu.Lock() // wait for a write in progress, which fails on the closed connection
		left := c.queue.Close()
		c.framesMu.Unlock()
		for _, f := range left {
			c.charge(-f.Len())
			c.count.discard(f, DropDisconnected)
		}
		c.handler.Closed(c.reason())
		gone()
		close(c.done)
	}()
}

// reason returns the error to pass to the handler's Closed. If the other side was at fault, it also counts and logs the
// rejection.
func (c *ClientConn) reason() error {
	var r *rejection
	switch {
	case errors.As(c.err, &r):
		if c.report != nil {
			c.report(r.reason, addrOf(c.raw), c.err)
		}
	case errors.Is(c.err, net.ErrClosed):
		return ErrClosed
	}
	return c.err
}

// read passes frames to the handler until the connection ends, and returns the reason.
func (c *ClientConn) read() error {
	br := bufio.NewReaderSize(&c.in, firstReadBuffer)
	defer c.in.upload.end()
	var group wire.GroupID
	for first := true; ; first = false {
		f, h, err := c.in.frame(br, c.limit, clientStep)
		if err != nil {
			if c.in.strict && isTimeout(err) {
				err = &rejection{RejectSlow, fmt.Errorf("no first frame: %w", err)}
			}
			return err
		}
		if err := c.check(h); err != nil {
			f.Release()
			if first && c.server {
				c.refuse(err.reason)
			}
			return err
		}
		if c.in.strict {
			c.in.strict, c.in.deadline, c.in.timeout = false, 0, c.frameTimeout
			c.raw.SetReadDeadline(time.Time{})
		}
		if first {
			group = h.Group
		} else if h.Group != group && !c.multiplexed.Load() {
			c.multiplexed.Store(true)
		}
		if br.Size() < readBuffer && f.Len()+br.Buffered() >= firstReadBuffer/2 {
			br = bufio.NewReaderSize(br, readBuffer) // once the old reader is empty, large reads bypass its buffer
		}
		c.count.clientFramesReceived.Add(1)
		c.count.clientBytesReceived.Add(uint64(f.Len()))
		c.handler.Frame(f)
		c.in.upload.end()
	}
}

// check verifies that a frame with header h is allowed at this end of the connection.
func (c *ClientConn) check(h wire.Header) *rejection {
	switch {
	case !h.Kind.IsClient():
		return &rejection{RejectHeader, fmt.Errorf("%v frame on a client's connection", h.Kind)}
	case h.Cluster != c.cluster:
		return &rejection{RejectCluster, fmt.Errorf("frame of cluster %d, this is %d", uint64(h.Cluster),
			uint64(c.cluster))}
	case c.server && h.From != 0:
		return &rejection{RejectFrom, fmt.Errorf("client claims to be node %d", h.From)}
	}
	return nil
}

// refuse sends the client the reason why its first frame was rejected. It writes directly to the connection, bypassing
// the send queue, which is normally empty at this point. If the handler has already sent something, the two writes may
// interleave. The client then sees a corrupt frame, which also ends the connection.
func (c *ClientConn) refuse(why Reject) {
	c.closing.Store(true)
	deny(c.raw, why)
}

// wakeWriter makes sure that a goroutine will write the queued frames.
func (c *ClientConn) wakeWriter() {
	switch {
	case c.writing.Load() || c.writing.Swap(true):
	case c.out.socket != nil && !c.multiplexed.Load():
		flushers.add(c)
	default:
		go c.writer()
	}
}

// write is the writer goroutine. It runs only while frames are queued, and only for writes that a flusher cannot make.
func (c *ClientConn) write() {
	for {
		if c.multiplexed.Load() {
			runtime.Gosched() // let the other groups that are ready to run add their frames to this write
		}
		last := c.closeAsked.Load()
		if err := c.writeQueued(); err != nil {
			if isTimeout(err) {
				err = &rejection{RejectOverflow, fmt.Errorf("%w: %w", errOverflow, err)}
			}
			c.fail(err)
			return
		}
		if last {
			if half, ok := c.raw.(interface{ CloseWrite() error }); ok {
				half.CloseWrite() // send FIN, so that our data arrives even if the other side is still sending
			}
			c.fail(ErrClosed)
			return
		}
		if !c.keepWriting() {
			return
		}
	}
}

// keepWriting gives up the right to write, and takes it back if there is more to do. It reports whether it did.
func (c *ClientConn) keepWriting() bool {
	c.writing.Store(false)
	n, _ := c.queue.Len()
	return (n > 0 || c.closeAsked.Load()) && !c.writing.Swap(true)
}

// takeQueued moves the queued frames to c.frames and returns their size. framesMu must be held.
func (c *ClientConn) takeQueued() (size int) {
	c.frames = c.queue.Swap(c.frames)
	for _, f := range c.frames {
		size += f.Len()
	}
	return size
}

// writeQueued writes the queued frames. A small batch is copied into one buffer and written at once. A larger batch is
// written with a vectored write, without copying.
func (c *ClientConn) writeQueued() (err error) {
	if rest := c.remainder; rest != nil {
		c.remainder = nil
		if err := c.out.writeFlat(rest); err != nil {
			return err
		}
	}
	c.framesMu.Lock()
	defer c.framesMu.Unlock()
	size := c.takeQueued()
	switch {
	case size == 0:
		return nil
	case size > writeBuffer:
		err = c.out.write(nil, c.frames)
	default:
		flat := flatten(c.frames, size)
		err = c.out.writeFlat(flat.Bytes())
		flat.Release()
	}
	c.written(c.frames, size, err)
	return err
}

// written releases frames after a write, and counts them as sent or dropped.
func (c *ClientConn) written(frames []*wire.Buffer, size int, err error) {
	for _, f := range frames {
		f.Release()
	}
	c.charge(-size)
	if err != nil {
		c.count.drop(DropDisconnected, len(frames))
		return
	}
	c.count.clientFramesSent.Add(uint64(len(frames)))
	c.count.clientBytesSent.Add(uint64(size))
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

// newClientConn initializes the fields that are common to both ends.
func newClientConn(raw net.Conn, cluster wire.ClusterID, itemsMax, bytesMax int, frameTimeout,
	writeTimeout time.Duration) *ClientConn {
	c := &ClientConn{
		raw:     raw,
		in:      input{raw: raw, timeout: frameTimeout},
		out:     output{raw: raw, socket: socketOf(raw), timeout: writeTimeout},
		cluster: cluster,
		queue:   batching.NewMailbox[*wire.Buffer](itemsMax, bytesMax),
		done:    make(chan struct{}),
	}
	c.writer, c.frameTimeout = c.write, frameTimeout
	return c
}

// Role returns the client's level of access. It is meaningful only at the node's end.
func (c *ClientConn) Role() certs.Role { return c.who.Role }

// Node returns the node whose certificate the client has presented, or 0 if there is none. It is meaningful only at the
// node's end.
func (c *ClientConn) Node() wire.NodeID { return c.who.Node }

// newServerConn returns the node's end of a client connection.
func (t *TCP) newServerConn(raw net.Conn, who certs.Identity) *ClientConn {
	c := newClientConn(raw, t.c.Cluster, t.c.ClientQueueItemsMax, t.c.ClientQueueBytesMax, t.c.FrameTimeout,
		t.c.WriteTimeout)
	c.server = true
	c.limit = clientFrameMax
	c.who = who
	c.count, c.report = &t.count, t.reject
	c.total, c.totalMax = &t.clientsQueued, int64(t.c.ClientsQueueBytesMax)
	c.in.upload.of = &t.uploads
	c.in.strict, c.in.socket, c.in.timeout = true, socketOf(raw), t.c.FirstFrameTimeout
	raw.SetReadDeadline(time.Now().Add(t.c.FirstFrameTimeout))
	return c
}

// ClientConfig configures DialClient. A field left at its zero value takes its default.
type ClientConfig struct {
	// Cluster is the ID of the cluster that the node must belong to. It is required.
	Cluster wire.ClusterID
	// QueueItemsMax and QueueBytesMax limit the send queue. The defaults are 8192 and 64 MiB.
	QueueItemsMax int
	QueueBytesMax int
	// DialTimeout limits the connection attempt, in addition to the context. The default is 1 s.
	DialTimeout time.Duration
	// HandshakeTimeout limits the TLS handshake that follows. The default is DialTimeout.
	HandshakeTimeout time.Duration
	// FrameTimeout is how long a frame that has begun may take to arrive, or each 16 KiB of it. The default is 30 s.
	FrameTimeout time.Duration
	// WriteTimeout is how long a write may go without progress. The default is 10 s.
	WriteTimeout time.Duration
	// TLS, if set, encrypts the connection and presents a certificate that determines what this client may do (see
	// package certs). The node must present a node certificate from a trusted authority.
	TLS *tls.Config
	// AsNode says that TLS has a node's certificate, which then gives the role certs.Read.
	AsNode bool
	// Dialer, if set, resolves the address and opens the connection. The default is a TCP connection.
	Dialer Dialer
}

// Dialer opens connections. *net.Dialer implements it.
type Dialer interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// dialClient connects to addr. If the host name has several IP addresses, it tries them in order.
func dialClient(ctx context.Context, addr string, c *Config, own Dialer) (raw net.Conn, err error) {
	if own != nil {
		return own.DialContext(ctx, "tcp", addr)
	}
	dialer := net.Dialer{Timeout: c.DialTimeout, Control: controlSocket(clientUserTimeout(c.WriteTimeout)),
		KeepAliveConfig: keepAlive}
	ends, err := netutil.Resolve(ctx, c.lookup, addr)
	for _, end := range ends {
		if raw, err = connect(ctx, &dialer, end); err == nil {
			break
		}
	}
	return raw, err
}

// DialClient connects to the node at addr and returns the client's end of the connection. Before it returns, it calls
// the serve callback to get the handler for incoming frames. If the node rejects the connection, the handler's Closed
// method receives a *DeniedError.
func DialClient(ctx context.Context, addr string, cfg ClientConfig, serve func(*ClientConn) ClientHandler) (*ClientConn, error) {
	return cfg.dial(ctx, addr, netutil.System, serve)
}

func (cfg ClientConfig) dial(ctx context.Context, addr string, names netutil.Lookup,
	serve func(*ClientConn) ClientHandler) (*ClientConn, error) {
	d := Config{QueueItemsMax: cfg.QueueItemsMax, QueueBytesMax: cmp.Or(cfg.QueueBytesMax, 64<<20), DialTimeout: cfg.DialTimeout,
		FrameTimeout: cfg.FrameTimeout, WriteTimeout: cfg.WriteTimeout, lookup: names}

	d = d.withDefaults()
	if cfg.Cluster == 0 {
		return nil, errors.New("transport: no cluster id")
	}
	raw, err := dialClient(ctx, addr, &d, cfg.Dialer)
	if err == nil && cfg.TLS != nil {
		raw, err = clientTLS(ctx, raw, cfg.TLS, cmp.Or(cfg.HandshakeTimeout, d.DialTimeout))
	}
	if err != nil {
		return nil, fmt.Errorf("transport: %w", err)
	}
	c := newClientConn(raw, cfg.Cluster, d.QueueItemsMax, d.QueueBytesMax, d.FrameTimeout, d.WriteTimeout)
	c.limit = wire.FrameMax
	c.count = new(counters)
	c.total, c.totalMax = new(budget.Account), int64(d.QueueBytesMax)+wire.FrameMax
	preamble := wire.ClientPreamble
	if cfg.AsNode && cfg.TLS != nil {
		preamble = readerPreamble
	}
	if err := c.out.writeFlat([]byte(preamble)); err != nil {
		raw.Close()
		return nil, fmt.Errorf("transport: %s: %w", addr, err)
	}
	c.start(serve, func() {})
	return c, nil
}
