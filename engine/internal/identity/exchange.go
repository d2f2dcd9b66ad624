package identity

import (
	"maps"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Exchange compares descriptors over a transport that has no handshake. The nodes send them in frames instead. A peer
// that has sent none is accepted, because its descriptor may be late. Its methods are safe for concurrent use.
type Exchange struct {
	node wire.NodeID
	fs   vfs.FS

	mu      sync.Mutex
	a       *Agreement
	heard   Levels                                   // the highest levels that a peer has presented
	stored  map[wire.NodeID]Levels                   // the levels of each peer that has answered
	refused atomic.Pointer[map[wire.NodeID]Mismatch] // replaced, never modified

	voted atomic.Bool // see Voted
}

const (
	askKey   = "ask"
	emptyKey = "empty" // the node has neither voted nor learned a value; v0.9.0 does not say so
)

// Voted records that this node has voted or has learned a value.
func (x *Exchange) Voted() { x.voted.Store(true) }

func (x *Exchange) present() transport.Details {
	return x.a.present().With(emptyKey, yes(!x.voted.Load()))
}

// NewExchange returns the Exchange of a node, which takes over a.
func NewExchange(node wire.NodeID, fs vfs.FS, a *Agreement) *Exchange {
	x := &Exchange{node: node, fs: fs, a: a, stored: map[wire.NodeID]Levels{}}
	a.offers = map[wire.NodeID]Levels{}
	a.publishLevels()
	x.refused.Store(&map[wire.NodeID]Mismatch{})
	return x
}

// Ask returns the text to send to a peer, or "" if there is nothing more to learn from it.
func (x *Exchange) Ask(peer wire.NodeID) transport.Details {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.stored[peer].Covers(x.a.Supported()) {
		return ""
	}
	return x.present().With(askKey, "yes")
}

// Answered reports whether the peer has presented a matching descriptor.
func (x *Exchange) Answered(peer wire.NodeID) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, ok := x.stored[peer]
	return ok
}

// Receive handles a peer's text, and returns the reply, or "" if it wants none. m is set if the peer is newly refused.
func (x *Exchange) Receive(peer wire.NodeID, text transport.Details) (reply transport.Details, m *Mismatch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	own, theirs, refused := x.a.Own, descriptorOf(text), maps.Clone(*x.refused.Load())
	if own[Origin] == NoOrigin || theirs[Origin] == NoOrigin {
		own[Origin] = "" // a node that has lost its data learns the origin only in a handshake
	}
	s, differs := own.Differs(theirs)
	if !x.voted.Load() || text.Get(emptyKey) != "" {
		s, differs = own.differsFromNew(theirs, x.node, peer)
	}
	if !differs {
		delete(refused, peer)
		x.a.offers[peer] = x.a.offerOf(peer, text)
		x.stored[peer] = reachedIn(text)
		x.heard = x.heard.Max(reachedIn(text).Min(x.a.Supported()))
	} else if now := (Mismatch{x.node, peer, s, own[s], theirs[s]}); refused[peer] != now {
		refused[peer], m = now, &now
		delete(x.a.offers, peer)
		delete(x.stored, peer)
	}
	x.refused.Store(&refused)
	if text.Get(askKey) != "" {
		reply = x.present()
	}
	return reply, m
}

// Offered returns the highest levels for which all members have shown their support since the last call of RaiseLevel.
// Earlier answers don't count, because nothing tells this node when a peer is rolled back.
func (x *Exchange) Offered(members []wire.NodeID) Levels {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.a.offered(x.node, members)
}

// RaiseLevel takes on the levels of the peers. If ready is set, it also raises them to those that are Offered, but not
// beyond limit. Only one goroutine may call RaiseLevel.
func (x *Exchange) RaiseLevel(members []wire.NodeID, ready bool, limit Levels) {
	x.mu.Lock()
	was := x.a.Stored
	levels := was.levels().Max(x.heard)
	if ready {
		levels = levels.Max(x.a.offered(x.node, members).Min(limit))
	}
	s := was.withLevels(levels)
	clear(x.a.offers)
	x.mu.Unlock() // a slow disk must not hold up the frames that wait for Receive
	if s != was && s.Write(x.fs, x.a.Dir) == nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.a.Stored = s
		x.a.publishLevels()
	}
}

// Levels returns the highest levels that all members have stored. Only that keeps the last release out, because no handshake
// refuses it. The level is at least the one that every member stores at its start.
func (x *Exchange) Levels(members []wire.NodeID) Levels {
	x.mu.Lock()
	defer x.mu.Unlock()
	own := x.a.Levels()
	return lowest(x.node, own, members, x.stored).Max(Levels{Level: min(own.Level, feature.Lowest)})
}

// Refuses reports whether the peer has other settings, so that its frames must be dropped.
func (x *Exchange) Refuses(peer wire.NodeID) bool {
	_, ok := (*x.refused.Load())[peer]
	return ok
}

// Mismatches returns the peers that are refused, ordered by ID.
func (x *Exchange) Mismatches() []Mismatch {
	return slices.SortedFunc(maps.Values(*x.refused.Load()), func(a, b Mismatch) int { return int(a.Peer) - int(b.Peer) })
}
