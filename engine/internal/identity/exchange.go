package identity

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// Exchange compares descriptors over a transport that has no handshake. The nodes send them in frames instead. A peer
// that has sent none is accepted, because it may run an older build. Its methods are safe for concurrent use.
type Exchange struct {
	node wire.NodeID
	fs   vfs.FS

	mu      sync.Mutex
	a       *Agreement
	refused atomic.Pointer[map[wire.NodeID]Mismatch] // replaced, never modified
}

const askKey = "ask"

// NewExchange returns the Exchange of a node, which takes over a.
func NewExchange(node wire.NodeID, fs vfs.FS, a *Agreement) *Exchange {
	x := &Exchange{node: node, fs: fs, a: a}
	a.supports = map[wire.NodeID]int{}
	a.level.Store(int32(a.Stored.Level))
	x.refused.Store(&map[wire.NodeID]Mismatch{})
	return x
}

// Ask returns the text to send to a peer that has not presented its descriptor yet, or "" if it has.
func (x *Exchange) Ask(peer wire.NodeID) transport.Details {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.a.supports[peer] > 0 {
		return ""
	}
	return x.a.present().With(askKey, "yes")
}

// Receive handles a peer's text, and returns the reply, or "" if it wants none. m is set if the peer is newly refused.
func (x *Exchange) Receive(peer wire.NodeID, text transport.Details) (reply transport.Details, m *Mismatch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	own, theirs, refused := x.a.Own, descriptorOf(text), maps.Clone(*x.refused.Load())
	own[Origin] = "" // an empty node learns the origin only in a handshake
	if s, differs := own.Differs(theirs); !differs {
		delete(refused, peer)
		x.a.supports[peer] = numberIn(text, supportsKey)
		x.raise(min(numberIn(text, levelKey), Level))
	} else if now := (Mismatch{x.node, peer, s, own[s], theirs[s]}); refused[peer] != now {
		refused[peer], m = now, &now
		delete(x.a.supports, peer)
	}
	x.refused.Store(&refused)
	if text.Get(askKey) != "" {
		reply = x.a.present()
	}
	return reply, m
}

// raise raises the level, unless it cannot be stored.
func (x *Exchange) raise(level int) {
	if s := x.a.Stored; s.Level < level {
		if s.Level = level; s.Write(x.fs, x.a.Dir) == nil {
			x.a.Stored = s
			x.a.level.Store(int32(level))
		}
	}
}

// RaiseLevel is like Registry.RaiseLevel.
func (x *Exchange) RaiseLevel(members []wire.NodeID) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.a.allSupport(x.node, members) {
		x.raise(Level)
	}
	return x.a.Level() == Level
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
