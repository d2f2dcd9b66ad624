package engine

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
)

// TestWhoIsAnInitialMember checks when a node with JoinVia starts as an initial member instead of joining. An empty one must
// never bootstrap by itself, because it would vote without its earlier votes, or start a second cluster.
func TestWhoIsAnInitialMember(t *testing.T) {
	c := newCluster(t, 3, true, nil)
	c.awaitUUID()
	stopped := c.halt(c.followers(c.leader())[0].c.Node)
	id := stopped.Node
	own, via := c.Members[id], c.leader().Addr().String()
	check := func(name string, initial bool, edit func(*Config)) {
		t.Helper()
		cfg := Config{Node: id, Cluster: 77, Groups: 1, Dir: t.TempDir(), Listen: own, JoinVia: []string{via}}
		edit(&cfg)
		cfg.completeJoin()
		c.must(cfg.detectInitialMember())
		if cfg.Join == initial || maps.Equal(cfg.Members, c.Members) != initial {
			t.Errorf("%s: joins: %v, with the members %v", name, cfg.Join, cfg.Members)
		}
		if cfg.Bootstrap || cfg.Unattended == cfg.Rejoin {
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
	c.must(os.Remove(filepath.Join(stopped.Dir, "peers")))
	check("with data, but no addresses", true, func(cfg *Config) { cfg.Dir = stopped.Dir })

	c.must(c.add(4))
	via = c.leader().Addr().String()
	check("empty, after a change", false, func(*Config) {})
	check("with data, after a change", true, func(cfg *Config) { cfg.Dir = stopped.Dir })
}
