package proxy

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
)

// Cut specifies whether a path is cut and, if so, what happens to its bytes.
type Cut uint8

// The values of Cut.
const (
	Open    Cut = iota // bytes flow normally
	Hold               // bytes are held and delivered when the path reopens
	Swallow            // bytes are discarded, and the connection is reset when the path reopens
	Refuse             // connections are reset
)

// String returns the name of c.
func (c Cut) String() string {
	names := [...]string{"open", "hold", "swallow", "refuse"}
	if int(c) < len(names) {
		return names[c]
	}
	return fmt.Sprintf("Cut(%d)", uint8(c))
}

// Conditions are the network conditions of one path. The zero value is an open path with no delay.
type Conditions struct {
	Cut       Cut
	Latency   time.Duration // delay added to each chunk
	Jitter    time.Duration // maximum random delay added to each chunk, on top of Latency
	Bandwidth int64         // bytes per second, shared by all connections; 0 means unlimited
}

// Path is one direction between two endpoints. It is safe for concurrent use.
type Path struct {
	delivered, swallowed, resets aligned.Uint64 // see Stats

	network Network // constant

	mu      sync.Mutex
	set     Conditions    // from the last call to Set
	now     Conditions    // set on top of network
	changed chan struct{} // closed and replaced by each call to Set
	free    time.Time     // when the chunks queued so far will have been sent
	queued  uint64        // the bytes of all chunks so far
}

// NewPath returns an open path.
func NewPath() *Path { return Network{}.newPath() }

// Set changes the conditions for both existing and new connections. Chunks that are already in flight keep their delay.
// On a path of a Network, the delays add up and the lower bandwidth applies.
func (p *Path) Set(c Conditions) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.set = c
	c.Latency += p.network.RTT / 2
	if b := p.network.Bandwidth; b > 0 && (c.Bandwidth <= 0 || b < c.Bandwidth) {
		c.Bandwidth = b
	}
	if c.Bandwidth != p.now.Bandwidth {
		p.free = time.Time{}
	}
	p.now = c
	close(p.changed)
	p.changed = make(chan struct{})
}

// Conditions returns the conditions of the last call to Set.
func (p *Path) Conditions() Conditions {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.set
}

// look returns the conditions in effect and a channel that is closed when they change.
func (p *Path) look() (Conditions, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now, p.changed
}

// Sent returns the number of bytes that have left the path's queue, so its rate never exceeds the bandwidth. That
// includes bytes that are still on their way, or that a cut has stopped.
func (p *Path) Sent() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queued - min(uint64(p.now.bytesIn(max(time.Until(p.free), 0))), p.queued)
}

// transmit puts a chunk of n bytes at the end of the queue that all connections share. It returns when the chunk fits
// into the queue, and when it arrives. The zero time means at once.
//
// A connection reads its next chunk only when the last one was admitted, so busy connections take turns.
func (p *Path) transmit(n int, rng *rand.Rand) (admitted, arrival time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.now
	if p.queued += uint64(n); c.Bandwidth <= 0 && c.Latency == 0 && c.Jitter == 0 {
		return admitted, arrival
	}
	now := time.Now()
	if p.free.Before(now) {
		p.free = now
	}
	if c.Bandwidth > 0 {
		p.free = p.free.Add(time.Duration(float64(n) / float64(c.Bandwidth) * 1e9))
	}
	if p.free.Sub(now) > queueTime {
		admitted = p.free.Add(-queueTime)
	}
	if c.Jitter > 0 {
		c.Latency += time.Duration(rng.Int64N(int64(c.Jitter)))
	}
	return admitted, p.free.Add(c.Latency)
}

const (
	// queueTime is the length of a path's queue, as the time that it takes to drain. It keeps the path busy while the
	// proxy waits for a core.
	queueTime = 20 * time.Millisecond
	// A chunk holds two milliseconds of the bandwidth, within these limits in bytes. Smaller ones cost more wake-ups.
	chunkMin, chunkMax = 512, 256 << 10
	// fastest stands in for an unlimited bandwidth where a window is computed. It is 10 Gbit/s.
	fastest   = 1250e6
	windowMax = 1 << 30
)

// bytesIn returns the number of bytes that the bandwidth allows in d.
func (c Conditions) bytesIn(d time.Duration) int64 { return int64(float64(c.Bandwidth) * d.Seconds()) }

func (c Conditions) chunkBytes() int {
	if c.Bandwidth <= 0 {
		return bufferBytes
	}
	return int(min(max(c.bytesIn(2*time.Millisecond), chunkMin), chunkMax))
}

// window returns how many bytes one connection may have in flight. That is more than the path and its queue hold, so it
// only stops a sender whose bytes are not being delivered.
func (c Conditions) window() int64 {
	if c.Bandwidth <= 0 {
		c.Bandwidth = fastest
		return min(1<<20+c.bytesIn(c.Latency+c.Jitter), windowMax)
	}
	return min(8*chunkMin+c.bytesIn(c.Latency+c.Jitter+3*queueTime), windowMax)
}
