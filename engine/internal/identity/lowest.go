package identity

import (
	"errors"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// A build works beside the last release only, whose level is feature.Lowest. The handshake refuses an older build, so a
// cluster below that level does not wait for the usual rise, which needs every member.
//
// A node stores the lowest level when it first admits a peer. Until then, it can be rolled back, and an old cluster that it
// refuses keeps running. If it stored the level at its start, those peers would consider themselves outdated. Only a node
// that needs no admitted peer in order to write stores it at its start; see StoreLowest.

// checkBuild refuses a peer whose build does not support the lowest level.
func checkBuild(peer wire.NodeID, s transport.Standing) error {
	if supportedIn(s.Details).Level < feature.Lowest {
		return transport.RefuseOldBuild(peer)
	}
	return nil
}

// countForOldBuild counts this start if a refused peer has found no fault with it. v0.2.0 records the count that it is
// shown, and would take this node's next start for an older copy.
func (d *decision) countForOldBuild(s transport.Standing) {
	if s.Details == "" && s.Flags&verdicts == transport.Judges {
		d.judged()
	}
}

// floor returns the level that node self must store before it writes to the log.
//
// A typed node stores only the level of the entries that this build always writes, and then takes the usual rise. Its
// schema must not be recorded before every member has checked its build. An auxiliary node does the same, because it
// cannot know which state machine the others run.
func (a *Agreement) floor(self wire.NodeID) int {
	if a.schema != "" || a.Own.isAuxiliary(self) {
		return feature.OwnKinds
	}
	return feature.Lowest
}

// StoreLowest stores the lowest level on a node that can write without a peer.
func (b *Registry) StoreLowest() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.c.Descriptor.Stored
	s.Level = max(s.Level, b.c.Descriptor.floor(b.node))
	err := b.store(s)
	b.publishDescriptor(false)
	return err
}

// StoreLowest stores the lowest level on a node whose transport has no handshake.
func (x *Exchange) StoreLowest() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.a.Stored
	s.Level = max(s.Level, x.a.floor(x.node))
	err := x.a.store(x.fs, s)
	x.a.publishLevels()
	return err
}

// The rest of this file deals with v0.9.0, which supports the lowest level but may run below it.

// holdWait is how long a starting node waits to hear whether a member holds the cluster below the lowest level, and how
// long it remembers that. A refused peer retries far more often.
const holdWait = 2 * time.Second

// hold is what a node knows about members that keep the cluster below the lowest level.
type hold struct {
	since time.Time            // the first handshake; a long start must not use up the wait
	seen  map[wire.NodeID]bool // the members that have presented an identity
	by    wire.NodeID
	at    time.Time // when node by last showed its hold
}

// checkHold refuses the peers of a cluster that an operator holds below the lowest level. The hold is meant to keep the way
// back open, and any peer that this node admitted would take the lowest level from it and pass it on.
func (b *Registry) checkHold(v view, s transport.Standing) error {
	reachedByPeer := reachedIn(s.Details).Level >= feature.Lowest
	reachedHere := v.stored.Level >= feature.Lowest && (!b.empty || !hasData(s))
	reached := reachedHere || reachedByPeer && hasData(s)
	if reached || !v.described || b.foreign(s) {
		return nil
	}
	h := &b.hold
	if h.since.IsZero() {
		h.since = time.Now()
	}
	if v.knows {
		h.seen[v.peer] = true
	}
	if checkBuild(v.peer, s) != nil {
		return nil // compare reports that
	}
	if !reachedByPeer && s.Details.Get(holdsKey) == holdReasons[Holding] {
		h.by = v.peer
		h.at = time.Now()
	}
	if h.by != 0 && time.Since(h.at) < holdWait {
		return transport.Refuse(transport.RejectVersion, "node %d holds the upgrade back below level %d, at which this "+
			"build cannot run: restart it without --hold-upgrade (Config.HoldUpgrade), or stop all nodes and upgrade them "+
			"together", h.by, feature.Lowest)
	}
	if time.Since(h.since) >= holdWait {
		return nil
	}
	for _, m := range v.Members.All() {
		if m.Node != b.node && !h.seen[m.Node] {
			return ErrWait
		}
	}
	return nil
}

// errLevelRose ends a handshake in which this node has shown a lower level than it has now. v0.9.0 takes the lowest level
// only from a peer, and must have it before it accepts entries of that level.
var errLevelRose = errors.New("engine: the level has risen during the handshake, which is therefore repeated")

// missedRise reports whether the peer with identity s needs another handshake, after this node's level has risen from was.
func (a *Agreement) missedRise(was int, s transport.Standing) bool {
	rose := a.Stored.Level > max(was, reachedIn(s.Details).Level)
	return rose && supportedIn(s.Details).Level < Level
}
