package transport

import (
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// counters holds the atomic counters behind Stats. Hot paths update them once per batch of frames.
type counters struct {
	framesSent, bytesSent         aligned.Uint64
	framesReceived, bytesReceived aligned.Uint64

	clientFramesSent, clientBytesSent         aligned.Uint64
	clientFramesReceived, clientBytesReceived aligned.Uint64

	connects, disconnects, dialErrors aligned.Uint64

	dropped  [drops]aligned.Uint64
	rejected [rejects]aligned.Uint64
}

func (c *counters) drop(d Drop, n int) { c.dropped[d].Add(uint64(n)) }

func (c *counters) reject(r Reject) { c.rejected[r].Add(1) }

func (c *counters) stats() Stats {
	s := Stats{
		FramesSent: c.framesSent.Load(), BytesSent: c.bytesSent.Load(),
		FramesReceived: c.framesReceived.Load(), BytesReceived: c.bytesReceived.Load(),
		ClientFramesSent: c.clientFramesSent.Load(), ClientBytesSent: c.clientBytesSent.Load(),
		ClientFramesReceived: c.clientFramesReceived.Load(), ClientBytesReceived: c.clientBytesReceived.Load(),
		Connects: c.connects.Load(), Disconnects: c.disconnects.Load(), DialErrors: c.dialErrors.Load(),
	}
	for i := range s.Dropped {
		s.Dropped[i] = c.dropped[i].Load()
	}
	for i := range s.Rejected {
		s.Rejected[i] = c.rejected[i].Load()
	}
	return s
}

// discard counts f as dropped and releases it. It returns false, which is the result of a Send that drops its frame.
func (c *counters) discard(f *wire.Buffer, d Drop) bool {
	c.drop(d, 1)
	f.Release()
	return false
}
