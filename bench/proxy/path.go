package proxy

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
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
	delivered, swallowed, resets atomic.Uint64 // see Stats

	mu      sync.Mutex
	now     Conditions
	changed chan struct{} // closed and replaced by each call to Set
	free    time.Time     // when the bandwidth reserved so far will have been used up
}

// NewPath returns an open path.
func NewPath() *Path { return &Path{changed: make(chan struct{})} }

// Set changes the conditions for both existing and new connections. Chunks that are already in flight keep their delay.
func (p *Path) Set(c Conditions) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now, p.free = c, time.Time{}
	close(p.changed)
	p.changed = make(chan struct{})
}

// Conditions returns the current conditions.
func (p *Path) Conditions() Conditions {
	c, _ := p.look()
	return c
}

// look returns the current conditions and a channel that is closed when they change.
func (p *Path) look() (Conditions, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now, p.changed
}

// reserve reserves bandwidth for n bytes and returns the time at which they will have been sent. It returns the zero
// time if the bandwidth is unlimited.
func (p *Path) reserve(n int) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.now.Bandwidth <= 0 {
		return time.Time{}
	}
	if now := time.Now(); p.free.Before(now) {
		p.free = now
	}
	p.free = p.free.Add(time.Duration(float64(n) / float64(p.now.Bandwidth) * 1e9))
	return p.free
}
