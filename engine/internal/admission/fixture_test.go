package admission

import (
	"cmp"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// The tests of this package change one fact at a time, so that they fail if a clause of a condition is lost.

// fixture is a Controller with a fake node, which records what it is told to do.
type fixture struct {
	*Controller
	t    *testing.T
	g, h *fakeGroup // groups 1 and 2
	log  strings.Builder

	now          int64
	unready      error
	sent         []wire.Message
	discards     int
	disconnected []wire.NodeID
	fenced       bool
	outvoted     bool
}

func (f *fixture) Now() int64                          { return f.now }
func (f *fixture) Send(_ wire.NodeID, m *wire.Message) { f.sent = append(f.sent, *m) }
func (f *fixture) Discard()                            { f.discards++ }
func (f *fixture) Disconnect(id wire.NodeID)           { f.disconnected = append(f.disconnected, id) }
func (f *fixture) Fence(string)                        { f.fenced = true }

func (f *fixture) Outvoted(wire.GroupID, string) { f.outvoted = true }

func (f *fixture) Ready() error { return f.unready }

type fakeGroup struct {
	node            *Controller
	endProposal     func()
	beforeBarrier   func() // may be nil
	members         replica.Members
	leader          wire.NodeID
	removed, cutOff bool // if cutOff is set, every barrier fails
	version, losses int
	applied         wire.Slot
	hash            uint64
	proposed        int
	neverMember     bool
	divergence      *apply.Divergence
	chosen          wire.Slot
	expected        adminapi.Sample
}

func (g *fakeGroup) Members() *replica.Members { return &g.members }
func (g *fakeGroup) Leader() wire.NodeID       { return g.leader }
func (g *fakeGroup) LastSlot() wire.Slot       { return 0 }
func (g *fakeGroup) Removed() bool             { return g.removed }
func (g *fakeGroup) Applied() wire.Slot        { return g.applied }
func (g *fakeGroup) Version() int              { return g.version }
func (g *fakeGroup) VotesLost(string)          { g.losses++ }
func (g *fakeGroup) NeverMember()              { g.neverMember = true }
func (g *fakeGroup) Dismiss()                  { g.removed = true }
func (g *fakeGroup) ReadBarrier(fn func())     { g.Barrier(fn) }
func (g *fakeGroup) LacksSchema() bool         { return false }
func (g *fakeGroup) Build() Build              { return nil }

func (g *fakeGroup) Saving(s wire.Slot)                { g.chosen = s }
func (g *fakeGroup) Divergence() *apply.Divergence     { return g.divergence }
func (g *fakeGroup) SetDivergence(d *apply.Divergence) { g.divergence = d }

func (g *fakeGroup) ExpectHash(want adminapi.Sample, _ bool, _ string) { g.expected = want }

func (g *fakeGroup) NextStamp() apply.Stamp {
	return apply.Stamp{Levels: g.node.LevelsAbove(identity.Levels{Level: identity.Level, Version: g.version})}
}

func (g *fakeGroup) Propose(_ wire.Directive, done func()) {
	g.proposed++
	g.endProposal = done
}

func (g *fakeGroup) Sample(_ bool, fn func([]adminapi.Sample)) {
	fn([]adminapi.Sample{{Slot: g.applied, Hash: g.hash}})
}

func (g *fakeGroup) Barrier(fn func()) {
	if g.beforeBarrier != nil {
		g.beforeBarrier()
	}
	if !g.cutOff {
		fn()
	}
}

func membersOf(ids ...wire.NodeID) replica.Members {
	var m wire.Membership
	for _, id := range ids {
		m.Members = append(m.Members, wire.Member{Node: id})
		m.Last = id
	}
	return replica.Members{Configs: []wire.Membership{m}, Senders: slices.Clone(ids), Voters: ids}
}

// newFixture starts a node of a cluster with the given size and two groups. It is node 1 unless c says otherwise. The node
// has a handshake only if c.RunID is set.
func newFixture(t *testing.T, size int, c Config) *fixture {
	f := &fixture{t: t}
	c.Node = cmp.Or(c.Node, 1)
	c.Nodes = []wire.NodeID{1, 2, 3}[:size]
	c.RecoveryQuorum = size - 1
	if c.FS == nil {
		c.FS = memfs.New()
		c.Dir = "/data"
		f.must(c.FS.MkdirAll(c.Dir))
	}
	c.Descriptor = cmp.Or(c.Descriptor, atLevel(feature.Lowest))
	c.Descriptor.Dir = c.Dir
	c.Log = slog.New(slog.NewTextHandler(&f.log, nil))
	var err error
	f.Controller, err = Open(c, f)
	f.must(err)
	f.g = &fakeGroup{node: f.Controller, members: membersOf(c.Nodes...)}
	f.h = &fakeGroup{node: f.Controller, members: membersOf(c.Nodes...)}
	f.AddGroup(f.g)
	f.AddGroup(f.h)
	f.must(f.Started(false))
	return f
}

func atLevel(level int) *identity.Agreement {
	return &identity.Agreement{Own: identity.Descriptor{identity.Mode: "multi"}, Stored: identity.Stored{Level: level}}
}

// copiedHome is the content of a home file that shows its directory to be a copy.
const copiedHome = "1\n"

// onCopy starts a node on a copy of its directory.
func onCopy(t *testing.T, size int) *fixture {
	dir := t.TempDir()
	f := newFixture(t, size, Config{RunID: 1, FS: vfs.OS(), Dir: dir, Home: filepath.Join(dir, "home")})
	f.must(os.WriteFile(f.c.Home, []byte(copiedHome), 0o600))
	f = newFixture(t, size, f.c)
	if !f.Copied() {
		t.Skip("the file system does not record when a file was created")
	}
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// run calls Step whenever it is due within d, and returns how often. No peer answers.
func (f *fixture) run(d time.Duration) (steps int) {
	silent := func(wire.NodeID) (transport.Standing, error) { return transport.Standing{}, io.EOF }
	for end := f.now + int64(d); f.now < end; steps++ {
		f.now = min(end, f.now+int64(f.Step(Peers{silent, f.Disconnect})))
	}
	return steps
}

// passes delivers m. If malformed is set, decoding fails, but only after it has filled in the fixed fields.
func (f *fixture) passes(m wire.Message, malformed bool) bool {
	m.Group = cmp.Or(m.Group, 1)
	frame := m.Encode(77)
	defer frame.Release()
	if malformed {
		frame.Bytes()[wire.HeaderSize+23] = 0xff // puts Chosen beyond wire.SlotMax
	}
	return f.Receive(wire.Header{Kind: m.Kind, Group: m.Group, From: m.From}, frame)
}

// deliver passes everything that f has sent to its peer.
func (f *fixture) deliver(peer *fixture) {
	for _, m := range f.sent {
		peer.passes(m, false)
	}
	f.sent = nil
}
