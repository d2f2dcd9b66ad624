package transport

import (
	"time"

	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/hidden"
)

// nodeBudget lets the engine give the transport its node's memory budget.
type nodeBudget = hidden.Field[budget.Budget]

// uploads bounds the memory of the frames that are arriving from clients.
//
// A frame is charged as its buffer grows, so a slow client holds little more than it has sent. Frames that are half
// read could fill the part and wait for each other. A frame that finds it full therefore waits for its turn to overdraw
// the part, and then finishes without another wait.
type uploads struct {
	memory    budget.Account
	overdraft chan struct{} // holds one element for each frame that may overdraw
}

// overdraftsMax is the number of frames that may overdraw at a time.
const overdraftsMax = 4

// upload is the charge of the frame that is arriving on one connection.
type upload struct {
	of        *uploads // nil if frames are not charged
	bytes     int64
	overdraws bool
}

// grow raises the charge to size bytes, and reports whether it has waited. Small frames are free, because the
// number of connections bounds them.
func (u *upload) grow(size int) (waited bool) {
	if u.of == nil || size <= readBuffer {
		return false
	}
	more := int64(size) - u.bytes
	u.bytes = int64(size)
	for ; !u.overdraws; waited = true {
		if u.of.memory.Take(more) {
			return waited
		}
		select {
		case u.of.overdraft <- struct{}{}:
			u.overdraws = true
		case <-time.After(time.Second): // the frames that overdraw may be slow, while the part has room again
		}
	}
	u.of.memory.Add(more)
	return waited
}

// end releases the charge.
func (u *upload) end() {
	if u.bytes > 0 {
		u.of.memory.Release(u.bytes)
	}
	if u.overdraws {
		<-u.of.overdraft
	}
	*u = upload{of: u.of}
}

// HasRoom reports whether the node has memory to queue a reply of the given size for this client. If not, the caller
// should answer "busy" if it still can. That keeps space for the results of commands, which Send can refuse only by
// closing the connection.
func (c *ClientConn) HasRoom(size int) bool {
	part := c.total.Part
	limit := min(part.Share(), part.Limit()) // ClientConn.totalMax follows the share
	if size <= firstReadBuffer || part.Used() < limit/2 {
		return true
	}
	return c.unwritten.Load() == 0 && (size <= writeBuffer || part.Used() < limit)
}

// charge counts size more bytes as queued, or fewer if size is negative.
func (c *ClientConn) charge(size int) {
	c.unwritten.Add(int64(size))
	c.total.Add(int64(size))
}

// fits reports whether size more bytes may be queued. A client that reads its replies always has space for small ones,
// whatever the others do.
func (c *ClientConn) fits(size int) bool {
	return c.total.Used()+int64(size) <= c.totalMax || c.total.Part != nil && c.unwritten.Load()+int64(size) <= writeBuffer
}
