package transport

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/internal/clock"
	"github.com/paxbench/paxbench/wire"
)

// Loopback is an in-process network for tests and single-process clusters. It passes frames by reference, without
// copying. Each link has its own goroutine and, unless faults are injected (see Fault), delivers frames immediately and
// in order.
type Loopback struct {
	seed uint64

	mu      sync.RWMutex
	nodes   map[wire.NodeID]*loopNode
	starts  map[wire.NodeID]uint64 // starts per node; part of the random seed, so faults differ after a restart
	rules   map[linkKey]linkRule
	general linkRule // applies to links that have no entry in rules
	filter  func(from, to wire.NodeID, f *wire.Buffer) bool

	duplicates bool // some Fault has had a nonzero Duplicate
}

type linkKey struct{ from, to wire.NodeID }

// NewLoopback returns a network without nodes or faults. With the same seed and the same sends, a link makes the same
// fault decisions. The arrival time of a delayed frame still depends on the clock and the scheduler.
func NewLoopback(seed uint64) *Loopback {
	return &Loopback{
		seed:   seed,
		nodes:  make(map[wire.NodeID]*loopNode),
		starts: make(map[wire.NodeID]uint64),
		rules:  make(map[linkKey]linkRule),
	}
}

// Node returns the transport of node id, ready for Serve. After that transport is closed, calling Node again simulates
// a restart.
func (l *Loopback) Node(id wire.NodeID) Transport {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id == 0 || l.nodes[id] != nil {
		panic("BUG: transport: loopback node 0, or a node that is still open")
	}
	l.starts[id]++
	n := &loopNode{net: l, id: id, start: l.starts[id], links: make(map[wire.NodeID]*loopLink)}
	l.nodes[id] = n
	return n
}

// Close closes every node.
func (l *Loopback) Close() error {
	l.mu.RLock()
	nodes := slices.Collect(maps.Values(l.nodes))
	l.mu.RUnlock()
	for _, n := range nodes {
		n.Close()
	}
	return nil
}

func (l *Loopback) node(id wire.NodeID) *loopNode {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.nodes[id]
}

// loopNode is the Transport of one node of a Loopback.
type loopNode struct {
	net   *Loopback
	id    wire.NodeID
	start uint64
	count counters

	// The handling lock is held for reading during each call to the handler. Close takes it for writing, so that no
	// call outlives Close.
	handling sync.RWMutex
	handler  func(from wire.NodeID, f *wire.Buffer)
	stopped  bool // set by Close; guarded by handling

	mu     sync.RWMutex
	links  map[wire.NodeID]*loopLink
	closed bool // guarded by mu
}

// Send implements Transport.
func (n *loopNode) Send(to wire.NodeID, f *wire.Buffer) bool {
	l := n.link(to)
	if l == nil {
		return n.count.discard(f, DropUnknown)
	}
	return l.send(f)
}

// link returns the link to a node, and creates it if necessary. It returns nil if the node has never existed.
func (n *loopNode) link(to wire.NodeID) *loopLink {
	n.mu.RLock()
	l := n.links[to]
	closed := n.closed
	n.mu.RUnlock()
	if l != nil || closed || to == n.id {
		return l
	}
	n.net.mu.RLock() // held until the link is registered, so that no change of faults can miss it
	defer n.net.mu.RUnlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed || n.links[to] != nil || n.net.starts[to] == 0 {
		return n.links[to]
	}
	l = newLoopLink(n, to, n.net.ruleOf(linkKey{n.id, to}))
	n.links[to] = l
	go l.run()
	return l
}

// Serve implements Transport.
func (n *loopNode) Serve(h func(from wire.NodeID, f *wire.Buffer)) error {
	n.handling.Lock()
	defer n.handling.Unlock()
	switch {
	case n.stopped:
		return ErrClosed
	case n.handler != nil:
		return errServing
	}
	n.handler = h
	return nil
}

// Close implements Transport. It must not be called from a handler.
func (n *loopNode) Close() error {
	n.handling.Lock()
	n.stopped = true
	n.handling.Unlock()

	n.mu.Lock()
	links := n.links
	if n.closed {
		links = nil
	}
	n.closed = true
	n.mu.Unlock()
	for _, l := range links {
		close(l.done)
		<-l.finished
	}
	n.net.mu.Lock()
	if n.net.nodes[n.id] == n {
		delete(n.net.nodes, n.id)
	}
	n.net.mu.Unlock()
	return nil
}

// Stats implements Transport.
func (n *loopNode) Stats() Stats { return n.count.stats() }

// Duplicates is the optional method of Transport.
func (n *loopNode) Duplicates() bool {
	n.net.mu.Lock()
	defer n.net.mu.Unlock()
	return n.net.duplicates
}

// CarriesPieces is the optional method of Transport. While there is a Filter, frames stay in one piece, so that it sees
// what they are.
func (n *loopNode) CarriesPieces(wire.NodeID) bool {
	n.net.mu.RLock()
	defer n.net.mu.RUnlock()
	return n.net.filter == nil
}

// DialState tells the engine that a closed node would refuse a connection.
func (n *loopNode) DialState(to wire.NodeID) wire.DialState {
	if n.net.node(to) == nil {
		return wire.DialRefused
	}
	return wire.DialUnknown
}

// deliver passes f and its reference to the handler. If the node is not serving, it returns false and the caller keeps
// the reference.
func (n *loopNode) deliver(from wire.NodeID, f *wire.Buffer) bool {
	n.handling.RLock()
	defer n.handling.RUnlock()
	if n.stopped || n.handler == nil {
		return false
	}
	n.count.framesReceived.Add(1)
	n.count.bytesReceived.Add(uint64(f.Len()))
	n.handler(from, f)
	return true
}

// loopLink carries frames in one direction between two nodes.
type loopLink struct {
	node     *loopNode // the sender
	to       wire.NodeID
	queue    *batching.Mailbox[packet]
	done     chan struct{}
	finished chan struct{}

	mu      sync.Mutex // guards decider, and keeps its decisions in the order of the sends
	decider faultDecider

	held []packet // delayed frames, ordered by due time and then by arrival; used only by run
}

// packet is a frame in flight.
type packet struct {
	f   *wire.Buffer
	due int64 // delivery time on the monotonic clock, or 0 for immediately
}

// The limits of a loopback link's queue.
const (
	loopItemsMax = 1 << 16
	loopBytesMax = 256 << 20
)

func newLoopLink(n *loopNode, to wire.NodeID, r linkRule) *loopLink {
	l := &loopLink{
		node: n, to: to,
		queue:    batching.NewMailbox[packet](loopItemsMax, loopBytesMax),
		done:     make(chan struct{}),
		finished: make(chan struct{}),
	}
	l.decider.rng = rand.New(rand.NewPCG(n.net.seed, uint64(n.id)<<40|uint64(to)<<16|n.start&0xffff))
	l.decider.rule = r
	return l
}

// send applies the link's faults to f and queues it. It consumes the caller's reference.
func (l *loopLink) send(f *wire.Buffer) bool {
	size := f.Len()
	l.node.net.mu.RLock()
	filter := l.node.net.filter
	l.node.net.mu.RUnlock()
	if filter != nil && !filter(l.node.id, l.to, f) {
		return l.node.count.discard(f, DropFault)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	copies, dues := l.decider.next(size)
	if copies == 0 {
		return l.node.count.discard(f, DropFault)
	}
	if copies == 2 && !l.queue.Put(packet{f.Retain(), dues[1]}, size) {
		l.node.count.discard(f, l.full())
	}
	if !l.queue.Put(packet{f, dues[0]}, size) {
		return l.node.count.discard(f, l.full())
	}
	l.node.count.framesSent.Add(uint64(copies))
	l.node.count.bytesSent.Add(uint64(copies * size))
	return true
}

// full returns the reason why the queue rejected a frame.
func (l *loopLink) full() Drop {
	if l.queue.Closed() {
		return DropClosed
	}
	return DropFull
}

// run delivers frames until the sending node closes.
func (l *loopLink) run() {
	defer close(l.finished)
	var batch []packet
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		var ring <-chan time.Time
		if len(l.held) > 0 {
			timer.Reset(time.Duration(l.held[0].due - monotonic()))
			ring = timer.C
		}
		select {
		case <-l.done:
			for _, p := range append(l.queue.Close(), l.held...) {
				l.node.count.discard(p.f, DropClosed)
			}
			return
		case <-ring:
		case <-l.queue.Wait():
		}
		batch = l.queue.Swap(batch)
		for _, p := range batch {
			if p.due == 0 && len(l.held) == 0 {
				l.deliver(p)
			} else {
				after := sort.Search(len(l.held), func(i int) bool { return l.held[i].due > p.due })
				l.held = slices.Insert(l.held, after, p)
			}
		}
		for now := monotonic(); len(l.held) > 0 && l.held[0].due <= now; {
			l.deliver(l.held[0])
			l.held = l.held[1:]
		}
	}
}

// deliver delivers p, or drops it if the link has been cut or the receiver is not serving.
func (l *loopLink) deliver(p packet) {
	l.mu.Lock()
	cut := l.decider.rule.cut
	l.mu.Unlock()
	if cut {
		l.node.count.discard(p.f, DropFault)
		return
	}
	if dst := l.node.net.node(l.to); dst == nil || !dst.deliver(l.node.id, p.f) {
		l.node.count.discard(p.f, DropDown)
	}
}

// monotonic returns the monotonic time in nanoseconds. It never returns 0, so 0 can mean "unset".
func monotonic() int64 { return clock.Now() }
