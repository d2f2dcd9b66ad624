package identity

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// The UUIDs of a cluster that was recovered twice. The old ones are higher, because that wins a conflict.
const (
	currentUUID uint64 = wire.FoundingMin + iota
	secondUUID
	firstUUID
)

// replay applies that cluster's data for two groups, before and after a restart. The node must never have an old UUID.
func (w *testNet) replay(p *testNode, edit func(*Config)) {
	w.t.Helper()
	for range 2 {
		for _, e := range []struct {
			uuid      uint64
			confirmed bool
		}{{firstUUID, false}, {firstUUID, true}, {secondUUID, true}, {currentUUID, true}, {secondUUID, true}} {
			if err := p.Learned(e.uuid, e.confirmed); err != nil || p.Own().Founding != currentUUID {
				w.t.Fatalf("after %+v the UUID is %x: %v", e, p.Own().Founding, err)
			}
		}
		p = w.start("restarted", p.id, p.disk, edit)
	}
	if p.Own().Flags&transport.Closed == 0 {
		w.t.Error("the UUID is not confirmed")
	}
}

// TestJoinerHasUUIDBeforeData checks that a node that joins a recovered cluster has the current UUID by the time it is
// invited, whichever nodes it has met.
func TestJoinerHasUUIDBeforeData(t *testing.T) {
	member := func(uuid uint64, flags transport.Flags) transport.Standing {
		return transport.Standing{Founding: uuid, Directory: 7, Starts: 2, Life: 1,
			Flags: flags | transport.Closed}
	}
	leader, survivor := member(currentUUID, 0), member(firstUUID, flagClaims)
	const known, unknown, other = 1, 2, 3
	for name, c := range map[string]struct {
		leader wire.NodeID
		is     transport.Standing
		first  func(*testNode)
	}{
		"leader has just restarted": {known, member(currentUUID, flagUncounted), nil},
		"leader is not configured":  {unknown, member(currentUUID, flagUncounted), nil},
		"old node dials first":      {unknown, leader, func(p *testNode) { p.Check(other, survivor) }},
		"member takes an old UUID": {known, leader, func(p *testNode) {
			p.Check(known, leader)
			p.Check(other, member(0, 0))
			p.Check(other, survivor)
			if got := p.Own().Founding; got != currentUUID {
				t.Errorf("the node follows a member to UUID %x", got)
			}
		}},
		"join began under v0.3.0": {known, leader, func(p *testNode) { p.own.uuid = currentUUID }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestNet(t)
			p := w.start("new", 4, nil, joins)
			if p.sees(known); c.first != nil {
				c.first(p)
			}
			if err := p.Check(c.leader, c.is); err != nil || !p.Invited(c.leader, invitation(p.own.directory, currentUUID), 9) {
				t.Fatalf("not invited: %v", err)
			}
			if err := p.Refounded(secondUUID); err != nil { // it restarts with only a part of the log
				t.Fatal(err)
			}
			w.replay(p, joins)
		})
	}
}

// TestRefoundedWithoutIdentity covers a directory whose identity file lacks the current UUID. Loading its snapshot gives
// it an old one, which the end of its log must replace before the node meets a peer.
func TestRefoundedWithoutIdentity(t *testing.T) {
	for _, edit := range []func(*Config){nil, joins} {
		w := newTestNet(t)
		disk := w.start("old", 1, nil, edit).disk
		if err := disk.Remove("data/standing"); err != nil {
			t.Fatal(err)
		}
		p := w.start("new", 1, disk, edit)
		if p.Learned(firstUUID, true) != nil || p.Refounded(currentUUID) != nil {
			t.Fatal("cannot save the UUID")
		}
		w.replay(p, edit)
	}
}

// TestRefoundedWithPartOfTheLog covers the first node of a cluster that was recovered twice. It has lost its log, and
// restarts when it has fetched only the first recovery. With that UUID, its peers would refuse it for good.
func TestRefoundedWithPartOfTheLog(t *testing.T) {
	w := newTestNet(t)
	a, b, _ := w.three()
	current := a.Own().Founding
	a = w.start("restarted", a.id, a.disk, nil)
	if err := a.Refounded(secondUUID); err != nil {
		t.Fatal(err)
	}
	if got := a.Own().Founding; got != current {
		t.Errorf("the UUID is %x, want %x", got, current)
	}
	w.together(a, b, true)
}

// TestJoinedPeerLendsNoUUID lets a peer that this node has met return with another, confirmed UUID. A new node may have
// taken that from another cluster, and would spread it to the members that have yet to confirm their own.
func TestJoinedPeerLendsNoUUID(t *testing.T) {
	adopts := func(x *situation) bool { return x.decide().own.uuid == otherUUID }
	vary(t, "adopts", adopts, all(peerHas(otherUUID), peerIs(closed)), nil, changes{
		"joined":    peerIs(transport.Joining),
		"never met": neverMet,
	})
}

// TestNodeWithoutUUIDIsToldToStartEmpty returns a node to a directory from before the UUID, after its peer has replaced its
// own. If the refusal blamed the peer, the operator would wait for a recovery that never comes.
func TestNodeWithoutUUIDIsToldToStartEmpty(t *testing.T) {
	blamesItself := func(x *situation) bool {
		return strings.Contains(x.decide().verdict.Error(), "move this node's data directory away")
	}
	replaced := func(x *situation) {
		x.own.uuid = 0
		x.s.Directory++
	}
	vary(t, "blames itself", blamesItself, all(replaced, peerIs(closed)), changes{"recovering": isRecovering}, changes{
		"unconfirmed peer": peerIsNot(closed),
		"empty peer":       peerIs(empty),
		"older peer": func(x *situation) {
			x.s.Directory--
			x.s.Starts--
		},
	})
}
