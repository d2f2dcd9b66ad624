package engine

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// TestMembersTakeTurnsWithSnapshots checks that the members' first snapshots are staggered within SnapshotBytes, so
// that they don't all slow down at once.
func TestMembersTakeTurnsWithSnapshots(t *testing.T) {
	c := Config{Members: map[wire.NodeID]string{2: "a", 5: "b", 9: "c"}, SnapshotBytes: 900}
	for id, want := range map[wire.NodeID]int64{2: 900, 5: 600, 9: 300} {
		c.Node = id
		if got := c.firstSnapshotBytes(); got != want {
			t.Errorf("node %d: first snapshot after %d bytes, want %d", id, got, want)
		}
	}
}

// TestWhoIsAnInitialMember checks when a node with JoinVia starts as an initial member instead of joining. An empty one must
// never bootstrap by itself, because it would vote without its earlier votes, or start a second cluster.
func TestWhoIsAnInitialMember(t *testing.T) {
	c := newCluster(t, 3, true, nil)
	c.AwaitUUID()
	stopped := c.Halt(c.Followers(c.Leader())[0].c.Node)
	id := stopped.Node
	own, via := c.Members[id], c.Leader().Addr().String()
	check := func(name string, initial bool, edit func(*Config)) {
		t.Helper()
		cfg := Config{Node: id, Cluster: 77, Groups: 1, Dir: t.TempDir(), Listen: own, JoinVia: []string{via}}
		edit(&cfg)
		cfg.completeJoin()
		cfg.completeStart()
		c.Must(cfg.detectInitialMember())
		if cfg.Join == initial || maps.Equal(cfg.Members, c.Members) != initial {
			t.Errorf("%s: joins: %v, with the members %v", name, cfg.Join, cfg.Members)
		}
		if cfg.Bootstrap || cfg.startsByItself() == cfg.Rejoin {
			t.Errorf("%s: Bootstrap: %v, Unattended: %v", name, cfg.Bootstrap, cfg.Unattended)
		}
	}
	check("empty", true, func(*Config) {})
	check("empty, told to bootstrap", true, func(cfg *Config) { cfg.Bootstrap = true })
	check("empty, told to rejoin", true, func(cfg *Config) { cfg.Rejoin = true })
	check("empty, no member answers", false, func(cfg *Config) { cfg.JoinVia = []string{own} })
	check("new ID", false, func(cfg *Config) { cfg.Node = 4 })
	check("another address", false, func(cfg *Config) { cfg.Listen = "127.0.0.1:1" })
	check("with data, no member answers", true, func(cfg *Config) {
		cfg.Dir = stopped.Dir
		cfg.JoinVia = []string{own}
	})
	c.Must(os.Remove(filepath.Join(stopped.Dir, "peers")))
	check("with data, but no addresses", true, func(cfg *Config) { cfg.Dir = stopped.Dir })

	c.Must(c.Add(4))
	via = c.Leader().Addr().String()
	check("empty, after a change", false, func(*Config) {})
	check("with data, after a change", true, func(cfg *Config) { cfg.Dir = stopped.Dir })
}

// TestJoinerNeedsAnAddress checks that a node cannot ask to be added at an address that no member could dial.
func TestJoinerNeedsAnAddress(t *testing.T) {
	for _, addr := range []string{":7001", "0.0.0.0:7001", "[::]:7001", "127.0.0.1:0"} {
		cfg := Config{Node: 2, Listen: addr, JoinVia: []string{"127.0.0.1:7000"}}.withDefaults()
		if cfg.validateJoin() == nil {
			t.Errorf("a node may ask to be dialed at %s", addr)
		}
	}
}

// TestRejoinsAfter checks after which errors, and with which settings, a node with intact peers gives up its log by itself.
// Any other error leaves the log usable, and a second rejoin would never end.
func TestRejoinsAfter(t *testing.T) {
	c := newCluster(t, 3, true, nil)
	c.AwaitUUID()
	cfg := c.Halt(c.Followers(c.Leader())[0].c.Node)
	cfg.Unattended = true
	corrupt := &wal.CorruptError{}
	for name, test := range map[string]struct {
		err  error
		edit func(*Config)
		want bool
	}{
		"corrupt log":       {err: corrupt, want: true},
		"missing snapshot":  {err: &MissingError{Trimmed: 5}, want: true},
		"outdated log":      {err: &MissingError{Store: "state", Err: datadir.ErrOutdatedLog}, want: true},
		"diverged":          {err: ErrDiverged, want: true},
		"damaged store":     {err: &MissingError{Store: "state"}},
		"denied snapshot":   {err: &MissingError{Trimmed: 5, Err: syscall.EACCES}},
		"full disk":         {err: syscall.ENOSPC},
		"log in use":        {err: wal.ErrInUse},
		"foreign log":       {err: &wal.IdentityError{}},
		"later build's log": {err: &wal.VersionError{}},
		"attended":          {err: corrupt, edit: func(c *Config) { c.Unattended = false }},
		"has tried already": {err: corrupt, edit: func(c *Config) { c.Rejoin = true }},
		"vouched for":       {err: corrupt, edit: func(c *Config) { c.AcceptTornTail = true }},
		"no peer answers":   {err: corrupt, edit: func(c *Config) { c.Members = nil }},
	} {
		n := &Node{c: cfg}
		if test.edit != nil {
			test.edit(&n.c)
		}
		if got := n.rejoinsAfter(fmt.Errorf("engine: %w", test.err)); got != test.want {
			t.Errorf("%s: rejoins: %v", name, got)
		}
	}
}

// Open must refuse a version that the log cannot hold, and a Simple of which one function would be ignored.
func TestVersionMistakes(t *testing.T) {
	c := Config{Node: 1, Cluster: 7, Dir: "dir", Members: map[wire.NodeID]string{1: "a:1"}, NewStateMachine: fake.NewTally,
		StateMachineVersion: -1}
	if _, err := Open(c); err == nil || !strings.Contains(err.Error(), "StateMachineVersion -1") {
		t.Error(err)
	}
	if (Simple{Do: bytes.Clone, DoVersioned: func(int, []byte) []byte { return nil }}).check() == nil {
		t.Error("Do and DoVersioned are accepted together")
	}
}
