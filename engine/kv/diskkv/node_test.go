package diskkv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// cluster runs nodes that commit after every few writes, and counts the increments of one key.
type cluster struct {
	*testcluster.Cluster[*engine.Node]
	machine func() engine.StateMachine // for the next node that starts
	rejoin  bool
	rebuild bool
	client  *client.Client
	count   int64
}

func onDisk() engine.StateMachine   { return New() }
func inMemory() engine.StateMachine { return kv.New() }

func newCluster(t *testing.T, size int, machine func() engine.StateMachine, changes ...func(*engine.Config)) *cluster {
	t.Parallel()
	c, log := &cluster{machine: machine}, testcluster.Logger(t)
	c.Cluster = testcluster.New(t, size, true, func(n testcluster.NodeConfig) (*engine.Node, error) {
		config := engine.Config{
			Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap, Listener: n.Listener,
			Rejoin: c.rejoin, Logger: log, SnapshotBytes: 1 << 10, RetainBytes: 1 << 10, SegmentBytes: 1 << 20,
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return c.machine() }, RebuildStore: c.rebuild,
		}
		for _, change := range changes {
			change(&config)
		}
		return engine.Open(config)
	})
	c.dial()
	return c
}

func (c *cluster) dial() {
	config := client.Config{Cluster: 7}
	for _, addr := range c.Members {
		config.Addrs = append(config.Addrs, addr)
	}
	own := must(client.Dial(c.T.Context(), config))
	c.client = own
	c.T.Cleanup(func() { own.Close() })
}

// write increments the key n times, checks each result, and waits until all running nodes have the last. It also waits
// after every ten, because a node that fell behind the short log would get a snapshot that the tests do not expect.
func (c *cluster) write(n int) {
	c.T.Helper()
	for ; n > 10; n -= 10 {
		c.write(10)
	}
	for range n {
		c.count++
		r := must(kv.DecodeResult(must(c.client.Do(c.T.Context(), kv.AppendIncr(nil, []byte("k"), 1)))))
		if got, _ := r.Int(); got != c.count {
			c.T.Fatalf("increment %d returned %d", c.count, got)
		}
	}
	for id, node := range c.Nodes {
		testcluster.Eventually(c.T, fmt.Sprintf("node %d has version %d", id, c.count), func() bool {
			p, _ := node.Group(1).QueryStale(c.T.Context(), kv.AppendQueryGet(nil, []byte("k")))
			a, _ := kv.DecodeGetAnswer(p)
			return a.Version == uint64(c.count)
		})
	}
}

func (c *cluster) path(id wire.NodeID, name string) string {
	return filepath.Join(c.Dir, fmt.Sprint(id), name)
}

func (c *cluster) snapshots(id wire.NodeID) []string {
	return must(filepath.Glob(c.path(id, "snap/snap-*")))
}

// replace makes the directory to a copy of the directory from.
func replace(to, from string) { must(0, errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from)))) }

func (c *cluster) refused(id wire.NodeID, why string) {
	c.T.Helper()
	_, err := c.Open(id, false, nil)
	if e, ok := errors.AsType[*engine.MissingError](err); !ok || e.Store == "" || !strings.Contains(err.Error(), why) {
		c.T.Fatalf("want a refusal because %q, got: %v", why, err)
	}
}

// A restart must neither repeat nor lose commands, and must not need a snapshot. Only a peer that lags behind the
// trimmed log causes one.
func TestRestartAndCatchUp(t *testing.T) {
	testutil.Slow(t)
	c := newCluster(t, 3, onDisk)
	c.write(60)
	for id := range c.Members {
		c.Stop(id)
		c.Start(id)
		c.write(1)
	}
	for id := range c.Members {
		if names := c.snapshots(id); len(names) > 0 {
			t.Errorf("snapshots that nothing needed: %v", names)
		}
	}
	c.Stop(3)
	c.write(100)
	c.Start(3)
	c.write(1)
	if len(c.snapshots(3)) != 1 {
		t.Error("node 3 caught up without a snapshot, so the log was not trimmed")
	}
	c.Stop(3)
	c.Start(3)
	c.write(1)
}

// A store that does not belong to the log would make the node serve a state that never existed. Each refusal must also
// leave the directory usable.
func TestWrongStore(t *testing.T) {
	testutil.Slow(t)
	c, old, right, other := newCluster(t, 3, onDisk), t.TempDir(), t.TempDir(), t.TempDir()
	c.write(40)
	c.Stop(1)
	replace(old, c.path(1, ""))
	c.Start(1)
	c.write(80)
	c.Stop(1)
	c.Stop(2)
	replace(right, c.path(1, ""))
	replace(other, c.path(2, "state"))
	c.Start(2)

	must(0, os.RemoveAll(c.path(1, "state")))
	c.refused(1, "it is empty")
	replace(c.path(1, "state"), filepath.Join(old, "state"))
	c.refused(1, "it is an outdated copy")
	replace(c.path(1, "state"), other)
	c.refused(1, "another node")
	replace(c.path(1, "state"), filepath.Join(right, "state"))
	c.machine = inMemory
	c.refused(1, "--store disk")
	c.machine = onDisk
	c.Start(1)
	c.write(1)
	c.Stop(1)

	for _, name := range []string{"wal", "snap"} {
		replace(c.path(1, name), filepath.Join(old, name))
	}
	c.Stop(3)                                      // with both peers, the node would recover by itself
	for _, c.rebuild = range []bool{true, false} { // a rebuild would hide that the node has lost votes
		c.refused(1, "the rest of the directory")
	}
	c.Start(3)
	c.rejoin = true
	c.Start(1)
	c.write(1)
	must(os.Stat(c.path(1, "state/1/kv.db.lost")))
}

// A damaged snapshot beside a current store must not matter. A damaged checkpoint holds wrong sessions, so the node
// must refuse to start, name the file, and recover by a rejoin (docs/reference/faults.md F17).
func TestDamageBesideStore(t *testing.T) {
	testutil.Slow(t)
	c := newCluster(t, 3, onDisk)
	damage := func(pattern string) (file string) {
		c.Stop(1)
		files := must(filepath.Glob(c.path(1, pattern)))
		file = files[len(files)-1]
		p := must(os.ReadFile(file))
		p[len(p)/2] ^= 1
		must(0, os.WriteFile(file, p, 0o600))
		return file
	}
	c.write(40)
	must(c.Nodes[1].Group(1).Snapshot(t.Context()))
	damage("snap/snap-*")
	c.Start(1)
	c.write(40)
	c.refused(1, filepath.Base(damage("snap/ckpt-*")))
	c.rejoin = true
	c.Start(1)
	c.write(1)
}

// A second start on a directory that is in use must be refused at once. It must not wait for the database's own lock,
// or move the store aside.
func TestDirectoryInUse(t *testing.T) {
	c := newCluster(t, 3, onDisk)
	c.write(1)
	for _, c.rejoin = range []bool{true, false} {
		if _, err := c.Open(1, false, testcluster.Listen(t)); !errors.Is(err, wal.ErrInUse) {
			t.Errorf("rejoin %v: %v", c.rejoin, err)
		}
	}
	if _, err := os.Stat(c.path(1, "state/1/kv.db")); err != nil {
		t.Error(err)
	}
	c.write(1)
}

// A node that ran in memory continues on disk, and the directory of a node on disk can be recovered as a new cluster.
func TestConvertAndRefound(t *testing.T) {
	c := newCluster(t, 1, inMemory)
	c.write(50)
	c.Stop(1)
	c.machine = onDisk
	c.Start(1)
	c.write(50)
	c.Stop(1)

	config := engine.RefoundConfig{From: []string{c.path(1, "")}, Dir: filepath.Join(t.TempDir(), "1")}
	if _, err := engine.PlanRefounding(config); err == nil || !strings.Contains(err.Error(), "NewStore") {
		t.Fatalf("without NewStore: %v", err)
	}
	config.NewStore = func(wire.GroupID) engine.DiskStateMachine { return New() }
	plan := must(engine.PlanRefounding(config))
	must(0, errors.Join(plan.Write(), plan.Close()))
	c.Dir = filepath.Dir(config.Dir)
	c.Start(1)
	c.dial()
	r := must(kv.DecodeResult(must(c.client.Do(t.Context(), kv.AppendIncr(nil, []byte("k"), 1)))))
	if sum, _ := r.Int(); sum != 101 {
		t.Errorf("increment 101 returned %d", sum)
	}
}

// failing fails the method that is named in fault, after it has done its work.
type failing struct {
	engine.DiskStateMachine
	fault *atomic.Value
}

var errInjected = errors.New("injected")

// StateSize keeps the leader from estimating the state by its files. It would then keep so much log for a node that was
// catching up a moment ago that the node would need no Restore.
func (f failing) StateSize() engine.StateSize { return f.DiskStateMachine.(engine.Sizer).StateSize() }

func (f failing) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	if f.DiskStateMachine.Apply(s, b, out); f.fault.CompareAndSwap("Apply", "") {
		out.Fail(errInjected)
	}
}

func (f failing) Commit(mark string) (string, error) {
	durable, err := f.DiskStateMachine.Commit(mark)
	if f.fault.CompareAndSwap("Commit", "") {
		err = errInjected
	}
	return durable, err
}

func (f failing) Restore(src io.Reader) error {
	err := f.DiskStateMachine.Restore(src)
	if f.fault.CompareAndSwap("Restore", "") {
		err = errInjected
	}
	return err
}

// An error of the store must stop its node without a wrong result, and the node must start again afterwards.
func TestStoreFails(t *testing.T) {
	testutil.Slow(t)
	var fault atomic.Value
	c := newCluster(t, 3, func() engine.StateMachine { return failing{New(), &fault} })
	c.write(1)
	for _, method := range []string{"Apply", "Commit", "Restore"} {
		running := c.Nodes
		c.Nodes = map[wire.NodeID]*engine.Node{} // keep write from waiting for the node that fails
		if method == "Restore" {
			must(0, running[3].Close())
			c.write(100)
		}
		fault.Store(method)
		if method == "Restore" {
			running[3] = c.Start(3)
			clear(c.Nodes)
		}
		c.write(30)
		c.Nodes = running
		testcluster.Eventually(t, "a node stops", func() bool {
			for id, node := range running {
				if node.Err() != nil {
					if err := node.Close(); !errors.Is(err, errInjected) {
						t.Fatalf("%s: %v", method, err)
					}
					c.Start(id)
					return true
				}
			}
			return false
		})
		c.write(1)
	}
}

// A node that has found damage must stop, even if no command follows. Otherwise it stays the leader and fails every read.
func TestDamageStopsNode(t *testing.T) {
	t.Parallel()
	for name, find := range map[string]func(*testing.T, *engine.Group){
		"read":     func(t *testing.T, g *engine.Group) { _, _ = g.Read(t.Context(), kv.AppendQueryGet(nil, []byte("v"))) },
		"snapshot": func(t *testing.T, g *engine.Group) { _, _ = g.Snapshot(t.Context()) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, onDisk)
			must(c.client.Do(t.Context(), kv.AppendPut(nil, []byte("v"), bytes.Repeat([]byte("precious"), 1200))))
			c.write(1)
			c.Stop(1)
			for _, file := range must(filepath.Glob(c.path(1, "state/1/*/*.val"))) {
				p := must(os.ReadFile(file))
				if i := bytes.Index(p, []byte("precious")); i >= 0 {
					p[i] ^= 1
					must(0, os.WriteFile(file, p, 0o600))
				}
			}
			node := c.Start(1)
			delete(c.Nodes, 1)
			defer node.Close()
			must(node.Group(1).Do(t.Context(), kv.AppendIncr(nil, []byte("k"), 1)))
			find(t, node.Group(1))
			testcluster.Eventually(t, "the node stops", func() bool { return errors.Is(node.Err(), engine.ErrStoreFailed) })
		})
	}
}

// A node whose store is deleted while it takes writes must save its state without writing to the store, and have every
// acknowledged write after a restart. A file in place of the directory keeps it from creating anything there.
func TestDeletedUnderLoad(t *testing.T) {
	c := newCluster(t, 1, onDisk)
	c.write(50)
	node, dir := c.Nodes[1], c.path(1, "state/1")
	delete(c.Nodes, 1)
	defer node.Close()
	must(0, errors.Join(os.Rename(dir, dir+".trash"), os.WriteFile(dir, nil, 0o600), os.RemoveAll(dir+".trash")))
	acknowledged := uint64(c.count)
	for node.Err() == nil {
		if _, err := node.Group(1).Do(t.Context(), kv.AppendIncr(nil, []byte("k"), 1)); err != nil {
			break
		}
		acknowledged++
	}
	testcluster.Eventually(t, "the node stops", func() bool { return node.Err() != nil })
	if err := node.Close(); !strings.Contains(fmt.Sprint(err), "the state is saved") || acknowledged > 500 {
		t.Fatalf("after %d writes: %v", acknowledged, err)
	}
	must(0, os.Remove(dir))
	g := c.Start(1).Group(1)
	r := must(kv.DecodeResult(must(g.Do(t.Context(), kv.AppendIncr(nil, []byte("k"), 0)))))
	if got, _ := r.Int(); got < int64(acknowledged) || got > int64(acknowledged)+1 {
		t.Errorf("%d increments were acknowledged, and the key is %d", acknowledged, got)
	}
}

// repeating writes snapshots in which the key k2 has become a second k1, as a diverged replica can.
type repeating struct{ *kv.KV }

type snapshotBytes struct{ *bytes.Reader }

func (snapshotBytes) Release() {}

func (r repeating) Snapshot() (engine.Snapshot, error) {
	return snapshotBytes{bytes.NewReader(bytes.ReplaceAll(snapshot(r.KV), []byte("\x02k2"), []byte("\x02k1")))}, nil
}

// Large backups are verified with a store on disk, whose Restore does not look for repeated keys. An intact backup must
// pass without a store being built.
func TestVerifyRepeatedKey(t *testing.T) {
	c := newCluster(t, 1, func() engine.StateMachine { return repeating{kv.New()} })
	for _, key := range []string{"k1", "k2"} {
		must(c.client.Do(t.Context(), kv.AppendPut(nil, []byte(key), nil)))
		var backup bytes.Buffer
		must(c.Nodes[1].Backup(t.Context(), &backup))
		db := &database{fs: osFS{vfs.Default}}
		_, err := engine.Restore(engine.RefoundConfig{Dir: t.TempDir(),
			Verify: func(engine.Backup, int64) engine.StateMachine { return kv.OnDisk(db) }}, &backup)
		if intact, built := key == "k1", db.dir != ""; (err == nil) != intact || built == intact {
			t.Errorf("after %s: a store was built: %v; error: %v", key, built, err)
		}
	}
}
