package admission

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/base/feature"
	"github.com/paxbench/paxbench/wire"
)

func (f *fixture) expectKinds(want ...wire.Kind) {
	f.t.Helper()
	if !slices.EqualFunc(f.sent, want, func(m wire.Message, k wire.Kind) bool { return m.Kind == k }) {
		f.t.Errorf("level %d: sent %+v, want %v", f.EntryLevel(), f.sent, want)
	}
}

// TestKindsFollowTheLevel checks that a node sends only what every build at its level can read, and that a difference of
// the hashes is found in either encoding.
func TestKindsFollowTheLevel(t *testing.T) {
	for level, want := range map[int][]wire.Kind{
		1: {wire.KindSeen}, 2: {wire.KindSeen, wire.KindSnapChunk}, 3: {wire.KindInvite, wire.KindHashes},
	} {
		f := newFixture(t, 2, Config{RunID: 1, Descriptor: atLevel(level)})
		f.g.leader = 1
		f.g.applied = 5
		f.g.members.Senders = []wire.NodeID{1, 2, 4}
		f.Invite(4, 7)
		f.run(time.Second)
		f.expectKinds(want...)

		peer := newFixture(t, 2, Config{Node: 2, RunID: 2, Descriptor: atLevel(level)})
		peer.g.applied = 5
		peer.g.hash = 1
		peer.run(time.Minute) // group 2 has no data, and sends nothing even in its idle round
		f.deliver(peer)
		if rounds := len(want) - 1; peer.Divergent() != rounds || len(peer.sent) != 2*rounds {
			t.Errorf("level %d: %d divergent replicas, and %d messages", level, peer.Divergent(), len(peer.sent))
		}
	}
}

// TestDescriptorKindFollowsThePeer checks that a node without a handshake uses the newer kind only for a peer that has
// shown its level. An older build would never learn the node's settings.
func TestDescriptorKindFollowsThePeer(t *testing.T) {
	for level, want := range map[int]wire.Kind{2: wire.KindSnapChunk, 3: wire.KindDescriptor} {
		f := newFixture(t, 2, Config{Descriptor: atLevel(3)})
		peer := newFixture(t, 2, Config{Node: 2, Descriptor: atLevel(level)})
		peer.run(1)
		peer.expectKinds(wire.KindSnapChunk)
		peer.deliver(f)
		f.expectKinds(want)
		f.deliver(peer)
		f.run(1)
		if ok, _ := peer.ServesChanges(1); !ok || f.EntryLevel() != level {
			t.Errorf("peer at level %d: answered: %v, entries of level %d", level, ok, f.EntryLevel())
		}
	}
}

// TestSpeedFollowsThePeersBuild rolls a peer back to a build that would reject Speed frames.
func TestSpeedFollowsThePeersBuild(t *testing.T) {
	f := newFixture(t, 2, Config{Descriptor: atLevel(3)})
	peer := newFixture(t, 2, Config{Node: 2, Descriptor: atLevel(3)})
	current := peer.exchange.Ask(1)
	older := transport.Details(strings.Replace(string(current), "speed yes\n", "", 1))
	if f.ReadsSpeed(2) {
		t.Error("an unknown build counts as reading Speed frames")
	}
	for i, text := range []transport.Details{current, older} {
		f.receiveDescriptor(2, text)
		if got := f.ReadsSpeed(2); got != (i == 0) {
			t.Errorf("ReadsSpeed is %v after %q", got, text)
		}
	}
}

// TestNoSpeedWhileRollbackIsSilent checks that no Speed frame goes to a peer that may return with a build without descriptors.
func TestNoSpeedWhileRollbackIsSilent(t *testing.T) {
	f := newFixture(t, 2, Config{Descriptor: atLevel(1)})
	peer := newFixture(t, 2, Config{Node: 2, Descriptor: atLevel(1)})
	f.receiveDescriptor(2, peer.exchange.Ask(1))
	if !f.exchange.Answered(2) || f.ReadsSpeed(2) {
		t.Errorf("answered: %v, reads Speed frames: %v", f.exchange.Answered(2), f.ReadsSpeed(2))
	}
}

// Without a handshake, a node must not wait for the clock of a peer that it cannot ask. A silent peer must not make it trust its
// own clock.
func TestSharesClocksUnlessPeerIsOlder(t *testing.T) {
	for _, level := range []int{feature.QuorumTime - 1, feature.QuorumTime} {
		f := newFixture(t, 2, Config{Descriptor: atLevel(feature.QuorumTime)})
		peer := newFixture(t, 2, Config{Node: 2, Descriptor: atLevel(level)})
		f.run(time.Second)
		if !f.SharesClocks() {
			t.Error("the node trusts its own clock while its peer is silent")
		}
		f.receiveDescriptor(2, peer.exchange.Ask(1))
		f.run(time.Second)
		if want := level == feature.QuorumTime; f.SharesClocks() != want || f.ReadsClock(2) != want {
			t.Errorf("peer at level %d: shares clocks: %v, asks the peer: %v", level, f.SharesClocks(), f.ReadsClock(2))
		}
	}
}
