package transport

import (
	"encoding/binary"

	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// direct is a connection's state for direct writes, which bypass fastrpc's worker goroutine. When little data is
// queued, the goroutine that calls Send writes the data itself, with one non-blocking write. Going through the worker
// would wake another goroutine, and usually another thread, for every frame. Those wake-ups would make up a third of
// the cost of a command's round trip, not counting the disk.
//
// Bytes that the kernel does not accept are saved in the remainder field. The sender then calls slot.arm, which makes
// the worker write those bytes before anything else.
//
// Invariant: only the holder of link.writing writes to the connection, so messages are never interleaved. fastrpc never
// writes on its own. Its handshake is discarded by peerOut.Write, and the request ID that it adds to a message stays
// buffered until link.write flushes it.
type direct struct {
	flat      []byte      // buffer for the encoded message
	remainder []byte      // the part of d.flat that is not written yet; guarded by link.writing
	behind    atomic.Bool // true while remainder is not empty
}

// flatMax is the maximum capacity that a connection retains for direct.flat or direct.remainder.
const flatMax = 4 * writeBuffer

// writeDirect tries to write the queued frames on the calling goroutine. If it returns false, data remains to be
// written, and the caller must call slot.arm so that fastrpc writes it.
func (l *link) writeDirect() bool {
	c := l.slot.conn.Load() // may belong to another link if l has been closed
	if c == nil || c.link != l || c.out.socket == nil || c.direct.behind.Load() {
		return false
	}
	if _, bytes := l.queue.Len(); bytes > writeBuffer-8 || !l.writing.TryLock() {
		return false
	}
	defer l.writing.Unlock()
	d := &c.direct
	if d.behind.Load() || c.out.arm(false) != nil {
		return false
	}
	frames := l.queue.Swap(l.spare)
	l.spare = frames
	if len(frames) == 0 {
		return true // another goroutine has already taken the frames
	}
	d.flat = binary.LittleEndian.AppendUint32(append(d.flat[:0], 0, 0, 0, 0), uint32(len(frames)))
	for _, f := range frames {
		d.flat = append(d.flat, f.Bytes()...)
	}
	wrote, err := c.out.socket.tryWrite(d.flat)
	if err != nil {
		c.raw.Close() // fastrpc's reader notices this and cleans up
		l.dropQueued(frames, DropDisconnected)
		return true
	}
	l.wrote(frames, len(d.flat))
	if wrote < len(d.flat) {
		d.remainder = append(d.remainder[:0], d.flat[wrote:]...)
		// Set the flag before the caller asks fastrpc to write (slot.arm). That call does nothing if fastrpc is just
		// finishing an earlier write. In that case slot.released sees the flag and schedules another write.
		d.behind.Store(true)
	}
	if cap(d.flat) > flatMax { // other senders added frames after the size check
		d.flat = make([]byte, 0, writeBuffer)
	}
	return !d.behind.Load()
}

// writeRemainder writes the bytes left over from a partial direct write. The caller must hold link.writing.
func (c *peerOut) writeRemainder() error {
	d := &c.direct
	if !d.behind.Load() {
		return nil
	}
	err := c.out.writeFlat(d.remainder)
	if d.remainder = d.remainder[:0]; cap(d.remainder) > flatMax {
		d.remainder = nil
	}
	d.behind.Store(false)
	return err
}

// wrote counts frames as sent and releases them.
func (l *link) wrote(frames []*wire.Buffer, bytes int) {
	for _, f := range frames {
		f.Release()
	}
	l.t.count.framesSent.Add(uint64(len(frames)))
	l.t.count.bytesSent.Add(uint64(bytes))
}
