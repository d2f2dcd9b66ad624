package proxy

import (
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

const (
	chunkBytes = 16 << 10
	chunks     = 64 // maximum chunks in flight per flow; chunks x chunkBytes is the window
)

// chunk is the data from one read, together with its earliest delivery time.
type chunk struct {
	bytes []byte // backed by a pooled buffer
	at    time.Time
	reset bool // the sender reset the connection
}

var buffers = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

func (p *chunk) release() {
	if p.bytes != nil {
		buffers.Put((*[chunkBytes]byte)(p.bytes[:chunkBytes]))
		p.bytes = nil
	}
}

func newFlow(c *conn, path *Path, src *net.TCPConn) *flow {
	return &flow{conn: c, path: path, src: src, line: make(chan chunk, chunks), gone: make(chan struct{})}
}

// flow is one direction of one connection. Its reader buffers incoming data, up to the window, and its writer delivers
// that data according to the path's conditions.
type flow struct {
	conn *conn
	path *Path
	src  *net.TCPConn
	line chan chunk    // the chunks in flight; the reader closes it at the end of the stream
	gone chan struct{} // closed together with line

	// The remaining fields belong to the writer.
	timer     *time.Timer
	lostBytes bool // bytes were discarded, so the stream must not continue
	broken    bool // the receiver is gone, so the rest of the stream is dropped
}

// read queues the sender's data until the stream ends. A read error is queued as a reset, after the preceding data.
func (f *flow) read(rng *rand.Rand) {
	defer close(f.gone)
	defer close(f.line)
	var last time.Time
	for {
		buf := buffers.Get().(*[chunkBytes]byte)
		n, err := f.src.Read(buf[:])
		p := chunk{bytes: buf[:n], at: f.stamp(&last, rng), reset: err != nil && err != io.EOF}
		if n == 0 {
			p.release()
		}
		if n > 0 || p.reset {
			select {
			case f.line <- p:
			case <-f.conn.closed:
				p.release()
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// stamp returns the delivery time for a chunk that was just read. It is never earlier than the previous chunk's.
func (f *flow) stamp(last *time.Time, rng *rand.Rand) time.Time {
	c := f.path.Conditions()
	if c.Latency == 0 && c.Jitter == 0 && last.IsZero() {
		return time.Time{}
	}
	at := time.Now().Add(c.Latency)
	if c.Jitter > 0 {
		at = at.Add(time.Duration(rng.Int64N(int64(c.Jitter))))
	}
	if at.Before(*last) {
		at = *last
	}
	*last = at
	return at
}

// write delivers chunks to dst until the stream or the connection ends.
func (f *flow) write(dst *net.TCPConn) {
	f.timer = time.NewTimer(time.Hour)
	defer f.timer.Stop()
	for {
		now, changed := f.path.look()
		if f.mustReset(now) {
			f.conn.reset(f.path)
			return
		}
		select {
		case p, ok := <-f.line:
			if !ok {
				f.finish(dst)
				return
			}
			over := f.deliver(dst, &p)
			p.release()
			if over {
				return
			}
		case <-changed:
		case <-f.conn.closed:
			return
		}
	}
}

func (f *flow) mustReset(now Conditions) bool {
	return now.Cut == Refuse || f.lostBytes && now.Cut != Swallow
}

// deliver writes p to dst once the path's conditions allow it, or discards it. It returns true if the connection has
// ended.
func (f *flow) deliver(dst *net.TCPConn, p *chunk) (over bool) {
	if f.broken {
		return false
	}
	for {
		now, changed := f.path.look()
		switch {
		case f.mustReset(now):
			f.conn.reset(f.path)
			return true
		case now.Cut == Swallow:
			f.lostBytes = true
			f.path.swallowed.Add(uint64(len(p.bytes)))
			return false
		case now.Cut == Hold:
			if !f.wait(time.Time{}, changed) {
				return true
			}
			continue
		case !p.at.IsZero() && time.Until(p.at) > 0:
			if !f.wait(p.at, changed) {
				return true
			}
			continue
		}
		break
	}
	if p.reset {
		f.conn.reset(nil)
		return true
	}
	// If the path is cut during this wait, the chunk is still delivered, like a packet that is already on the wire.
	if done := f.path.reserve(len(p.bytes)); !done.IsZero() && !f.wait(done, nil) {
		return true
	}
	n, err := dst.Write(p.bytes)
	f.path.delivered.Add(uint64(n))
	// A write error means that the receiver is gone. The sender must learn that only from the end of the reverse
	// stream, because it must not find out while the reverse direction is cut.
	f.broken = err != nil
	return false
}

// wait blocks until time at, or until changed is closed. A zero at means no deadline. It returns false if the
// connection was closed.
func (f *flow) wait(at time.Time, changed <-chan struct{}) bool {
	var expired <-chan time.Time
	if !at.IsZero() {
		f.timer.Reset(time.Until(at))
		expired = f.timer.C
	}
	select {
	case <-expired:
	case <-changed:
	case <-f.conn.closed:
		return false
	}
	return true
}

// finish forwards the end of the stream once the conditions allow it.
func (f *flow) finish(dst *net.TCPConn) {
	end := chunk{}
	if f.broken || f.deliver(dst, &end) {
		return
	}
	if f.lostBytes { // the FIN was swallowed too, so wait for the reset
		for f.lostBytes {
			now, changed := f.path.look()
			if f.mustReset(now) {
				f.conn.reset(f.path)
				return
			}
			if !f.wait(time.Time{}, changed) {
				return
			}
		}
	}
	_ = dst.CloseWrite() // an error means that dst is already closed
}
