package typed

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// program is a build of a service.
type program struct {
	create       func(wire.GroupID) engine.StateMachine
	version, min int
}

// cluster runs nodes whose builds can be replaced, and may be refused.
type cluster struct {
	*testcluster.Cluster[*engine.Node]
	t    testing.TB
	next program
	hold bool                    // Config.HoldUpgrade of the next start
	runs map[wire.NodeID]program // the build that each node last started with
	log  logBuffer

	electionTicks int // of the next start
}

var nodeIDs = []wire.NodeID{1, 2, 3}

type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func (b *logBuffer) reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text.Reset()
}

func (b *logBuffer) await(t *testing.T, text string) {
	t.Helper()
	testcluster.Eventually(t, "the output has "+text, func() bool { return strings.Contains(b.String(), text) })
}

// newCluster must be called inside synctest.Test, unless tcp is set.
func newCluster(t *testing.T, tcp bool, p program) *cluster { return newClusterOf(t, 3, tcp, p) }

func newClusterOf(t testing.TB, size int, tcp bool, p program) *cluster {
	c := &cluster{t: t, next: p, runs: map[wire.NodeID]program{}}
	c.Cluster = testcluster.New(t, size, tcp, func(s testcluster.NodeConfig) (*engine.Node, error) {
		c.runs[s.Node] = c.next
		_, err := os.Stat(s.Dir)
		wiped := err != nil && !s.Bootstrap
		return engine.Open(engine.Config{Node: s.Node, Cluster: 1, Members: s.Members, Dir: s.Dir, Bootstrap: s.Bootstrap,
			Transport: s.Transport, Listener: s.Listener, Logger: slog.New(slog.NewTextHandler(&c.log, nil)),
			NewStateMachine: c.next.create, StateMachineVersion: c.next.version, StateMachineVersionMin: c.next.min,
			Rejoin: wiped, HoldUpgrade: c.hold, ElectionTicks: c.electionTicks})
	})
	if !tcp {
		c.Net.SetFault(transport.Fault{DelayMin: time.Millisecond, DelayMax: time.Millisecond})
		time.Sleep(time.Second) // without a handshake, the nodes first exchange their levels
	}
	for id := range c.Members {
		check(t, c.awaitReady(id))
	}
	return c
}

func (c *cluster) group(id wire.NodeID) *engine.Group { return c.Nodes[id].Group(1) }

func (c *cluster) awaitReady(id wire.NodeID) error {
	n := c.Nodes[id]
	testcluster.Eventually(c.t, "the node is ready or has stopped", func() bool { return n.Ready() == nil || n.Err() != nil })
	if n.Err() == nil {
		return nil
	}
	delete(c.Nodes, id)
	return n.Close()
}

// awaitFailure waits until a node has stopped by itself, and returns its error.
func (c *cluster) awaitFailure(id wire.NodeID) error {
	n := c.Nodes[id]
	testcluster.Eventually(c.t, "the node stops", func() bool { return n.Err() != nil })
	delete(c.Nodes, id)
	return n.Close()
}

// awaitOutvoted waits until a node has stopped as outvoted, and lets it start again.
func (c *cluster) awaitOutvoted(id wire.NodeID) {
	c.t.Helper()
	if err := c.awaitFailure(id); !errors.Is(err, engine.ErrDiverged) {
		c.t.Fatalf("node %d has stopped with %v", id, err)
	}
	check(c.t, os.Remove(filepath.Join(c.dirOf(id), "outvoted")))
}

// deploy restarts nodes with a build, and returns the first refusal.
func (c *cluster) deploy(p program, ids ...wire.NodeID) error {
	c.next = p
	for _, id := range ids {
		if c.Nodes[id] != nil {
			c.Stop(id)
		}
		if _, err := c.Open(id, false, nil); err != nil {
			return err
		}
		if err := c.awaitReady(id); err != nil {
			return err
		}
	}
	return nil
}

// openAll starts stopped nodes with a build, and does not wait for them.
func (c *cluster) openAll(p program, ids ...wire.NodeID) (err error) {
	c.next = p
	for _, id := range ids {
		err = errors.Join(err, errOf(c.Open(id, false, nil)))
	}
	return err
}

// restartAll closes the running nodes, starts all with a build, and returns their refusals.
func (c *cluster) restartAll(p program) error {
	c.Close()
	if err := c.openAll(p, nodeIDs[:len(c.Members)]...); err != nil {
		return err
	}
	return c.awaitAll()
}

// awaitAll waits until all running nodes are ready, or returns the first refusal.
func (c *cluster) awaitAll() (err error) {
	testcluster.Eventually(c.t, "all nodes are ready, or one has stopped", func() bool {
		ready := true
		for _, n := range c.Nodes {
			ready = ready && n.Ready() == nil
			err = cmp.Or(err, n.Err())
		}
		return ready || err != nil
	})
	return err
}

// restore replaces all nodes' data with a backup of it, and leaves them stopped.
func (c *cluster) restore() {
	var backup bytes.Buffer
	check(c.t, errOf(c.Nodes[1].Backup(c.t.Context(), &backup)))
	for id := range c.Members {
		c.wipe(id)
		config := engine.RefoundConfig{Dir: c.dirOf(id), Node: id, Members: c.Members}
		check(c.t, errOf(engine.Restore(config, bytes.NewReader(backup.Bytes()))))
	}
}

func (c *cluster) crashAll() {
	for id := range c.Members {
		c.crash(id)
	}
}

func (c *cluster) dirOf(id wire.NodeID) string { return filepath.Join(c.Dir, fmt.Sprint(id)) }

// wipe stops a node and deletes its data.
func (c *cluster) wipe(id wire.NodeID) {
	c.Stop(id)
	check(c.t, os.RemoveAll(c.dirOf(id)))
}

// crash stops a node, and undoes whatever it writes or sends while it stops.
func (c *cluster) crash(id wire.NodeID) {
	c.Net.Isolate(id, true)
	defer c.Net.Heal()
	synctest.Wait()
	image := filepath.Join(c.Dir, "image")
	check(c.t, os.CopyFS(image, os.DirFS(c.dirOf(id))))
	c.wipe(id)
	check(c.t, os.Rename(image, c.dirOf(id)))
}

func (c *cluster) awaitVersion(version int) {
	c.t.Helper()
	for id := range c.Nodes {
		testcluster.Eventually(c.t, "the version is in force and saved", func() bool {
			s := c.group(id).Status()
			return s.StateMachineVersion == version && !s.VersionUnsaved
		})
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errOf[T any](_ T, err error) error { return err }

// expectError fails the test unless err mentions all the texts.
func expectError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("want an error with %q, got %v", text, err)
		}
	}
}

// recordOwn puts the machine's own schema in force, as a leader would.
func recordOwn[S any](t testing.TB, m *machine[S], from, to int) {
	t.Helper()
	check(t, m.UseBuild(upkeep.Build{Version: to}))
	check(t, m.RecordSchema(from, to, m.Schema()))
}
