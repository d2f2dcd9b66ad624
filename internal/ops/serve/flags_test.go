package serve

import (
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// storeGiven is a command line that has only --store.
type storeGiven map[string]string

func (f storeGiven) Given(name string) bool { return name == "store" }
func (f storeGiven) Get(name string) string { return f[name] }

func (f storeGiven) Set(name, value string) error {
	f[name] = value
	return nil
}

// TestSavedSettings checks that the sample file stays readable, and that a flag replaces an inherited value.
func TestSavedSettings(t *testing.T) {
	flags := storeGiven{"store": "memory"}
	s, err := Begin(nodeconfig.NodeConfig{Dir: "testdata"}, false, flags, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if want := (storeGiven{"groups": "2", "lease": "100ms", "store": "memory"}); !maps.Equal(flags, want) {
		t.Errorf("the flags are %v", flags)
	}
	if s.inherited["store"] != "" || !s.KeepsQuota() {
		t.Errorf("inherits %v, keeps the quota: %v", s.inherited, s.KeepsQuota())
	}
}

// TestOwnDataDecides starts a member with --join-via. It must not wait for the cluster's settings, must take what its
// directory records whatever the file says, and must never take --fsync.
func TestOwnDataDecides(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	dir := t.TempDir()
	l := testcluster.Listen(t)
	n, err := engine.Open(engine.Config{Node: 1, Cluster: 7, Dir: dir, Bootstrap: true, Groups: 2, GroupsFixed: true,
		Listener: l, Members: map[wire.NodeID]string{1: l.Addr().String()}, Logger: log, SegmentBytes: 1 << 20,
		StateMachineName: "kv", NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() }})
	if err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, "it has a UUID", func() bool { return n.ClusterUUID() != "" })
	for _, change := range []func() error{
		n.Close,
		func() error { return values{"fsync": "never"}.save(dir) },
		func() error { return os.RemoveAll(filepath.Join(dir, "wal")) },
	} {
		if err := change(); err != nil {
			t.Fatal(err)
		}
		flags := storeGiven{"fsync": "always"}
		c := nodeconfig.NodeConfig{Node: 1, Cluster: 7, Dir: dir, Join: true, JoinVia: []string{l.Addr().String()}}
		s, err := Begin(c, false, flags, log)
		if err != nil {
			t.Fatal(err)
		}
		if s.obstacle() != nil || flags["groups"] != "2" || s.settings()["fsync"] != "always" {
			t.Errorf("reports %v, waits: %v", s.settings(), s.obstacle())
		}
	}
}

// TestCarry checks that a new cluster keeps the inherited settings, except for those that refer to the old members.
func TestCarry(t *testing.T) {
	old, dir := t.TempDir(), t.TempDir()
	if err := (values{"store": "disk", "prefer": "1", "quorum": "p1=3,p2=2"}).save(old); err != nil {
		t.Fatal(err)
	}
	if err := Carry([]string{t.TempDir(), old}, dir); err != nil {
		t.Fatal(err)
	}
	if v, err := load(dir); !maps.Equal(v, values{"store": "disk"}) {
		t.Errorf("%v, %v", v, err)
	}
}

// TestDroppedLeaseStaysOff checks that a joined node keeps only a lease that it has inherited. If it kept one that it was
// given, its peers would refuse it once the flag is dropped everywhere.
func TestDroppedLeaseStaysOff(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	dir := t.TempDir()
	n, err := engine.Open(engine.Config{Node: 2, Cluster: 7, Dir: dir, Join: true, Bootstrap: true,
		Listener: testcluster.Listen(t), Logger: log, SegmentBytes: 1 << 20,
		NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() }})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for want, saved := range map[string]values{"0s": {}, "2s": {"lease": "2s"}} {
		flags := storeGiven{}
		s := &Start{given: nodeconfig.NodeConfig{Dir: dir}, flags: flags, log: log,
			defaults: values{"lease": "0s"}, recorded: values{"lease": "2s"}}
		if err := s.resume(saved); err != nil || flags["lease"] != want {
			t.Errorf("with %v inherited, the lease is %q: %v", saved, flags["lease"], err)
		}
	}
}

// TestDurabilityIsReported checks that the status command can see each flag that affects durability, because a joining node
// drops those.
func TestDurabilityIsReported(t *testing.T) {
	flags := storeGiven{"fsync": "always", "strict-torn-tail": "true"}
	s, err := Begin(nodeconfig.NodeConfig{Dir: t.TempDir()}, false, flags, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range flags {
		if got := s.settings()[name]; got != want {
			t.Errorf("--%s is reported as %q, want %q", name, got, want)
		}
	}
}

// TestNothingInheritedFromStaleAddress checks that a node does not take the settings of whichever cluster answers first.
func TestNothingInheritedFromStaleAddress(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	var via []string
	for groups := 2; groups <= 3; groups++ {
		l := testcluster.Listen(t)
		n, err := engine.Open(engine.Config{Node: 1, Cluster: 7, Dir: t.TempDir(), Bootstrap: true, Groups: groups,
			Listener: l, Members: map[wire.NodeID]string{1: l.Addr().String()}, Logger: log, SegmentBytes: 1 << 20,
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() }})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		testcluster.Eventually(t, "it has a UUID", func() bool { return n.ClusterUUID() != "" })
		via = append(via, l.Addr().String())
	}
	flags := storeGiven{}
	c := nodeconfig.NodeConfig{Node: 2, Cluster: 7, Dir: t.TempDir(), Join: true, JoinVia: via,
		Peers: map[wire.NodeID]string{2: testcluster.Listen(t).Addr().String()}}
	s, err := Begin(c, false, flags, log)
	if err != nil {
		t.Fatal(err)
	}
	if s.obstacle() == nil || flags["groups"] != "" {
		t.Errorf("the flags are %v, and the obstacle is %v", flags, s.obstacle())
	}
}
