package transport

import (
	"runtime"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// flusher makes the small writes of many client connections on a few goroutines. One slot answers hundreds of
// connections at once, and a goroutine for each of them would add a quarter to the cost of the writes. A flusher never
// blocks: it leaves a write that might block to the connection's own writer goroutine.
type flusher struct {
	work func() // f.run, stored because a method value allocates at each use

	mu      sync.Mutex
	queue   []*ClientConn // each connection is listed at most once; see ClientConn.writing
	head    int           // index of the first connection in queue that no goroutine has taken
	running int
}

// connsPerFlusher is the backlog that justifies another goroutine. It is small because the next batch waits until the
// last of these clients has had its reply and has returned.
const connsPerFlusher = 4

// flushers serves all connections of the process.
var flushers flusher

func init() { flushers.work = flushers.run }

func (f *flusher) add(c *ClientConn) {
	f.mu.Lock()
	if f.head > len(f.queue)/2 {
		n := copy(f.queue, f.queue[f.head:])
		clear(f.queue[n:])
		f.queue, f.head = f.queue[:n], 0
	}
	f.queue = append(f.queue, c)
	start := f.running == 0 || len(f.queue)-f.head == f.running*connsPerFlusher && f.running < runtime.GOMAXPROCS(0)
	if start {
		f.running++
	}
	f.mu.Unlock()
	if start {
		go f.work()
	}
}

func (f *flusher) run() {
	f.mu.Lock()
	for f.head < len(f.queue) {
		c := f.queue[f.head]
		f.queue[f.head] = nil
		f.head++
		f.mu.Unlock()
		if !c.tryWriteQueued() {
			go c.writer()
		} else if c.keepWriting() {
			f.add(c)
		}
		f.mu.Lock()
	}
	f.running--
	f.mu.Unlock()
}

// tryWriteQueued writes the queued frames without blocking. It returns false if the writer goroutine must take over.
func (c *ClientConn) tryWriteQueued() bool {
	if _, bytes := c.queue.Len(); bytes > writeBuffer || c.closeAsked.Load() || c.out.arm(false) != nil {
		return false
	}
	c.framesMu.Lock()
	defer c.framesMu.Unlock()
	size := c.takeQueued()
	if size == 0 {
		return true
	}
	flat := flatten(c.frames, size)
	defer flat.Release()
	n, _ := c.out.socket.tryWrite(flat.Bytes()) // after an error, the writer tries again and reports it
	if n < size {
		c.remainder = append([]byte(nil), flat.Bytes()[n:]...)
	}
	c.written(c.frames, size, nil)
	return n == size
}

// flatten returns a new reference to a buffer that holds all frames, whose total size is given.
func flatten(frames []*wire.Buffer, size int) *wire.Buffer {
	if len(frames) == 1 {
		return frames[0].Retain()
	}
	flat := wire.Get(size)
	for _, f := range frames {
		flat.Append(f.Bytes())
	}
	return flat
}
