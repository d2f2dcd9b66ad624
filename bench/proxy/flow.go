package proxy

import (
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/clock"
)

// chunk is the data from one read, together with its earliest delivery time. It is empty at the end of a stream.
type chunk struct {
	bytes []byte
	last  *[]byte // the buffer behind bytes, if no later chunk uses it
	at    time.Time
	reset bool // the sender reset the connection
}

// chunkOverhead is what a chunk counts toward the window beyond its bytes. It limits the number of tiny chunks.
const chunkOverhead = 64

// A buffer holds consecutive chunks of one flow, so that a small chunk in flight takes little memory. It has at least
// bufferBytes.
var buffers sync.Pool

const bufferBytes = 64 << 10

func newBuffer(chunkBytes int) *[]byte {
	if buf, ok := buffers.Get().(*[]byte); ok && len(*buf) >= chunkBytes {
		return buf
	}
	return new(make([]byte, max(chunkBytes, bufferBytes)))
}

func newFlow(c *conn, path *Path, src *net.TCPConn) *flow {
	return &flow{conn: c, path: path, src: src, added: make(chan struct{}, 1), released: make(chan struct{}, 1),
		gone: make(chan struct{}), rang: make(chan struct{}, 1)}
}

// flow is one direction of one connection. Its reader takes data as fast as the path's queue and the window allow, and
// its writer delivers that data when it is due.
type flow struct {
	conn *conn
	path *Path
	src  *net.TCPConn

	mu       sync.Mutex
	line     []chunk       // the chunks that the writer has not taken yet
	inflight aligned.Int64 // the bytes that were read and not yet released, with chunkOverhead
	added    chan struct{} // signals that line has grown
	released chan struct{} // signals that inflight has shrunk
	gone     chan struct{} // closed when the reader has added the last chunk

	// The remaining fields belong to the writer.
	taken     []chunk
	alarm     clock.Alarm // nil until the first delay; Go's timers would add up to a millisecond to each
	rang      chan struct{}
	lostBytes bool // bytes were discarded, so the stream must not continue
	broken    bool // the receiver is gone, so the rest of the stream is dropped
}

// read queues the sender's data until the stream ends. A read error is queued as a reset, after the preceding data.
func (f *flow) read(rng *rand.Rand) {
	defer close(f.gone)
	var (
		buf  *[]byte
		free []byte // the unused end of buf
	)
	pause := time.NewTimer(time.Hour)
	defer pause.Stop()
	for {
		now, _ := f.path.look()
		size := now.chunkBytes()
		if buf == nil {
			buf = newBuffer(size)
			free = *buf
		}
		n, err := f.src.Read(free[:min(len(free), size)])
		p := chunk{bytes: free[:n], reset: err != nil && err != io.EOF}
		if free = free[n:]; len(free) < size/2 || err != nil {
			p.last, buf = buf, nil
		}
		var admitted time.Time
		admitted, p.at = f.path.transmit(n, rng)
		f.inflight.Add(int64(n + chunkOverhead))
		f.mu.Lock()
		f.line = append(f.line, p)
		f.mu.Unlock()
		if await.Offer(f.added, struct{}{}); err != nil || !f.awaitRoom(admitted, pause) {
			return
		}
	}
}

// awaitRoom blocks until the last chunk was admitted to the path's queue and the window has room. Meanwhile the
// sender's socket fills up, which is its back pressure. awaitRoom returns false if the connection was closed.
func (f *flow) awaitRoom(admitted time.Time, pause *time.Timer) bool {
	if !admitted.IsZero() {
		pause.Reset(time.Until(admitted))
		select {
		case <-pause.C:
		case <-f.conn.closed:
			return false
		}
	}
	for {
		now, changed := f.path.look()
		if f.inflight.Load() < now.window() {
			return true
		}
		select {
		case <-f.released:
		case <-changed:
		case <-f.conn.closed:
			return false
		}
	}
}

// take returns the chunks that were read since the last call. The caller must release each before it calls take again.
func (f *flow) take() []chunk {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.taken)
	f.taken, f.line = f.line, f.taken[:0]
	return f.taken
}

func (f *flow) release(p *chunk) {
	if p.last != nil {
		buffers.Put(p.last)
	}
	f.inflight.Add(-int64(len(p.bytes) + chunkOverhead))
	await.Offer(f.released, struct{}{})
}

// write delivers chunks to dst until the stream or the connection ends.
func (f *flow) write(dst *net.TCPConn) {
	for ended := false; !ended; {
		now, changed := f.path.look()
		if f.mustReset(now) {
			f.conn.reset(f.path)
			return
		}
		select {
		case <-f.added:
		case <-f.gone:
			ended = true
		case <-changed:
		case <-f.conn.closed:
			return
		}
		for _, p := range f.take() {
			if f.deliver(dst, &p) {
				return
			}
			f.release(&p)
		}
	}
	if !f.broken {
		f.finish(dst)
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
	if len(p.bytes) == 0 {
		return false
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
	for at.IsZero() || time.Until(at) > 0 {
		if !at.IsZero() {
			if f.alarm == nil {
				f.alarm = clock.NewAlarm(func() { await.Offer(f.rang, struct{}{}) })
			}
			f.alarm.Set(time.Until(at))
		}
		select {
		case <-f.rang:
		case <-changed:
			return true
		case <-f.conn.closed:
			return false
		}
	}
	return true
}

// stopAlarm must be called when the writer is done.
func (f *flow) stopAlarm() {
	if f.alarm != nil {
		f.alarm.Close()
	}
}

// finish forwards the end of the stream, whose empty chunk has been delivered.
func (f *flow) finish(dst *net.TCPConn) {
	for f.lostBytes { // the FIN was swallowed too, so wait for the reset
		now, changed := f.path.look()
		if f.mustReset(now) {
			f.conn.reset(f.path)
			return
		}
		if !f.wait(time.Time{}, changed) {
			return
		}
	}
	_ = dst.CloseWrite() // an error means that dst is already closed
}
