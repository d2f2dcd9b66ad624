package requests

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// TestProposeAndQuery checks, with one and three nodes and both transports, that every replica executes an acknowledged
// command once and that a linearizable query sees it immediately.
func TestProposeAndQuery(t *testing.T) {
	for _, tcp := range []bool{false, true} {
		for _, size := range []int{1, 3} {
			t.Run(fmt.Sprintf("tcp=%v/nodes=%d", tcp, size), rig.VirtualUnless(tcp, func(t *testing.T) {
				c := rig.NewCluster(t, size, tcp, nil)
				ctx := context.Background()
				g := c.Leader().Group(1)
				for i := range 20 {
					cmd := fmt.Sprintf("cmd-%d", i)
					result, err := g.Propose(ctx, []byte(cmd))
					if err != nil || string(result) != cmd+":1" {
						t.Fatalf("%q %v", result, err)
					}
					if n, err := g.Query(ctx, []byte(cmd)); err != nil || string(n) != "1" {
						t.Fatalf("query %q %v", n, err)
					}
				}
				if s := c.Equal(1); s.Commands != 20 || s.StateHash == "" {
					t.Fatalf("%+v", s)
				}
				for _, n := range c.Nodes {
					if p, err := n.Group(1).QueryStale(ctx, []byte("cmd-7")); err != nil || string(p) != "1" {
						t.Errorf("stale query: %q %v", p, err)
					}
				}
				if _, err := g.Query(ctx, []byte("fail")); err == nil ||
					!strings.Contains(err.Error(), "told to fail") {
					t.Errorf("a state machine's error: %v", err)
				}
				m := g.Metrics()
				if m.Commands != 20 || m.Quorum.Count == 0 || m.Fsyncs == 0 || m.CPUNanos == 0 || m.Queries != 22 {
					t.Errorf("%+v", m)
				}
			}))
		}
	}
}

// TestNotLeader checks that a follower rejects proposals and queries with an error that names the leader.
func TestNotLeader(t *testing.T) { synctest.Test(t, testNotLeader) }

func testNotLeader(t *testing.T) {
	c := rig.NewCluster(t, 3, false, nil)
	leader := c.Leader()
	c.Propose("one")
	f := c.Followers(leader)[0].Group(1)
	testcluster.Eventually(t, "the follower knows the leader", func() bool { return f.Status().Leader == rig.ID(leader) })
	_, err := f.Propose(context.Background(), []byte("two"))
	var nl *engine.NotLeaderError
	if !errors.As(err, &nl) || nl.Leader != rig.ID(leader) || nl.Addr != c.Members[rig.ID(leader)] ||
		!errors.Is(err, engine.ErrNotLeader) {
		t.Errorf("Propose: %v", err)
	}
	if _, err := f.Query(context.Background(), []byte("one")); !errors.Is(err, engine.ErrNotLeader) {
		t.Errorf("Query: %v", err)
	}
	if _, err := f.Propose(context.Background(), make([]byte, wire.CommandBytesMax+1)); !errors.Is(err, engine.ErrTooLarge) {
		t.Errorf("too large: %v", err)
	}
	if err := f.ProposeBlock(wire.GetCopy([]byte("senseless")), nil); !errors.Is(err, engine.ErrInvalid) {
		t.Errorf("invalid: %v", err)
	}
}

// TestExactlyOnceAcrossLeaders stops the leader repeatedly while a session's blocks are in flight, and retries each
// block until it is answered. Every replica must execute every command exactly once.
func TestExactlyOnceAcrossLeaders(t *testing.T) { rig.WithBothStores(t, testExactlyOnceAcrossLeaders) }

func testExactlyOnceAcrossLeaders(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, store)
	id := c.OpenSession()
	const blocks, pipeline, size = 60, 6, 3
	var mu sync.Mutex // guards c.Nodes
	current := func() *engine.Group {
		mu.Lock()
		defer mu.Unlock()
		return c.Leader().Group(1)
	}
	var next, answered aligned.Int64
	var wg sync.WaitGroup
	for range pipeline {
		wg.Go(func() {
			for {
				i := next.Add(1) - 1
				if i >= blocks {
					return
				}
				first := wire.Seq(1 + i*size)
				for {
					o := rig.ProposeBlock(t, current(), id, first, 0, fmt.Sprint("k", first), fmt.Sprint("k", first+1),
						fmt.Sprint("k", first+2))
					if o.Status == wire.StatusOK {
						if want := fmt.Sprintf("k%d:1 k%d:1 k%d:1", first, first+1, first+2); strings.Join(o.Texts,
							" ") != want {
							t.Errorf("block at %d: %v, want %s", first, o, want)
						}
						break
					}
					if o.Status == wire.StatusSessionGone || o.Status == wire.StatusInvalid {
						t.Errorf("block at %d: %v", first, o)
						return
					}
				}
				answered.Add(1)
			}
		})
	}
	for i := range 3 {
		testcluster.Eventually(t, "progress", func() bool { return answered.Load() > int64((i+1)*blocks/5) })
		mu.Lock()
		leader := rig.ID(c.Leader())
		c.Stop(leader)
		c.Leader()
		c.Start(leader)
		mu.Unlock()
	}
	wg.Wait()
	s := c.Equal(1)
	if s.Commands != blocks*size {
		t.Errorf("%d commands executed, %d sent", s.Commands, blocks*size)
	}
}

// TestRetryAfterSnapshotToNewLeader checks that a retry gets the original reply from a new leader that restarted from a
// snapshot. A snapshot without the session table would cause a second execution (docs/reference/faults.md F28).
func TestRetryAfterSnapshotToNewLeader(t *testing.T) {
	rig.WithBothStores(t, testRetryAfterSnapshotToNewLeader)
}

func testRetryAfterSnapshotToNewLeader(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) { store(c); c.SnapshotBytes = 8 << 10 })
	id := c.OpenSession()
	first := c.Retry(id, 1, 0, "a", "b")
	filler := strings.Repeat("f", 1<<10)
	for {
		c.Propose(filler)
		behind := false
		for _, n := range c.Nodes {
			behind = behind || n.Group(1).Status().Snapshot <= first.Slot
		}
		if !behind {
			break
		}
	}
	for id := range c.Members {
		c.Stop(id)
		c.Start(id)
	}
	old := rig.ID(c.Leader())
	c.Stop(old)
	again := c.Retry(id, 1, 0, "a", "b")
	if again.String() != first.String() || again.Index != first.Index {
		t.Errorf("first %v, retry %v", first, again)
	}
	c.Start(old)
	if s := c.Equal(1); s.Sessions != 1 {
		t.Errorf("%+v", s)
	}
}

// TestSessionClose checks that blocks of a closed or unknown session are rejected with StatusSessionGone and not
// executed.
func TestSessionClose(t *testing.T) { synctest.Test(t, testSessionClose) }

func testSessionClose(t *testing.T) {
	c := rig.NewCluster(t, 1, false, nil)
	g := c.Leader().Group(1)
	id := c.OpenSession()
	if o := rig.ProposeBlock(t, g, id, 1, 0, "x"); o.Status != wire.StatusOK || o.Session != id || o.First != 1 {
		t.Fatal(o)
	}
	if o := rig.ProposeBlock(t, g, id, 0, 0); o.Status != wire.StatusOK {
		t.Fatal(o)
	}
	for _, o := range []rig.Outcome{rig.ProposeBlock(t, g, id, 2, 0, "x"), rig.ProposeBlock(t, g, id, 0, 0),
		rig.ProposeBlock(t, g, id+1, 1, 0, "x")} {
		if o.Status != wire.StatusSessionGone {
			t.Error(o)
		}
	}
	if s := g.Status(); s.Sessions != 0 || s.Commands != 1 {
		t.Errorf("%+v", s)
	}
}

// TestBusy checks that proposals fail with ErrBusy while the state machine is blocked, and that all accepted ones are
// answered once it resumes.
func TestBusy(t *testing.T) { synctest.Test(t, testBusy) }

func testBusy(t *testing.T) {
	gate := make(chan struct{})
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.QueueBytes, c.BatchBytes, c.Window = 64<<10, 4<<10, 4
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
			return &fake.Tally{Counts: map[string]uint64{}, Gate: func() { <-gate }}
		}
	})
	var g *engine.Group
	testcluster.Eventually(t, "a leader", func() bool {
		g = c.Nodes[1].Group(1)
		return rig.Stages(g).Loop.Leader() == 1
	})
	var taken, ok, busy aligned.Int64
	big := strings.Repeat("b", 2<<10)
	for busy.Load() == 0 {
		taken.Add(1)
		err := g.ProposeBlock(fake.EncodeBlock(0, 0, 0, big), engine.CompletionFunc(func(r *engine.Result) {
			switch r.Status {
			case wire.StatusOK:
				ok.Add(1)
			case wire.StatusBusy:
				busy.Add(1)
			default:
				t.Errorf("%v", r.Status)
			}
		}))
		if errors.Is(err, engine.ErrBusy) {
			busy.Add(1)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	close(gate)
	testcluster.Eventually(t, "all answered", func() bool { return ok.Load()+busy.Load() == taken.Load() })
	if ok.Load() == 0 {
		t.Error("nothing was done")
	}
}

// TestRestart checks that acknowledged commands and sessions survive a restart of all nodes without snapshots.
func TestRestart(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	id := c.OpenSession()
	first := c.Retry(id, 1, 0, "a", "b", "c")
	for i := range 50 {
		c.Propose(fmt.Sprint(i))
	}
	before := c.Equal(1)
	c.Close()
	for id := range c.Members {
		c.Start(id)
	}
	if o := c.Retry(id, 1, 0, "a", "b", "c"); o.String() != first.String() {
		t.Errorf("first %v, retry %v", first, o)
	}
	after := c.Equal(1)
	if after.Commands != before.Commands || after.Sessions != 1 {
		t.Errorf("before %+v\nafter %+v", before, after)
	}
	if p, err := c.Leader().Group(1).Query(context.Background(), []byte("17")); err != nil || string(p) != "1" {
		t.Errorf("%q %v", p, err)
	}
}

// TestRefusedDirectories checks that Open rejects each kind of unusable data directory with the right error.
func TestRefusedDirectories(t *testing.T) { rig.WithBothStores(t, testRefusedDirectories) }

func testRefusedDirectories(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, store)
	c.Propose("x")
	c.Equal(1)
	if _, err := tryOpen(c, func(cfg *engine.Config) {}); !errors.Is(err, wal.ErrInUse) {
		t.Errorf("in use: %v", err)
	}
	c.Close()
	if _, err := tryOpen(c, func(cfg *engine.Config) { store(cfg); cfg.Bootstrap = true }); !errors.Is(err, wal.ErrHistory) {
		t.Errorf("bootstrap over history: %v", err)
	}
	var id *wal.IdentityError
	if _, err := tryOpen(c, func(cfg *engine.Config) { store(cfg); cfg.Cluster = 78 }); !errors.As(err, &id) {
		t.Errorf("another cluster: %v", err)
	}
	if _, err := tryOpen(c, func(cfg *engine.Config) {
		store(cfg)
		cfg.Dir = filepath.Join(c.Dir,
			"2")
	}); !errors.As(err, &id) {
		t.Errorf("another node's: %v", err)
	}
	// Over your own transport, a node cannot ask its peers what a missing log means.
	network := c.Net
	ownTransport := func(cfg *engine.Config) { cfg.Transport = network.Node(1) }
	absent := func(cfg *engine.Config) {
		store(cfg)
		ownTransport(cfg)
		cfg.Dir = filepath.Join(c.Dir, "absent")
	}
	if _, err := tryOpen(c, absent); !errors.Is(err, wal.ErrNotBootstrapped) {
		t.Errorf("absent: %v", err)
	}
	if err := os.RemoveAll(filepath.Join(c.Dir, "1", "wal")); err != nil {
		t.Fatal(err)
	}
	if _, err := tryOpen(c, ownTransport); !errors.Is(err, wal.ErrNotBootstrapped) {
		t.Errorf("wiped: %v", err)
	}
	if n := wire.Outstanding(); n != 0 {
		t.Errorf("%d buffers not released", n)
	}
}

// tryOpen opens node 1 with a modified Config, without connecting it to the cluster.
func tryOpen(c *rig.Cluster, change func(*engine.Config)) (*engine.Node, error) {
	old := c.Config
	c.Config = func(cfg *engine.Config) {
		old(cfg)
		cfg.Transport = nil
		cfg.Members = map[wire.NodeID]string{1: "127.0.0.1:1", 2: "127.0.0.1:2", 3: "127.0.0.1:3"}
		cfg.Listen = "127.0.0.1:0"
		change(cfg)
	}
	defer func() { c.Config = old }()
	was := c.Nodes[1]
	loop := c.Net
	c.Net = nil
	n, err := c.Open(1, false, nil)
	c.Net = loop
	if was != nil {
		c.Nodes[1] = was
	}
	return n, err
}

// TestConfigIsCopied changes the caller's map after Open, as a program does that adds the next node to it. The running
// node must not see the change.
func TestConfigIsCopied(t *testing.T) { synctest.Test(t, testConfigIsCopied) }

func testConfigIsCopied(t *testing.T) {
	c := rig.NewCluster(t, 1, false, nil)
	c.Members[2] = "node-2"
	if members := rig.ConfigOf(c.Nodes[1]).Members; len(members) != 1 {
		t.Errorf("the node has the members %v", members)
	}
}

// TestUsedPort checks that Open fails on a busy port before it creates the data directory, so that the operator can fix
// the address and bootstrap again.
func TestUsedPort(t *testing.T) {
	ln := testcluster.Listen(t)
	defer ln.Close()
	dir := filepath.Join(t.TempDir(), "1")
	_, err := engine.Open(engine.Config{
		Node: 1, Cluster: 77, Members: map[wire.NodeID]string{1: ln.Addr().String()}, Dir: dir, Bootstrap: true,
		NewStateMachine: fake.NewTally, Logger: testcluster.Logger(t),
	})
	if !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), ln.Addr().String()) {
		t.Errorf("%v", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the data directory was touched: %v", err)
	}
}

// TestConfigFaults checks that Open reports all configuration errors at once.
func TestConfigFaults(t *testing.T) {
	_, err := engine.Open(engine.Config{Node: 9, Members: map[wire.NodeID]string{1: "nonsense", 2: "b:1"},
		Tick: time.Nanosecond})
	for _, want := range []string{"cluster id 0", "no data directory", "no state machine", "tick", "nonsense",
		"node 9 is not among"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is missing in: %v", want, err)
		}
	}
}

// TestManyGroups checks that groups sharing one log stay separate, and that a restart rebuilds each of them.
func TestManyGroups(t *testing.T) { synctest.Test(t, testManyGroups) }

func testManyGroups(t *testing.T) {
	const groups = 4
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) { c.Groups = groups })
	ctx := context.Background()
	propose := func(id wire.GroupID, cmd string) {
		testcluster.Eventually(t, "proposing in a group", func() bool {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			_, err := c.LeaderOf(id).Group(id).Propose(ctx, []byte(cmd))
			return err == nil
		})
	}
	for id := wire.GroupID(1); id <= groups; id++ {
		for range id {
			propose(id, fmt.Sprint("g", id))
		}
	}
	c.Close()
	for id := range c.Members {
		c.Start(id)
	}
	for id := wire.GroupID(1); id <= groups; id++ {
		propose(id, "more")
		if s := c.Equal(id); s.Commands != uint64(id)+1 {
			t.Errorf("group %d: %+v", id, s)
		}
	}
	if c.Nodes[1].Group(0) != nil || c.Nodes[1].Group(groups+1) != nil {
		t.Error("groups that do not exist")
	}
}
