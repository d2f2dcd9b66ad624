package members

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

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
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
	testcluster.Eventually(b.t, "a node logs: "+text, func() bool { return strings.Contains(b.logged(), text) })
}

type versionWatcher struct {
	engine.StateMachine
	engine.Hasher
	see func(wire.Slot, int)
}

func (w versionWatcher) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	w.see(s, b.Version())
	w.StateMachine.Apply(s, b, out)
}

type storedVersionWatcher struct {
	versionWatcher
	rig.StoreFiles
}

// config returns a cluster's config function, which first calls base if it is not nil.
func (b *builds) config(base func(*engine.Config)) func(*engine.Config) {
	return func(c *engine.Config) {
		if base != nil {
			base(c)
		}
		c.StateMachineVersion, c.HoldUpgrade, c.Join = b.version[c.Node], b.hold[c.Node], c.Node > 3
		c.Logger = slog.New(slog.NewTextHandler(b, nil))
		create, node, supports := c.NewStateMachine, c.Node, c.StateMachineVersion
		c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
			sm := create(g)
			w := versionWatcher{sm, sm.(engine.Hasher), func(s wire.Slot, version int) {
				b.mu.Lock()
				defer b.mu.Unlock()
				at := [2]uint64{uint64(g), uint64(s)}
				if was, ok := b.seen[at]; version > supports || ok && was != version {
					b.t.Errorf("node %d supports version %d, and executes slot %d with %d; before: %d", node, supports, s,
						version, was)
				}
				b.seen[at] = version
			}}
			if files, ok := sm.(rig.StoreFiles); ok {
				return storedVersionWatcher{w, files}
			}
			return w
		}
	}
}

// swap restarts nodes with the given version, one at a time.
func (b *builds) swap(c *rig.Cluster, version int, ids ...wire.NodeID) {
	b.t.Helper()
	for _, id := range ids {
		c.Stop(id)
		b.version[id] = version
		n := c.Start(id)
		testcluster.Eventually(b.t, "the node is ready", func() bool { return n.Ready() == nil })
	}
}

// refuses checks that a stopped node does not start with the given version.
func (b *builds) refuses(c *rig.Cluster, id wire.NodeID, version int) {
	b.t.Helper()
	was := b.version[id]
	b.version[id] = version
	want := fmt.Sprintf("this build supports state machine version %d", version)
	if _, err := c.Open(id, false, nil); err == nil || !strings.Contains(err.Error(), want) {
		b.t.Fatalf("node %d with version %d: %v", id, version, err)
	}
	b.version[id] = was
}

func awaitVersion(c *rig.Cluster, want int) {
	c.T.Helper()
	for id, n := range c.Nodes {
		for _, g := range rig.Groups(n) {
			testcluster.Eventually(c.T, fmt.Sprintf("node %d has version %d", id, want), func() bool {
				return rig.Settings(rig.ConfigOf(n)).Auxiliary() || g.StateMachineVersion() == want &&
					rig.Parts(n).Admission.Levels().Version == want
			})
		}
	}
}

// staysAt checks that no running node would raise the version now, and that the next command sees it.
func staysAt(c *rig.Cluster, want int) {
	c.T.Helper()
	for _, n := range c.Nodes {
		if reg := rig.Parts(n).Admission.Registry(); reg != nil {
			testcluster.Eventually(c.T, "all peers are admitted", func() bool {
				return reg.AllAdmitted(rig.Stages(n.Group(1)).Loop.Members().Replicas())
			})
			reg.RaiseLevel(rig.Stages(n.Group(1)).Loop.Members().Replicas(),
				identity.Levels{Level: identity.Level, Version: want + 1})
		} else {
			time.Sleep(time.Second) // virtual
		}
	}
	c.Propose("a")
	awaitVersion(c, want)
}

// The version must rise to the lowest that any build supports, also in an idle group, and not while a node holds it back.
// Until then a node must be able to roll back, and afterwards not.
func TestVersionRises(t *testing.T) {
	for name, x := range map[string]struct {
		tcp    bool
		config func(*engine.Config)
	}{
		"handshake": {true, func(c *engine.Config) { c.Groups = 2 }},
		"multi":     {},
		"basic":     {false, func(c *engine.Config) { c.Mode = paxos.ModeBasic }},
		"fast":      {false, func(c *engine.Config) { c.Mode = paxos.ModeFast }},
		"auxiliary": {false, func(c *engine.Config) { c.Auxiliary = []wire.NodeID{3} }},
	} {
		t.Run(name, rig.VirtualUnless(x.tcp, func(t *testing.T) {
			b := newBuilds(t, 0)
			c := rig.NewCluster(t, 3, x.tcp, b.config(x.config))
			commit := func() { c.Commit("a") }
			commit()
			b.swap(c, 3, 1, 2)
			b.hold[3] = true
			b.swap(c, 2, 3)
			if name == "handshake" || name == "multi" {
				staysAt(c, 0)
			}
			b.swap(c, 0, 1)
			b.swap(c, 3, 1)
			if s := c.Nodes[3].Group(1).Status(); !s.HoldUpgrade || s.StateMachineVersionSupported != 2 ||
				s.Level != identity.Level || strings.Contains(b.logged(), "is upgraded") {
				t.Errorf("status while held: %+v", s)
			}
			b.hold[3] = false
			b.swap(c, 2, 3)
			awaitVersion(c, 2)
			b.awaitLog("state_machine_version=2 previous_version=0")
			commit()
			b.swap(c, 3, 3)
			awaitVersion(c, 3)
			c.Stop(1)
			b.refuses(c, 1, 2)
		}))
	}
}

// The version must survive in a snapshot, a checkpoint, a backup and a recovery, and each of them must refuse an older build.
func TestVersionIsKept(t *testing.T) {
	rig.ForBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		b := newBuilds(t, 2)
		c := rig.NewCluster(t, 3, true, b.config(store))
		c.Propose("a")
		b.mu.Lock() // the followers may still be applying it
		for _, version := range b.seen {
			if version != 2 {
				t.Errorf("the first command of a new cluster has version %d", version)
			}
		}
		b.mu.Unlock()
		saved := c.BackUp("b")
		c.Equal(1) // a follower that has applied nothing would write no snapshot
		for _, n := range c.Nodes {
			_, err := n.Group(1).Snapshot(t.Context())
			c.Must(err)
		}
		c.StopAll()
		startsAt2 := func(id wire.NodeID) { // alone, so that only its files can tell it the version
			t.Helper()
			b.refuses(c, id, 1)
			if got := c.Start(id).Group(1).StateMachineVersion(); got != 2 {
				t.Errorf("node %d starts with version %d", id, got)
			}
			c.Stop(id)
		}
		startsAt2(1)
		c.Must(os.Remove(c.DirOf(3) + "/descriptor"))
		b.refuses(c, 3, 1)

		clear(b.seen)
		d, _ := c.Refounded(1, 2)
		if d.Propose("c"); rig.Parts(d.Nodes[1]).Admission.Levels().Version != 2 ||
			d.Nodes[1].Group(1).StateMachineVersion() != 2 {
			t.Error("the recovered cluster has lost the version")
		}
		d.StopAll()

		clear(b.seen)
		c.Restore(saved, 1, 2, 3)
		if s, err := identity.ReadDescriptor(vfs.OS(), c.DirOf(1)); err != nil || s.Version != 2 {
			t.Errorf("a restored directory has %+v, %v", s, err)
		}
		startsAt2(1)
		b.version[1], b.version[2], b.version[3], b.hold[2] = 3, 3, 3, true
		c.StartAll()
		staysAt(c, 2)
	})
}

// A new node assumes its build's version. It must not carry that into a cluster that is at a lower one, whether it joins or
// replaces a lost directory. A read replica with an older build must hold the version back like a voter.
func TestVersionWithNewNodes(t *testing.T) {
	b := newBuilds(t, 1)
	c := rig.NewCluster(t, 3, true, b.config(nil))
	c.Propose("a")
	c.AwaitUUID()
	b.swap(c, 2, 1)
	cfg := emptied(c, 2)
	cfg.StateMachineVersion, cfg.NewStateMachine = 2, fake.NewTally
	awaitRecovered(c, resume(c, cfg))
	staysAt(c, 1)
	c.Must(c.Join(4, paxos.Change{ReadReplica: true}))
	b.version[5] = 2
	c.Must(c.Join(5, paxos.Change{ReadReplica: true}))
	b.swap(c, 2, 3)
	staysAt(c, 1)
	c.Stop(4)
	c.Must(c.Change(paxos.Change{Remove: 4}))
	awaitVersion(c, 2)
	b.version[6] = 1
	if err := c.Join(6, paxos.Change{ReadReplica: true}); err == nil ||
		!strings.Contains(err.Error(), "does not support state machine version 2") {
		t.Errorf("adding an older build: %v", err)
	}
}

type gatedRestore struct {
	engine.StateMachine
	gate func()
}

func (m gatedRestore) Restore(src io.Reader) error {
	m.gate()
	return m.StateMachine.Restore(src)
}

// A node that is being added gets the log before it is a member. If the version rises meanwhile, the node must be cut off.
func TestVersionRisesDuringJoin(t *testing.T) {
	b := newBuilds(t, 1)
	c := rig.NewCluster(t, 3, true, b.config(func(cfg *engine.Config) {
		cfg.ElectionTicks, cfg.SnapshotBytes, cfg.RetainBytes = 100, 4<<10, 1
	}))
	c.AwaitUUID()
	last := rig.ID(c.Followers(c.Leader())[0])
	b.swap(c, 2, last%3+1, (last+1)%3+1)
	testcluster.Eventually(t, "an upgraded node leads", func() bool {
		l := c.Leader()
		if rig.ID(l) == last {
			_ = l.Group(1).Transfer(t.Context(), last%3+1)
		}
		return rig.ID(l) != last
	})
	leader := c.Leader()
	for i := range 40 {
		c.Propose(fmt.Sprint(i, strings.Repeat("x", 400)))
	}
	c.Trimmed(10)

	// The new node needs a snapshot, and cannot catch up until its Restore is released.
	restoring, release, ln := make(chan struct{}), make(chan struct{}), testcluster.Listen(t)
	gate, open := sync.OnceFunc(func() { close(restoring); <-release }), sync.OnceFunc(func() { close(release) })
	defer open()
	cfg := *rig.ConfigOf(leader)
	cfg.Node, cfg.Dir, cfg.Listener, cfg.Listen, cfg.Members = 4, t.TempDir(), ln, "", maps.Clone(c.Members)
	cfg.Members[4], cfg.Join, cfg.Bootstrap, cfg.StateMachineVersion = ln.Addr().String(), true, true, 1
	cfg.NewStateMachine = func(wire.GroupID) engine.StateMachine { return gatedRestore{fake.NewTally(1), gate} }
	joiner, err := engine.Open(cfg)
	c.Must(err)
	defer func() { open(); joiner.Close() }()
	go leader.Group(1).ChangeMembers(t.Context(), paxos.Change{Add: wire.Member{Node: 4, Addr: cfg.Members[4]}})
	<-restoring
	b.swap(c, 2, last)
	awaitVersion(c, 2)
	b.awaitLog("node 4 runs a build that does not support state machine version 2")
	open()
	if c.Propose("b"); joiner.Err() != nil || rig.Stages(leader.Group(1)).Loop.Members().Newest().Has(4) {
		t.Errorf("the new node has become a member, or has received the version: %v", joiner.Err())
	}
}

// Without a handshake, nothing keeps an older build from being added. It must stop before it executes a newer version,
// whether that arrives in the log or in a snapshot.
func TestOlderBuildStops(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		t.Run(fmt.Sprint("snapshot ", snapshot), rig.Virtual(func(t *testing.T) {
			b := newBuilds(t, 2)
			c := rig.NewCluster(t, 3, false, b.config(func(cfg *engine.Config) {
				cfg.SnapshotBytes, cfg.RetainBytes = 4<<10, 1
			}))
			awaitVersion(c, 2)
			if c.Propose("a"); snapshot {
				for i := range 40 {
					c.Propose(fmt.Sprint(i, strings.Repeat("x", 400)))
				}
				c.Trimmed(10)
			}
			b.version[4], c.Members[4] = 1, "node-4"
			n, err := c.Open(4, true, nil)
			c.Must(err)
			go c.Leader().Group(1).AddReadReplica(t.Context(), 4, "node-4")
			testcluster.Eventually(t, "the node stops", func() bool { return n.Err() != nil })
			if text := n.Err().Error(); !strings.Contains(text, "is at state machine version 2") ||
				strings.Contains(text, "snapshot") != snapshot {
				t.Error(text)
			}
			c.Propose("b")
		}))
	}
}

// TestVersionsAtRandom restarts nodes with other builds and holds, at any moment of a rise. No build may execute a version
// that it lacks, the replicas must agree, and the cluster must reach the last version once every node has it.
func TestVersionsAtRandom(t *testing.T) {
	testutil.Long(t)
	seed := rand.Uint64()
	t.Log("seed", seed)
	run := func(t *testing.T, tcp bool, steps int) {
		const last = 4
		rng, b := rand.New(rand.NewPCG(seed, 0)), newBuilds(t, 0)
		c := rig.NewCluster(t, 3, tcp, b.config(func(cfg *engine.Config) { cfg.SnapshotBytes, cfg.RetainBytes = 1<<10, 1 }))
		c.Propose("a")
		c.Equal(1)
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
		c.StopAll()
		clear(b.hold)
		b.version[1], b.version[2], b.version[3] = last, last, last
		c.StartAll()
		awaitVersion(c, last)
		c.Propose("a")
		c.Equal(1)
		t.Log(strings.Count(b.logged(), "is upgraded"), "rises")
	}
	t.Run("handshake", func(t *testing.T) { run(t, true, 12) })
	t.Run("exchange", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { run(t, false, 30) }) })
}

// A log of a later level must stop this build, even if the state machine has no versions.
func TestLaterLevelStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := rig.NewCluster(t, 1, false, nil).Leader()
		f := wire.GetCopy(wire.Directive{Kind: wire.DirectiveLevels, Arg: identity.Level + 1}.Append(nil))
		blk, _, _ := wire.ParseBlock(f.Bytes())
		rig.Stages(n.Group(1)).Loop.Propose(f, blk, 0, engine.CompletionFunc(func(*engine.Result) {}))
		if err := n.Wait(); err == nil || !strings.Contains(err.Error(), fmt.Sprint("is at level ", identity.Level+1)) {
			t.Error(err)
		}
	})
}
