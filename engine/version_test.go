package engine

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// builds chooses the build of each node, and watches what they execute. It fails the test if a build executes a version
// that it does not support, or if two executions of a slot see different versions.
type builds struct {
	t       *testing.T
	version map[wire.NodeID]int
	hold    map[wire.NodeID]bool

	mu   sync.Mutex
	seen map[[2]uint64]int // by group and slot
	log  bytes.Buffer
}

// newBuilds gives every node the same version.
func newBuilds(t *testing.T, version int) *builds {
	b := &builds{t: t, version: map[wire.NodeID]int{}, hold: map[wire.NodeID]bool{}, seen: map[[2]uint64]int{}}
	for id := range wire.NodeID(6) {
		b.version[id] = version
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(b.logged())
		}
	})
	return b
}

func (b *builds) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log.Write(p)
}

func (b *builds) logged() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log.String()
}

func (b *builds) awaitLog(text string) {
	b.t.Helper()
	eventually(b.t, "a node logs: "+text, func() bool { return strings.Contains(b.logged(), text) })
}

type versionWatcher struct {
	StateMachine
	Hasher
	see func(wire.Slot, int)
}

func (w versionWatcher) Apply(s wire.Slot, b wire.Batch, out *Replies) {
	w.see(s, b.Version())
	w.StateMachine.Apply(s, b, out)
}

type storedVersionWatcher struct {
	versionWatcher
	storeFiles
}

// config returns a cluster's config function, which first calls base if it is not nil.
func (b *builds) config(base func(*Config)) func(*Config) {
	return func(c *Config) {
		if base != nil {
			base(c)
		}
		c.StateMachineVersion, c.HoldUpgrade, c.Join = b.version[c.Node], b.hold[c.Node], c.Node > 3
		c.Logger = slog.New(slog.NewTextHandler(b, nil))
		create, node, supports := c.NewStateMachine, c.Node, c.StateMachineVersion
		c.NewStateMachine = func(g wire.GroupID) StateMachine {
			sm := create(g)
			w := versionWatcher{sm, sm.(Hasher), func(s wire.Slot, version int) {
				b.mu.Lock()
				defer b.mu.Unlock()
				at := [2]uint64{uint64(g), uint64(s)}
				if was, ok := b.seen[at]; version > supports || ok && was != version {
					b.t.Errorf("node %d supports version %d, and executes slot %d with %d; before: %d", node, supports, s,
						version, was)
				}
				b.seen[at] = version
			}}
			if files, ok := sm.(storeFiles); ok {
				return storedVersionWatcher{w, files}
			}
			return w
		}
	}
}

// swap restarts nodes with the given version, one at a time.
func (b *builds) swap(c *cluster, version int, ids ...wire.NodeID) {
	b.t.Helper()
	for _, id := range ids {
		c.Stop(id)
		b.version[id] = version
		n := c.Start(id)
		eventually(b.t, "the node is ready", func() bool { return n.Ready() == nil })
	}
}

// refuses checks that a stopped node does not start with the given version.
func (b *builds) refuses(c *cluster, id wire.NodeID, version int) {
	b.t.Helper()
	was := b.version[id]
	b.version[id] = version
	want := fmt.Sprintf("this build supports state machine version %d", version)
	if _, err := c.Open(id, false, nil); err == nil || !strings.Contains(err.Error(), want) {
		b.t.Fatalf("node %d with version %d: %v", id, version, err)
	}
	b.version[id] = was
}

func (c *cluster) awaitVersion(want int) {
	c.T.Helper()
	for id, n := range c.Nodes {
		for _, g := range n.groups {
			eventually(c.T, fmt.Sprintf("node %d has version %d", id, want), func() bool {
				return n.c.auxiliary() || g.StateMachineVersion() == want && n.admission.Levels().Version == want
			})
		}
	}
}

// staysAt checks that no running node would raise the version now, and that the next command sees it.
func (c *cluster) staysAt(want int) {
	c.T.Helper()
	for _, n := range c.Nodes {
		if reg := n.admission.Registry(); reg != nil {
			eventually(c.T, "all peers are admitted", func() bool { return reg.AllDescribed(n.Group(1).loop.Members().Replicas()) })
			reg.RaiseLevel(n.Group(1).loop.Members().Replicas(), identity.Levels{Level: identity.Level, Version: want + 1})
		} else {
			time.Sleep(time.Second) // virtual
		}
	}
	c.propose("a")
	c.awaitVersion(want)
}

// The version must rise to the lowest that any build supports, also in an idle group, and not while a node holds it back.
// Until then a node must be able to roll back, and afterwards not.
func TestVersionRises(t *testing.T) {
	for name, x := range map[string]struct {
		tcp    bool
		config func(*Config)
	}{
		"handshake": {true, func(c *Config) { c.Groups = 2 }},
		"multi":     {},
		"basic":     {false, func(c *Config) { c.Mode = paxos.ModeBasic }},
		"fast":      {false, func(c *Config) { c.Mode = paxos.ModeFast }},
		"auxiliary": {false, func(c *Config) { c.Auxiliary = []wire.NodeID{3} }},
	} {
		t.Run(name, virtualUnless(x.tcp, func(t *testing.T) {
			b := newBuilds(t, 0)
			c := newCluster(t, 3, x.tcp, b.config(x.config))
			commit := func() { c.commit("a") }
			commit()
			b.swap(c, 3, 1, 2)
			b.hold[3] = true
			b.swap(c, 2, 3)
			if name == "handshake" || name == "multi" {
				c.staysAt(0)
			}
			b.swap(c, 0, 1)
			b.swap(c, 3, 1)
			if s := c.Nodes[3].Group(1).Status(); !s.HoldUpgrade || s.StateMachineVersionSupported != 2 ||
				s.Level != identity.Level || strings.Contains(b.logged(), "is upgraded") {
				t.Errorf("status while held: %+v", s)
			}
			b.hold[3] = false
			b.swap(c, 2, 3)
			c.awaitVersion(2)
			b.awaitLog("state_machine_version=2 previous_version=0")
			commit()
			b.swap(c, 3, 3)
			c.awaitVersion(3)
			c.Stop(1)
			b.refuses(c, 1, 2)
		}))
	}
}

// The version must survive in a snapshot, a checkpoint, a backup and a recovery, and each of them must refuse an older build.
func TestVersionIsKept(t *testing.T) {
	forBothStores(t, func(t *testing.T, store func(*Config)) {
		b := newBuilds(t, 2)
		c := newCluster(t, 3, true, b.config(store))
		c.propose("a")
		b.mu.Lock() // the followers may still be applying it
		for _, version := range b.seen {
			if version != 2 {
				t.Errorf("the first command of a new cluster has version %d", version)
			}
		}
		b.mu.Unlock()
		saved := c.backUp("b")
		c.equal(1) // a follower that has applied nothing would write no snapshot
		for _, n := range c.Nodes {
			_, err := n.Group(1).Snapshot(t.Context())
			c.must(err)
		}
		c.stopAll()
		startsAt2 := func(id wire.NodeID) { // alone, so that only its files can tell it the version
			t.Helper()
			b.refuses(c, id, 1)
			if got := c.Start(id).Group(1).StateMachineVersion(); got != 2 {
				t.Errorf("node %d starts with version %d", id, got)
			}
			c.Stop(id)
		}
		startsAt2(1)
		c.must(os.Remove(c.dirOf(3) + "/descriptor"))
		b.refuses(c, 3, 1)

		clear(b.seen)
		d, _ := c.refounded(1, 2)
		if d.propose("c"); d.Nodes[1].admission.Levels().Version != 2 || d.Nodes[1].Group(1).StateMachineVersion() != 2 {
			t.Error("the recovered cluster has lost the version")
		}
		d.stopAll()

		clear(b.seen)
		c.restore(saved, 1, 2, 3)
		if s, err := identity.ReadDescriptor(vfs.OS(), c.dirOf(1)); err != nil || s.Version != 2 {
			t.Errorf("a restored directory has %+v, %v", s, err)
		}
		startsAt2(1)
		b.version[1], b.version[2], b.version[3], b.hold[2] = 3, 3, 3, true
		c.startAll()
		c.staysAt(2)
	})
}

// A new node assumes its build's version. It must not carry that into a cluster that is at a lower one, whether it joins or
// replaces a lost directory. A read replica with an older build must hold the version back like a voter.
func TestVersionWithNewNodes(t *testing.T) {
	b := newBuilds(t, 1)
	c := newCluster(t, 3, true, b.config(nil))
	c.propose("a")
	c.awaitUUID()
	b.swap(c, 2, 1)
	cfg := c.emptied(2)
	cfg.StateMachineVersion, cfg.NewStateMachine = 2, newTally
	c.awaitRecovered(c.resume(cfg))
	c.staysAt(1)
	c.must(c.join(4, paxos.Change{ReadReplica: true}))
	b.version[5] = 2
	c.must(c.join(5, paxos.Change{ReadReplica: true}))
	b.swap(c, 2, 3)
	c.staysAt(1)
	c.Stop(4)
	c.must(c.change(paxos.Change{Remove: 4}))
	c.awaitVersion(2)
	b.version[6] = 1
	if err := c.join(6, paxos.Change{ReadReplica: true}); err == nil ||
		!strings.Contains(err.Error(), "does not support state machine version 2") {
		t.Errorf("adding an older build: %v", err)
	}
}

type gatedRestore struct {
	StateMachine
	gate func()
}

func (m gatedRestore) Restore(src io.Reader) error {
	m.gate()
	return m.StateMachine.Restore(src)
}

// A node that is being added gets the log before it is a member. If the version rises meanwhile, the node must be cut off.
func TestVersionRisesDuringJoin(t *testing.T) {
	b := newBuilds(t, 1)
	c := newCluster(t, 3, true, b.config(func(cfg *Config) {
		cfg.ElectionTicks, cfg.SnapshotBytes, cfg.RetainBytes = 100, 4<<10, 1
	}))
	c.awaitUUID()
	last := c.followers(c.leader())[0].c.Node
	b.swap(c, 2, last%3+1, (last+1)%3+1)
	eventually(t, "an upgraded node leads", func() bool {
		l := c.leader()
		if l.c.Node == last {
			_ = l.Group(1).Transfer(t.Context(), last%3+1)
		}
		return l.c.Node != last
	})
	leader := c.leader()
	for i := range 40 {
		c.propose(fmt.Sprint(i, strings.Repeat("x", 400)))
	}
	c.trimmed(10)

	// The new node needs a snapshot, and cannot catch up until its Restore is released.
	restoring, release, ln := make(chan struct{}), make(chan struct{}), testcluster.Listen(t)
	gate, open := sync.OnceFunc(func() { close(restoring); <-release }), sync.OnceFunc(func() { close(release) })
	defer open()
	cfg := leader.c
	cfg.Node, cfg.Dir, cfg.Listener, cfg.Listen, cfg.Members = 4, t.TempDir(), ln, "", maps.Clone(c.Members)
	cfg.Members[4], cfg.Join, cfg.Bootstrap, cfg.StateMachineVersion = ln.Addr().String(), true, true, 1
	cfg.NewStateMachine = func(wire.GroupID) StateMachine { return gatedRestore{newTally(1), gate} }
	joiner, err := Open(cfg)
	c.must(err)
	defer func() { open(); joiner.Close() }()
	go leader.Group(1).ChangeMembers(t.Context(), paxos.Change{Add: wire.Member{Node: 4, Addr: cfg.Members[4]}})
	<-restoring
	b.swap(c, 2, last)
	c.awaitVersion(2)
	b.awaitLog("node 4 runs a build that does not support state machine version 2")
	open()
	if c.propose("b"); joiner.Err() != nil || leader.Group(1).loop.Members().Newest().Has(4) {
		t.Errorf("the new node has become a member, or has received the version: %v", joiner.Err())
	}
}

// Without a handshake, nothing keeps an older build from being added. It must stop before it executes a newer version,
// whether that arrives in the log or in a snapshot.
func TestOlderBuildStops(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		t.Run(fmt.Sprint("snapshot ", snapshot), virtual(func(t *testing.T) {
			b := newBuilds(t, 2)
			c := newCluster(t, 3, false, b.config(func(cfg *Config) { cfg.SnapshotBytes, cfg.RetainBytes = 4<<10, 1 }))
			c.awaitVersion(2)
			if c.propose("a"); snapshot {
				for i := range 40 {
					c.propose(fmt.Sprint(i, strings.Repeat("x", 400)))
				}
				c.trimmed(10)
			}
			b.version[4], c.Members[4] = 1, "node-4"
			n, err := c.Open(4, true, nil)
			c.must(err)
			go c.leader().Group(1).AddReadReplica(t.Context(), 4, "node-4")
			eventually(t, "the node stops", func() bool { return n.Err() != nil })
			if text := n.Err().Error(); !strings.Contains(text, "is at state machine version 2") ||
				strings.Contains(text, "snapshot") != snapshot {
				t.Error(text)
			}
			c.propose("b")
		}))
	}
}

// TestVersionsAtRandom restarts nodes with other builds and holds, at any moment of a rise. No build may execute a version
// that it lacks, the replicas must agree, and the cluster must reach the last version once every node has it.
func TestVersionsAtRandom(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	run := func(t *testing.T, tcp bool, steps int) {
		const last = 4
		rng, b := rand.New(rand.NewPCG(seed, 0)), newBuilds(t, 0)
		c := newCluster(t, 3, tcp, b.config(func(cfg *Config) { cfg.SnapshotBytes, cfg.RetainBytes = 1<<10, 1 }))
		c.propose("a")
		c.equal(1)
		for step := range steps {
			id := wire.NodeID(1 + rng.IntN(3))
			if c.Nodes[id] != nil {
				c.Stop(id)
			}
			if rng.IntN(5) > 0 { // otherwise the node stays down
				b.version[id], b.hold[id] = max(1+step*last/steps-rng.IntN(4)/3, 0), rng.IntN(8) == 0
				if _, err := c.Open(id, false, nil); err != nil && !strings.Contains(err.Error(), "this build supports") {
					t.Fatal(err)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rng.IntN(450))*time.Millisecond)
			for _, n := range c.Nodes {
				for ctx.Err() == nil && rng.IntN(20) > 0 {
					_, _ = n.Group(1).Do(ctx, []byte("a"))
				}
			}
			<-ctx.Done()
			cancel()
		}
		c.stopAll()
		clear(b.hold)
		b.version[1], b.version[2], b.version[3] = last, last, last
		c.startAll()
		c.awaitVersion(last)
		c.propose("a")
		c.equal(1)
		t.Log(strings.Count(b.logged(), "is upgraded"), "rises")
	}
	t.Run("handshake", func(t *testing.T) { run(t, true, 12) })
	t.Run("exchange", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { run(t, false, 30) }) })
}

// A log of a later level must stop this build, even if the state machine has no versions.
func TestLaterLevelStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t, 1, false, nil).leader()
		f := wire.GetCopy(wire.AppendLevel(nil, identity.Level+1))
		blk, _, _ := wire.ParseBlock(f.Bytes())
		n.Group(1).loop.Propose(f, blk, 0, CompletionFunc(func(*Result) {}))
		if err := n.Wait(); err == nil || !strings.Contains(err.Error(), fmt.Sprint("is at level ", identity.Level+1)) {
			t.Error(err)
		}
	})
}

// Open must refuse a version that the log cannot hold, and a Simple of which one function would be ignored.
func TestVersionMistakes(t *testing.T) {
	c := Config{Node: 1, Cluster: 7, Dir: "dir", Members: map[wire.NodeID]string{1: "a:1"}, NewStateMachine: newTally,
		StateMachineVersion: -1}
	if _, err := Open(c); err == nil || !strings.Contains(err.Error(), "StateMachineVersion -1") {
		t.Error(err)
	}
	if (Simple{Do: bytes.Clone, DoVersioned: func(int, []byte) []byte { return nil }}).check() == nil {
		t.Error("Do and DoVersioned are accepted together")
	}
}
