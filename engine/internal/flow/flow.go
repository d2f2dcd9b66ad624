// Package flow is the flow control between a node and its peers. It sits on top of any Transport, and
// docs/internals/flow-control.md explains it.
//
// Frames that carry values are bulk frames. They wait in one queue per peer, and enter the transport only as fast as the
// link carries them (sender.go, window.go). A large one is cut into pieces, which the peer joins (receiver.go). All other
// frames go to the transport at once, and so overtake the queue.
//
// The package never resends a frame. It tells the protocol what a link still holds (State), so that the protocol need
// not guess. It has no goroutine or timer: Send and State do what is due, and heartbeats keep them coming.
package flow

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Transport is the part of transport.Transport that this package uses.
type Transport interface {
	Send(to wire.NodeID, f *wire.Buffer) bool
}

// Config configures the links of one node. All fields but CarriesPieces and Memory are required.
type Config struct {
	Cluster   wire.ClusterID
	Node      wire.NodeID
	Transport Transport
	Now       func() int64 // nanoseconds from any origin

	// CarriesPieces reports whether Piece and Receipt frames may be sent to a peer. If it is nil, they may.
	CarriesPieces func(to wire.NodeID) bool

	Memory *budget.Part // for the queues; it also limits the windows

	PieceBytes int    // size of the smallest piece
	First      uint64 // random start of the numbers of marks and frames, so that a restarted node reuses none
}

// Links holds a node's links to its peers. It is safe for concurrent use.
type Links struct {
	c   Config
	mu  sync.Mutex // serializes additions to all
	all atomic.Pointer[map[wire.NodeID]*link]
}

// link is both directions between this node and a peer.
type link struct {
	sender
	receiver
}

// linksMax bounds the links. Frames to further nodes bypass flow control.
const linksMax = 4 * wire.NodesMax

// New returns the links of a node.
func New(c Config) *Links {
	ls := &Links{c: c}
	ls.all.Store(&map[wire.NodeID]*link{})
	return ls
}

// link returns the link to a peer, and creates it if necessary. It returns nil if there are too many.
func (ls *Links) link(peer wire.NodeID) *link {
	if l := (*ls.all.Load())[peer]; l != nil {
		return l
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	all := maps.Clone(*ls.all.Load())
	if all[peer] == nil && len(all) < linksMax {
		first := ls.c.First % (wire.SlotMax / 2)
		all[peer] = &link{sender: sender{c: &ls.c, to: peer, window: newWindow(&ls.c), lastMark: first,
			lastFrame: first, markAt: math.MinInt64 / 2, waiting: budget.Account{Part: ls.c.Memory}}}
		ls.all.Store(&all)
	}
	return all[peer]
}

// KindOf returns the kind of a frame.
func KindOf(f *wire.Buffer) wire.Kind { return wire.Kind(f.Bytes()[5]) }

// isBulk reports whether frames of kind k may carry values.
func isBulk(k wire.Kind) bool {
	switch k {
	case wire.KindAccept, wire.KindLearn, wire.KindPromise, wire.KindHealReply, wire.KindSnapChunk, wire.KindForward:
		return true
	}
	return false
}

// emptyPromiseBytes is the size of a promise without votes, but with a few incarnations.
const emptyPromiseBytes = 160

// overtakes reports whether f passes the queue. An empty promise does, or an election would wait for the values of all
// other groups.
func overtakes(f *wire.Buffer) bool {
	k := KindOf(f)
	return !isBulk(k) || (k == wire.KindPromise || k == wire.KindHealReply) && f.Len() <= emptyPromiseBytes
}

// Send is like Transport.Send. Bulk frames keep their order.
func (ls *Links) Send(to wire.NodeID, f *wire.Buffer) bool {
	l := ls.link(to)
	if l == nil {
		return ls.c.Transport.Send(to, f)
	}
	return l.send(f, len(*ls.all.Load()))
}

// Receive takes a frame from the transport, and the reference to it. It returns the frame that the node must handle, or
// nil if there is none.
func (ls *Links) Receive(from wire.NodeID, f *wire.Buffer) (*wire.Buffer, error) {
	if f.Len() < wire.HeaderSize {
		return f, nil
	}
	kind := KindOf(f)
	if kind != wire.KindPiece && kind != wire.KindReceipt {
		if l := (*ls.all.Load())[from]; l != nil && !isBulk(kind) {
			set(&l.prompt)
		} else if f.Len() >= ls.c.PieceBytes {
			ls.Arriving(from)
		}
		return f, nil
	}
	defer f.Release()
	var m wire.Message
	l := ls.link(from)
	if err := wire.DecodeMessage(f, &m); err != nil || l == nil {
		return nil, err
	}
	now := ls.c.Now()
	set(&l.prompt)
	if kind == wire.KindReceipt {
		l.onReceipt(&m, now)
		return nil, nil
	}
	if len(m.Data) > 0 || m.Span > 0 {
		l.moved.Store(now)
		l.pieceAt.Store(now)
	}
	whole, err := l.join(&m, ls.c.Cluster, now)
	l.sendReceipt(m.Slot, now)
	return whole, err
}

// set sets a flag, without a write if it is set already.
func set(flag *atomic.Bool) {
	if !flag.Load() {
		flag.Store(true)
	}
}

// Arriving notes that bytes of a large frame have arrived from a peer. If nothing else has arrived for a while, the link
// has become slower than the peer believes, and its heartbeats wait behind such frames. Both sides must know that.
func (ls *Links) Arriving(from wire.NodeID) {
	l, now := ls.link(from), ls.c.Now()
	switch {
	case l == nil:
	case l.prompt.Swap(false):
		l.promptAt.Store(now)
	case elapsed(now, l.promptAt.Load(), markEvery):
		l.moved.Store(now)
		if elapsed(now, l.receiptAt.Load(), markEvery) && l.paced() {
			l.sendReceipt(0, now)
		}
	}
}

func (l *link) sendReceipt(mark wire.Slot, now int64) {
	l.receiptAt.Store(now)
	l.c.Transport.Send(l.to, l.encode(&wire.Message{Kind: wire.KindReceipt, Slot: mark, Round: l.broken.Load()}))
}

// State describes the link to a peer. The zero value stands for a link of which nothing is known.
type State struct {
	Window    int           // bytes that may be in flight; 0 if the peer has no flow control
	Backlog   int           // bytes of the bulk frames that are queued or in flight
	Bandwidth int           // bytes per second that the link is known to carry
	RoundTrip time.Duration // on an idle link
	Held      time.Duration // age of the oldest frame in Backlog
	PeerHeld  time.Duration // age of the oldest frame that the peer is still sending, or 0

	// Busy means that bulk data is moving on the link, in either direction. The peer is up, but its frames may be late.
	Busy bool
}

// busyFor is how long a link counts as busy after its last progress. It covers a piece on a link of 1 Mbit/s.
// State adds the round trip, for which a sender with a full window pauses. It caps that, because the estimate may be stale.
const busyFor = 150 * time.Millisecond

// State returns the state of the link to a peer at time now.
func (ls *Links) State(peer wire.NodeID, now int64) State {
	l := (*ls.all.Load())[peer]
	if l == nil {
		return State{}
	}
	s := l.state(now)
	moved, pause := l.moved.Load(), busyFor+min(s.RoundTrip, 2*busyFor)
	s.Busy = moved != 0 && !elapsed(now, moved, pause)
	if at := l.pieceAt.Load(); at != 0 && !elapsed(now, at, pause) {
		s.PeerHeld = time.Duration(max(now-l.queuedAt.Load(), 0))
	}
	return s
}

// Delivered returns the total bytes of the bulk frames that a peer has acknowledged, or that were given up as lost.
func (ls *Links) Delivered(peer wire.NodeID) int64 {
	l := (*ls.all.Load())[peer]
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked
}

// Restart empties the link to a peer, and gives it its first window again. The caller drops the connection.
func (ls *Links) Restart(peer wire.NodeID) {
	if l := (*ls.all.Load())[peer]; l != nil {
		l.discard(false) // or later slots would cross the link before the lost ones
		l.mu.Lock()
		defer l.mu.Unlock()
		l.window.shrink(firstPieces * ls.c.PieceBytes)
		l.forget()
	}
}

// Discard drops all queued frames.
func (ls *Links) Discard() { ls.each(func(l *link) { l.discard(false) }) }

// Close releases all frames. The transport must have stopped delivering.
func (ls *Links) Close() {
	ls.each(func(l *link) {
		l.discard(true)
		l.abandon()
	})
}

func (ls *Links) each(fn func(*link)) {
	all := *ls.all.Load()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		fn(all[id])
	}
}

// elapsed reports whether d lies between two times. Either may be the later one, because goroutines read the clock
// before they take a lock, and a simulated clock may jump back.
func elapsed(now, since int64, d time.Duration) bool { return max(now-since, since-now) >= int64(d) }
