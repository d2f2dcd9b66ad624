package members

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// A build returns a state machine that counts the command "new" 1+extra times.
type build func(extra uint64) engine.StateMachine

// resultsOnly has no hash of its own.
func resultsOnly(extra uint64) engine.StateMachine {
	var n uint64
	return engine.Simple{
		Do: func(cmd []byte) []byte {
			if string(cmd) == "new" {
				n += 1 + extra
			}
			return fmt.Append(nil, n)
		},
		Read: func([]byte) ([]byte, error) { return fmt.Append(nil, n), nil },
		Save: func(w io.Writer) error { _, err := fmt.Fprint(w, n); return err },
		Load: func(r io.Reader) error { _, err := fmt.Fscan(r, &n); return err },
	}
}

// skew changes a tally's count and hash, but not its results.
func skew(m *fake.Tally, extra uint64, apply func()) {
	before := m.Counts["new"]
	apply()
	added := extra * (m.Counts["new"] - before)
	m.Counts["new"] += added
	m.Hash += added
}

type skewedTally struct {
	*fake.Tally
	extra uint64
}

func (m skewedTally) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	skew(m.Tally, m.extra, func() { m.Tally.Apply(s, b, out) })
}

type skewedStore struct {
	*rig.DiskTally
	extra uint64
}

func (m skewedStore) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	skew(m.Tally, m.extra, func() { m.DiskTally.Apply(s, b, out) })
}

var skewedBuilds = map[string]build{
	"results": resultsOnly,
	"hasher":  func(extra uint64) engine.StateMachine { return skewedTally{fake.NewTally(1).(*fake.Tally), extra} },
	"disk": func(extra uint64) engine.StateMachine {
		return skewedStore{rig.NewDiskTally(1).(*rig.DiskTally), extra}
	},
}

// mixedCluster runs a build whose argument differs from node to node.
type mixedCluster struct {
	*rig.Cluster
	extra  map[wire.NodeID]uint64 // of the next start
	rejoin bool
}

func newMixedCluster(t *testing.T, tcp bool, b build, extras ...uint64) *mixedCluster {
	c := &mixedCluster{extra: map[wire.NodeID]uint64{}}
	for i, extra := range extras {
		c.extra[wire.NodeID(i+1)] = extra
	}
	c.Cluster = rig.NewCluster(t, len(extras), tcp, func(config *engine.Config) {
		extra := c.extra[config.Node]
		config.NewStateMachine = func(wire.GroupID) engine.StateMachine { return b(extra) }
		config.Rejoin = c.rejoin
	})
	c.Propose("old")
	c.Propose("old")
	return c
}

func forEachBuild(t *testing.T, test func(*testing.T, build)) {
	for name, b := range skewedBuilds {
		t.Run(name, rig.Virtual(func(t *testing.T) { test(t, b) }))
	}
}

func (c *mixedCluster) lead(id wire.NodeID) {
	testcluster.Eventually(c.T, "the transfer succeeds", func() bool {
		return c.Leader().Group(1).Transfer(c.T.Context(), id) == nil
	})
}

// awaitFailure waits until a node has stopped, and returns its error.
func (c *mixedCluster) awaitFailure(id wire.NodeID) error {
	n := c.Nodes[id]
	testcluster.Eventually(c.T, "the node stops", func() bool { return n.Err() != nil })
	delete(c.Nodes, id)
	return n.Close()
}

func (c *mixedCluster) expectCount(want string, ids ...wire.NodeID) {
	c.T.Helper()
	for _, id := range ids {
		testcluster.Eventually(c.T, "the node is ready", func() bool { return c.Nodes[id].Ready() == nil })
		if got, err := c.Nodes[id].Group(1).Read(c.T.Context(), []byte("new")); string(got) != want {
			c.T.Fatalf("node %d has %q (%v), want %s", id, got, err, want)
		}
	}
}

// crash stops a node, and undoes what it writes while it stops.
func (c *mixedCluster) crash(id wire.NodeID) {
	synctest.Wait()
	image := filepath.Join(c.Dir, "image")
	c.Must(os.CopyFS(image, os.DirFS(c.DirOf(id))))
	c.Stop(id)
	c.Must(os.RemoveAll(c.DirOf(id)))
	c.Must(os.Rename(image, c.DirOf(id)))
}

func expectDiverged(t testing.TB, what string, err error, remedy string) {
	t.Helper()
	if !errors.Is(err, engine.ErrDiverged) || engine.MayBeDone(err) || !strings.Contains(err.Error(), remedy) {
		t.Fatalf("%s: got %v, want ErrDiverged with %q", what, err, remedy)
	}
}

// A leader whose state differs from both peers' must stop, and stay stopped until the operator has chosen a remedy. The
// majority must go on without failing a request.
func TestOutvotedNodeStops(t *testing.T) {
	forEachBuild(t, func(t *testing.T, b build) {
		c := newMixedCluster(t, false, b, 5, 0, 0)
		c.lead(1)
		c.Propose("new")
		for end := time.Now().Add(6 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			_, err := c.Nodes[2].Group(1).Do(t.Context(), []byte("old"))
			c.Must(err)
			c.expectCount("1", 2, 3)
		}
		expectDiverged(t, "Wait", c.awaitFailure(1), datadir.OutvotedFile)
		for _, c.rejoin = range []bool{true, false} {
			_, err := c.Open(1, false, nil)
			expectDiverged(t, "Open", err, "refound")
		}
		marker := filepath.Join(c.DirOf(1), datadir.OutvotedFile)
		c.Must(os.Remove(marker))
		if got, err := c.Start(1).Group(1).Read(t.Context(), []byte("new")); err == nil {
			t.Fatalf("without the marker, the wrong build answers %q", got)
		}
		expectDiverged(t, "Wait", c.awaitFailure(1), datadir.OutvotedFile)
		c.Must(os.Remove(marker))
		c.extra[1] = 0
		c.Start(1)
		c.expectCount("1", 1)
	})
}

// An unattended node rejoins after its log has diverged. It must not do that with a state that may be the only right one.
func TestOutvotedNodeDoesNotRepairItself(t *testing.T) {
	c := newMixedCluster(t, true, resultsOnly, 5, 0, 0)
	config := *rig.ConfigOf(c.Nodes[1])
	c.Propose("new")
	expectDiverged(t, "Wait", c.awaitFailure(1), "move its data directory aside")
	c.expectCount("1", 2, 3)
	config.Listener = nil
	config.Bootstrap = false
	config.Unattended = true
	n, err := engine.Open(config)
	if err == nil {
		n.Close()
	}
	expectDiverged(t, "Open", err, "move its data directory aside")
	c.StopAll()
	dirs := []string{c.DirOf(1), c.DirOf(2)}
	_, err = engine.PlanRefounding(engine.RefoundConfig{From: dirs})
	if err == nil || !strings.Contains(err.Error(), "another state") {
		t.Errorf("refound from both sides: %v", err)
	}
}

func (c *mixedCluster) expectRefusals() {
	c.T.Helper()
	for id, n := range c.Nodes {
		ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
		defer cancel()
		g := n.Group(1)
		const remedy = "paxbench transfer"
		expect := func(what string, _ any, err error) {
			c.T.Helper()
			expectDiverged(c.T, fmt.Sprint(what, " on node ", id), err, remedy)
		}
		answer, err := g.Read(ctx, []byte("new"))
		expect("Read", answer, err)
		answer, err = g.QueryStale(ctx, []byte("new"))
		expect("QueryStale", answer, err)
		expect("ReadBarrier", nil, g.ReadBarrier(ctx))
		answer, err = g.Do(ctx, []byte("new"))
		expect("Do", answer, err)
		groups, err := n.Backup(ctx, io.Discard)
		expect("Backup", groups, err)
		expect("Ready", nil, n.Ready())
	}
}

// Without a majority, no node may answer, not even just after a restart. The steps in the error must end that.
func TestNoMajorityRefuses(t *testing.T) {
	forEachBuild(t, func(t *testing.T, b build) {
		c := newMixedCluster(t, false, b, 1, 0, 2)
		c.Propose("new")
		time.Sleep(6 * time.Second)
		c.expectRefusals()
		c.StopAll()
		_, err := engine.PlanRefounding(engine.RefoundConfig{From: []string{c.DirOf(1), c.DirOf(2)}, NewStore: rig.NewDiskTally})
		if err == nil || !strings.Contains(err.Error(), "another state") {
			t.Errorf("refound from two sides: %v", err)
		}
		c.StartAll()
		c.expectRefusals()

		c.lead(2)
		c.Stop(1)
		c.Must(os.RemoveAll(c.DirOf(1)))
		c.rejoin = true // its build is still wrong, so only a copy of the leader's state can match
		c.Start(1)
		expectDiverged(t, "Wait", c.awaitFailure(3), datadir.OutvotedFile)
		c.expectCount("1", 1, 2)
		_, err = c.Nodes[1].Group(1).Do(t.Context(), []byte("old"))
		c.Must(err)
	})
}

// The leader that the operator has chosen must stay, or an emptied node would copy another state in some groups.
func TestDivergenceSuspendsPreferredLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMixedCluster(t, false, resultsOnly, 0, 1, 2)
		base := c.Config
		c.Config = func(config *engine.Config) {
			base(config)
			config.Prefer = 3
		}
		c.StopAll()
		c.StartAll()
		c.Propose("new")
		time.Sleep(6 * time.Second)
		c.lead(1)
		time.Sleep(time.Minute)
		if leader := rig.ID(c.Leader()); leader != 1 {
			t.Fatalf("node %d leads", leader)
		}
	})
}

// A node that has been down must not break a tie by installing the snapshot of whichever side leads.
func TestLaggingNodeBreaksNoTie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMixedCluster(t, false, resultsOnly, 5, 0, 0)
		small := c.Config
		c.Config = func(config *engine.Config) {
			small(config)
			rig.SmallSnapshots(config)
		}
		c.StopAll()
		c.Start(1)
		c.Start(2)
		c.lead(1)
		c.Propose("new")
		c.Trimmed(c.Nodes[1].Group(1).Status().Applied)
		time.Sleep(6 * time.Second)
		c.expectRefusals()
		c.Start(3)
		time.Sleep(time.Minute)
		c.Stop(3)
		c.expectRefusals()
	})
}

// A remote client must get the same refusal, and not a timeout. A reset of the results' hash must end it.
func TestClientLearnsOfDivergence(t *testing.T) {
	c := newMixedCluster(t, true, resultsOnly, 1, 0)
	remote, err := client.Dial(t.Context(), client.Config{Cluster: 77, Addrs: []string{c.Members[1]}})
	c.Must(err)
	defer remote.Close()
	c.Propose("new")
	for _, n := range c.Nodes {
		testcluster.Eventually(t, "the node refuses", func() bool {
			err := n.Ready()
			return err != nil && strings.Contains(err.Error(), "no majority")
		})
	}
	_, err = remote.Do(t.Context(), []byte("new"))
	expectDiverged(t, "Do", err, "paxbench transfer")
	_, err = remote.Query(t.Context(), []byte("new"), wire.QueryLinearizable)
	expectDiverged(t, "Read", err, "paxbench transfer")
	if _, err := rig.AskBackup(t, c.DialNode(1), 1, 0); err == nil || !strings.Contains(err.Error(), "no majority") {
		t.Errorf("backup: %v", err)
	}
	c.Must(c.Leader().Group(1).ResetResultHash(t.Context()))
	testcluster.Eventually(t, "the nodes serve again", func() bool { return c.Nodes[1].Ready() == nil && c.Nodes[2].Ready() == nil })
	_, err = remote.Do(t.Context(), []byte("old"))
	c.Must(err)
}

// A refounded cluster replays the old log, and then saves its state for good. It must not do that with an edited build.
func TestRefoundKeepsConfirmedHash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMixedCluster(t, false, resultsOnly, 0)
		c.Propose("new")
		time.Sleep(20 * time.Second)
		c.crash(1)
		old := filepath.Join(c.Dir, "old")
		c.Must(os.Rename(c.DirOf(1), old))
		p, err := engine.PlanRefounding(engine.RefoundConfig{From: []string{old}, Dir: c.DirOf(1)})
		c.Must(err)
		c.Must(errors.Join(p.Write(), p.Close()))
		c.extra[1] = 5
		c.Start(1)
		if err := c.awaitFailure(1); !strings.Contains(err.Error(), "previous build") {
			t.Fatal(err)
		}
		clear(c.extra)
		c.Start(1)
		c.expectCount("1", 1)
	})
}

// If all nodes crash and start with an edited build, they agree on a wrong past. Each must refuse that build and save nothing,
// so that the previous one still has the data.
func TestReplayMustReachConfirmedHash(t *testing.T) {
	for _, size := range []int{1, 3} {
		forEachBuild(t, func(t *testing.T, b build) {
			c := newMixedCluster(t, false, b, make([]uint64, size)...)
			time.Sleep(20 * time.Second)
			c.Propose("new")
			time.Sleep(8 * time.Second) // long enough for a comparison, but not for a store's commit
			var ids []wire.NodeID
			for id := range c.Members {
				ids = append(ids, id)
				c.Net.Isolate(id, true)
			}
			for _, id := range ids {
				c.crash(id)
				c.extra[id] = 5
			}
			c.Net.Heal()
			for _, id := range ids { // each alone, because none may need a peer to find out
				n := c.Start(id)
				testcluster.Eventually(t, "the node stops", func() bool {
					if n.Ready() == nil {
						t.Fatalf("node %d is ready with the edited build", id)
					}
					return n.Err() != nil
				})
				if err := c.awaitFailure(id); !strings.Contains(err.Error(), "previous build") {
					t.Fatal(err)
				}
			}
			clear(c.extra)
			c.StartAll()
			c.expectCount("1", ids...)
		})
	}
}
