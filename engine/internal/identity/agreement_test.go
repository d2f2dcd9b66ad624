package identity

import (
	"log/slog"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

var usual = Descriptor{"1,2,3", "multi", Majority, "none", "1", "0s", "kv", NoOrigin}

var noLimit = Levels{Level: math.MaxInt, Version: math.MaxInt}

// from returns a configuration with the usual settings and the given origin.
func from(origin string) func(*Config) {
	return func(c *Config) {
		d := usual
		d[Origin] = origin
		c.Descriptor = &Agreement{Dir: "data", Own: d, Stored: Stored{Descriptor: d, Restored: origin != NoOrigin}}
		c.Descriptor.Stored.Level = feature.Lowest
	}
}

// TestOrigins checks that a node restored from a backup forms a cluster only with nodes restored from the same backup.
// Otherwise empty nodes could outvote it, and the backup's data would be lost. Once the cluster is running, it must
// admit an empty node, which adopts the cluster's origin.
func TestOrigins(t *testing.T) {
	w := newTestNet(t)
	a, b := w.start("a", 1, nil, from("a1")), w.start("b", 2, nil, from("a1"))
	other, empty := w.start("other", 3, nil, from("b2")), w.start("empty", 3, nil, from(NoOrigin))
	w.together(a, b, true)
	for _, p := range []*testNode{other, empty} {
		if atA, atP := w.call(a, p); atA == nil || atP == nil || !strings.Contains(atP.Error(), "node 1 has origin a1") {
			t.Errorf("got %v and %v, want a refusal on both sides", atA, atP)
		}
	}
	a.Voted()
	b.Voted()
	w.together(a, other, false)
	w.meet(a, b, empty)
	w.together(a, empty, true)
	if s, err := ReadDescriptor(empty.disk, "data"); err != nil || s.Descriptor[Origin] != "a1" || s.Restored {
		t.Errorf("the empty node has stored %+v, %v", s, err)
	}
}

// The level must stay low while a member's build lacks the next one, or the cluster could not roll back. Once any node has
// raised it, its peers must store it before they hear that node, and must refuse the older build.
func TestLevel(t *testing.T) {
	w, members := newTestNet(t), []wire.NodeID{1, 2, 3}
	a, b, c := w.start("a", 1, nil, from(NoOrigin)), w.start("b", 2, nil, from(NoOrigin)), w.start("c", 3, nil, from(NoOrigin))
	w.meet(a, b, c)
	a.Voted()
	b.Voted()
	older := func(p *testNode) error {
		s := c.IdentityFor(p.id, p.Own())
		s.Details = usual.details().With(supportsKey, number(feature.Lowest))
		return p.Check(3, s)
	}
	if err := older(a); err != nil || a.RaiseLevel(members, noLimit) {
		t.Fatalf("node 1 does not wait for the older build: %v", err)
	}
	if w.together(a, c, true); !a.RaiseLevel(members, noLimit) {
		t.Fatal("every member supports the level, but node 1 does not raise it")
	}
	w.together(a, b, true)
	if s, err := ReadDescriptor(b.disk, "data"); err != nil || s.Level != Level || older(b) == nil {
		t.Errorf("node 2 has stored %+v, %v, or accepts the older build", s, err)
	}
	fresh := w.start("fresh", 3, nil, func(c *Config) { from(NoOrigin)(c); c.Descriptor.Stored.Level = Level })
	low := w.start("low", 1, nil, from(NoOrigin))
	low.Voted()
	w.meet(fresh, low, w.start("low too", 2, nil, from(NoOrigin)))
	if fresh.c.Descriptor.Level() != feature.Lowest || low.c.Descriptor.Level() != feature.Lowest {
		t.Errorf("an empty node has level %d, and its peer has %d", fresh.c.Descriptor.Level(), low.c.Descriptor.Level())
	}
}

// A node that is still joining does not hold the level back, but must be disconnected, or it would receive entries that it
// cannot execute.
func TestRiseLeavesJoinerBehind(t *testing.T) {
	w, members := newTestNet(t), []wire.NodeID{1, 2}
	a, b, c := w.start("a", 1, nil, from(NoOrigin)), w.start("b", 2, nil, from(NoOrigin)), w.start("c", 3, nil, from(NoOrigin))
	w.meet(a, b, c)
	a.Voted()
	var parted []wire.NodeID
	a.c.Descriptor.Reconnect = func(peers []wire.NodeID) { parted = peers }
	present := func(p *testNode, supports int) error {
		s := p.IdentityFor(1, a.Own())
		s.Details = usual.details().With(supportsKey, number(supports))
		return a.Check(p.id, s)
	}
	if present(b, Level) != nil || present(c, Level-1) != nil || !a.RaiseLevel(members, noLimit) {
		t.Fatalf("the level is %d", a.c.Descriptor.Level())
	}
	if !slices.Contains(parted, 3) || present(c, Level-1) == nil || present(b, Level) != nil {
		t.Errorf("disconnected %v, or admits the wrong node", parted)
	}
}

// A hold must stop a rise whichever node has it, but must not make its node look like an older build.
func TestHold(t *testing.T) {
	w, members := newTestNet(t), []wire.NodeID{1, 2}
	build := func(hold bool) func(*Config) {
		return func(c *Config) { from(NoOrigin)(c); c.Descriptor.Version, c.Descriptor.Hold = 3, hold }
	}
	a, b := w.start("a", 1, nil, build(false)), w.start("b", 2, nil, build(true))
	w.meet(a, b)
	for _, n := range []*testNode{a, b} {
		if n.Voted(); n.RaiseLevel(members, noLimit) || n.c.Descriptor.Levels() != (Levels{Level: feature.Lowest}) {
			t.Errorf("node %d has %+v", n.id, n.c.Descriptor.Levels())
		}
	}
	var log strings.Builder
	b.c.Descriptor.Log = slog.New(slog.NewTextHandler(&log, nil))
	w.together(a, b, true)
	a.RaiseLevel(members[:1], noLimit)
	if w.together(a, b, true); b.c.Descriptor.Levels() != (Levels{Level: Level, Version: 3}) {
		t.Errorf("after a rise that it has missed, node 2 has %+v", b.c.Descriptor.Levels())
	}
	if strings.Count(log.String(), "is upgraded") != 1 {
		t.Errorf("node 2 has logged:\n%s", &log)
	}
}

// TestJoiningNodeSpellsMajority checks that a joining node's explicit quorum sizes match the default if they equal a
// majority. The node does not know the initial members, so the comparison must use the peer's list.
func TestJoiningNodeSpellsMajority(t *testing.T) {
	for sizes, want := range map[string]bool{"p1=2,p2=2": false, "p1=3,p2=3": true} {
		if _, differs := (Descriptor{Quorums: sizes}).Differs(usual); differs != want {
			t.Errorf("%s differs from a majority of three: %v", sizes, differs)
		}
	}
}

// TestFormats checks that the sample files stay readable, and that a damaged or newer descriptor is not used.
func TestFormats(t *testing.T) {
	if r, err := read(vfs.OS(), "testdata/standing"); err != nil || !r.withDescriptor || r.starts != 12 {
		t.Errorf("got %+v, %v", r, err)
	}
	if s, err := ReadDescriptor(vfs.OS(), "testdata"); err != nil || s != (Stored{Descriptor: usual, required: true}) {
		t.Errorf("got %+v, %v", s, err)
	}
	if s, err := ReadDescriptor(vfs.OS(), "testdata/2"); err != nil || s.Level != 1 || s.Descriptor[Learn] != "one" {
		t.Errorf("got %+v, %v", s, err)
	}
	if s, err := ReadDescriptor(vfs.OS(), "testdata/3"); err != nil || s.Level != 2 || s.Version != 7 {
		t.Errorf("got %+v, %v", s, err)
	}
	if s, err := ReadDescriptor(vfs.OS(), "testdata/settled"); err != nil || s.Level != 3 || !s.settled {
		t.Errorf("the settled descriptor: %+v, %v", s, err)
	}
	sample, _ := os.ReadFile("testdata/descriptor")
	for want, change := range map[string][2]string{
		"is damaged": {"groups 1", "groups 2"}, "run the build that wrote it": {"descriptor 1", "descriptor 4"},
	} {
		dir := t.TempDir()
		os.WriteFile(dir+"/descriptor", []byte(strings.Replace(string(sample), change[0], change[1], 1)), 0o644)
		if _, err := ReadDescriptor(vfs.OS(), dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// TestUUIDWithoutAllMembers bootstraps two of three nodes beside a leftover node that they refuse. They must choose a
// UUID all the same, or a joining node would be accepted by both clusters and could pass the old log to the new one.
func TestUUIDWithoutAllMembers(t *testing.T) {
	w := newTestNet(t)
	a, b := w.start("a", 1, nil, from(NoOrigin)), w.start("b", 2, nil, from(NoOrigin))
	old := w.start("old", 3, nil, from("a1"))
	w.meet(a, b)
	for _, p := range []*testNode{a, b, old} {
		p.Voted()
	}
	w.together(a, old, false)
	if !a.AwaitsUUID() {
		t.Error("node 1 would add a member before it has a UUID")
	}
	w.bootstrap(a, b)
	if s := b.Own(); s.Founding == 0 || s.Flags&transport.Closed != 0 || a.AwaitsUUID() {
		t.Errorf("node 2 has %+v, want a UUID that is not confirmed", s)
	}
}

// TestRecoveringNodeIsNotAdded covers a new node that a leftover node has mistaken for one of its voters. The new node
// then waits for a recovery that never comes, so adding it must fail with advice, and not for lack of an answer.
func TestRecoveringNodeIsNotAdded(t *testing.T) {
	w := newTestNet(t)
	a := w.start("a", 1, nil, from(NoOrigin))
	a.sees(1, 2, 3)
	s := w.start("new", 4, nil, from(NoOrigin)).Own()
	if err := a.CheckNew(4, s); err != nil {
		t.Fatal(err)
	}
	s.Flags |= transport.Suspect
	if err := a.CheckNew(4, s); err == nil || !strings.Contains(err.Error(), "on an empty data directory") {
		t.Errorf("got %v", err)
	}
}

// A copied directory does not count its start. If its second start were taken for the first, it would forget that it
// was created with a descriptor.
func TestCopyAfterFirstRunKeepsItsVersion(t *testing.T) {
	w := newTestNet(t)
	first := w.start("a", 1, nil, from(NoOrigin))
	second := w.start("a", 1, copiedDisk{first.disk.(*memfs.FS)}, from(NoOrigin))
	if !second.copied || !second.own.withDescriptor {
		t.Errorf("copied: %v, with a descriptor: %v", second.copied, second.own.withDescriptor)
	}
}
