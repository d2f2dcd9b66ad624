package transport

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// rejection is an error that ends a connection and is the other side's fault.
type rejection struct {
	reason Reject
	err    error
}

func (r *rejection) Error() string { return "transport: " + r.reason.String() + ": " + r.err.Error() }
func (r *rejection) Unwrap() error { return r.err }

// input is the receiving half of a connection. It reads and validates frames, and is used by one goroutine.
//
// Once a frame has started, its rest or another progressBytes must arrive within in.timeout. Between frames, a
// connection may be idle indefinitely.
//
// Setting and clearing the deadline for every frame would cost two timer updates, so input leaves the deadline set and
// extends it only after a quarter of the timeout has passed. If the deadline expires between frames, Read ignores it.
type input struct {
	raw      net.Conn
	socket   *socket // used instead of raw for small transfers, if not nil
	timeout  time.Duration
	deadline int64 // raw's read deadline on the monotonic clock, or 0 if unset
	strict   bool  // the read deadline applies even while idle; true until a client's first frame
	inFrame  bool
	upload   upload

	received   int               // bytes of the current frame since its timeout was last restarted
	reportedAt int64             // when the current frame began, or when arriving was last called
	arriving   func(wire.Header) // see SlowFrameHandler; may be nil
	header     wire.Header       // of the current frame
}

// slowFrameInterval is how long a frame must take before a SlowFrameHandler is told, and the time between two calls.
const slowFrameInterval = 20 * time.Millisecond

// Read implements io.Reader.
func (in *input) Read(p []byte) (int, error) {
	var from io.Reader = in.raw
	if in.socket != nil && len(p) > 0 && len(p) <= readBuffer {
		from = in.socket
	}
	for {
		n, err := from.Read(p)
		if n > 0 && in.inFrame {
			in.progress(n)
		}
		if n > 0 || err == nil || in.inFrame || in.strict || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		in.deadline = 0
		if err := in.raw.SetReadDeadline(time.Time{}); err != nil {
			return 0, err
		}
	}
}

// progress notes that n more bytes of the current frame have arrived.
func (in *input) progress(n int) {
	now := monotonic()
	if in.received += n; in.received >= progressBytes {
		in.restart(now)
	}
	if in.arriving != nil && now-in.reportedAt >= int64(slowFrameInterval) {
		in.reportedAt = now
		in.arriving(in.header)
	}
}

// restart starts the timeout for the current frame again.
func (in *input) restart(now int64) {
	in.received = 0
	if in.deadline-now < int64(in.timeout)*3/4 {
		in.deadline = now + int64(in.timeout)
		in.raw.SetReadDeadline(time.Now().Add(in.timeout)) // if this fails, the next read fails too
	}
}

// frame reads one frame of at most limit bytes into a new buffer with one reference. It validates everything except the
// cluster, kind and sender. Between frames it returns io.EOF and connection errors unchanged. Errors that are the other
// side's fault are of type *rejection.
//
// The length in the header is not trusted: frame allocates at most step bytes before the body arrives, and then at most
// twice the bytes received. It copies only the bytes that br has already buffered (at most readBuffer), and reads the
// rest directly into the frame's buffer.
func (in *input) frame(br *bufio.Reader, limit, step int) (*wire.Buffer, wire.Header, error) {
	p, err := br.Peek(wire.HeaderSize)
	if err != nil {
		if len(p) == 0 || errors.Is(err, net.ErrClosed) {
			return nil, wire.Header{}, err
		}
		if d := denied(p); d != nil {
			return nil, wire.Header{}, d
		}
		return nil, wire.Header{}, incomplete(err)
	}
	h, err := wire.ParseHeader(p)
	if err != nil {
		if d := denied(p); d != nil {
			return nil, wire.Header{}, d
		}
		return nil, wire.Header{}, &rejection{reasonOf(err), err}
	}
	size := h.Size()
	if size > limit {
		return nil, wire.Header{}, &rejection{RejectLength,
			fmt.Errorf("%v frame of %d bytes, limit here %d", h.Kind, size, limit)}
	}
	if br.Buffered() < size {
		in.inFrame, in.header, in.reportedAt = true, h, monotonic()
		in.restart(in.reportedAt)
	}
	f, err := in.readFull(br, size, step)
	in.inFrame = false
	if err != nil {
		if errors.Is(err, net.ErrClosed) {
			return nil, wire.Header{}, err
		}
		return nil, wire.Header{}, incomplete(err)
	}
	if _, err := wire.CheckFrame(f.Bytes()); err != nil {
		f.Release()
		return nil, wire.Header{}, &rejection{reasonOf(err), err}
	}
	return f, h, nil
}

// readFull reads size bytes into a new buffer. The last argument limits the buffer's initial size; the buffer then
// doubles as data arrives.
func (in *input) readFull(br *bufio.Reader, size, step int) (*wire.Buffer, error) {
	if plant.Is(plant.LengthBelieved) {
		step = size
	}
	f := in.buffer(min(size, step))
	for {
		n := min(size, f.Cap())
		if _, err := io.ReadFull(br, f.Extend(n-f.Len())); err != nil {
			f.Release()
			return nil, err
		}
		if n == size {
			return f, nil
		}
		next := in.buffer(min(size, 2*n))
		next.Append(f.Bytes())
		f.Release()
		f = next
	}
}

// buffer returns a buffer for size bytes of the current frame, once the node has the memory.
func (in *input) buffer(size int) *wire.Buffer {
	if in.upload.grow(size) {
		in.restart(monotonic()) // the wait was not the sender's fault
	}
	return wire.Get(size)
}

// incomplete wraps an error that occurred in the middle of a frame. The result is a *rejection, which blames the other
// side.
func incomplete(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return &rejection{RejectSlow, err}
	}
	return &rejection{RejectCut, err}
}

// reasonOf maps a decoding error of package wire to a rejection reason.
func reasonOf(err error) Reject {
	switch {
	case errors.Is(err, wire.ErrVersion):
		return RejectVersion
	case errors.Is(err, wire.ErrTooLong):
		return RejectLength
	case errors.Is(err, wire.ErrCRC):
		return RejectCRC
	}
	return RejectHeader
}

// output is the sending half of a connection. It writes many frames at once, and is used by one goroutine at a time.
type output struct {
	raw      net.Conn
	socket   *socket // used instead of raw for small transfers, if not nil
	timeout  time.Duration
	deadline int64       // raw's write deadline on the monotonic clock
	vectors  net.Buffers // the buffers of the current vectored write
	rest     net.Buffers // the part of vectors that has not been written yet
}

// arm resets the write deadline to o.timeout from now. To save timer updates, it does so only after a quarter of the
// timeout has passed, unless its argument is true.
func (o *output) arm(again bool) error {
	now := monotonic()
	if !again && o.deadline-now >= int64(o.timeout)*3/4 {
		return nil
	}
	o.deadline = now + int64(o.timeout)
	return o.raw.SetWriteDeadline(time.Now().Add(o.timeout))
}

// write writes head and then the frames, without copying them. This takes one vectored write, unless there are more
// than 1024 buffers or the socket's buffer is full. A slow write may take any amount of time, but fails if it makes no
// progress for the timeout.
func (o *output) write(head []byte, frames []*wire.Buffer) error {
	o.vectors = o.vectors[:0]
	if len(head) > 0 {
		o.vectors = append(o.vectors, head)
	}
	for _, f := range frames {
		o.vectors = append(o.vectors, f.Bytes())
	}
	defer clear(o.vectors)
	if _, sealed := o.raw.(*tls.Conn); sealed {
		return o.writePieces()
	}
	o.rest = o.vectors // copy the slice header, because WriteTo modifies it
	for again := false; ; again = true {
		if err := o.arm(again); err != nil {
			return err
		}
		n, err := o.rest.WriteTo(o.raw)
		if err == nil || n == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
	}
}

// writePieces writes the vectors over TLS in small pieces. A TLS write cannot be resumed after a timeout, so each piece
// must be small enough to finish in time even on a slow link.
func (o *output) writePieces() error {
	for _, v := range o.vectors {
		for p := range slices.Chunk(v, writeBuffer) {
			if err := o.writeFlat(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeFlat writes p. It may take any amount of time, but fails if it makes no progress for o.timeout.
func (o *output) writeFlat(p []byte) error {
	for again := false; ; again = true {
		if err := o.arm(again); err != nil {
			return err
		}
		left := len(p)
		if o.socket != nil && !again && len(p) <= writeBuffer {
			n, err := o.socket.tryWrite(p)
			if p = p[n:]; err != nil || len(p) == 0 {
				return err
			}
		}
		n, err := o.raw.Write(p)
		p = p[n:]
		if err == nil || len(p) == left || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
	}
}

// DeniedError means that the node at the other end rejected the connection.
type DeniedError struct{ Reason Reject }

func (e *DeniedError) Error() string {
	s := "transport: the node refuses the connection: " + e.Reason.String()
	if h := e.Reason.hint(); h != "" {
		s += ": " + h
	}
	return s
}

// denial is the start of the message that rejects a connection. It is followed by the reason byte, and by padding up to
// the size of a frame header.
const denial = "PAXDENY1"

// RejectFiles and RejectPlain are each sent as another reason, followed by a marker byte. Nodes and clients of v0.9.0 read
// them so.
const (
	filesDenied = 1 // marker that turns RejectTotal into RejectFiles
	plainDenied = 1 // marker that turns RejectNoServer into RejectPlain
)

// denied returns a *DeniedError if p starts with a denial message, and nil otherwise.
func denied(p []byte) error {
	if len(p) <= len(denial) || !bytes.HasPrefix(p, []byte(denial)) || Reject(p[len(denial)]) >= rejects {
		return nil
	}
	why := Reject(p[len(denial)])
	if more := len(p) > len(denial)+1 && p[len(denial)+1] == 1; more && why == RejectTotal {
		why = RejectFiles
	} else if more && why == RejectNoServer {
		why = RejectPlain
	}
	return &DeniedError{why}
}

// hangUpTimeout limits the last write to a connection, and the wait for the other side to close it. It exceeds a round
// trip, because a reset may destroy data that the other side has not read yet.
const hangUpTimeout = time.Second

// deny sends the rejection reason and closes the connection.
func deny(raw net.Conn, why Reject) {
	var answer [wire.HeaderSize]byte
	copy(answer[:], denial)
	switch why {
	case RejectFiles:
		answer[len(denial)], answer[len(denial)+1] = byte(RejectTotal), filesDenied
	case RejectPlain:
		answer[len(denial)], answer[len(denial)+1] = byte(RejectNoServer), plainDenied
	default:
		answer[len(denial)] = byte(why)
	}
	raw.SetDeadline(time.Now().Add(hangUpTimeout))
	if _, err := raw.Write(answer[:]); err != nil {
		raw.Close()
		return
	}
	hangUp(raw)
}

// hangUp closes a connection without losing the data written to it. It first discards incoming bytes for a while,
// because closing a socket with unread data makes the kernel reset the connection.
func hangUp(raw net.Conn) {
	defer raw.Close()
	raw.SetDeadline(time.Now().Add(hangUpTimeout))
	if half, ok := raw.(interface{ CloseWrite() error }); ok {
		half.CloseWrite()
		io.Copy(io.Discard, io.LimitReader(raw, 1<<20))
	}
}
