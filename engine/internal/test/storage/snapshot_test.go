package storage

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// TestSnapshotsBoundTheLog checks that snapshots keep disk and memory use within the configured limits, and that a
// restart from a snapshot and the log's tail restores the state.
func TestSnapshotsBoundTheLog(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testSnapshotsBoundTheLog)
}

func testSnapshotsBoundTheLog(t *testing.T) {
	c := rig.NewCluster(t, 3, false, rig.SmallSnapshots)
	id := c.OpenSession()
	first := c.Retry(id, 1, 0, "kept")
	leader := c.Leader()
	c.Fill(leader, 6)
	before := c.Equal(1)
	for nid, n := range c.Nodes {
		// On a slow disk, the last snapshot and its trim may still be in progress.
		testcluster.Eventually(t, fmt.Sprintf("node %d has trimmed its log and keeps 160 KB of it in memory, 5 segments, 4 snapshots at most", nid), func() bool {
			files, err := os.ReadDir(filepath.Join(c.Dir, fmt.Sprint(nid), "snap"))
			if err != nil {
				t.Fatal(err)
			}
			s := n.Group(1).Status()
			return s.Trimmed > 0 && s.LogBytes <= 5*32<<10 && rig.Parts(n).WAL.Stats().Live <= 5 && len(files) <= 4
		})
	}
	c.Close()
	for id := range c.Members {
		if s := c.Start(id).Group(1).Status(); s.Snapshot == 0 || s.Trimmed == 0 {
			t.Errorf("node %d did not start from a snapshot: %+v", id, s)
		}
	}
	if o := c.Retry(id, 1, 0, "kept"); o.String() != first.String() {
		t.Errorf("first %v, retry after the restart %v", first, o)
	}
	if after := c.Equal(1); after.Commands != before.Commands {
		t.Errorf("before %+v\nafter  %+v", before, after)
	}
}

// TestLargeStateIsWrittenRarely checks that snapshots are taken less often if the state is much larger than
// SnapshotBytes, both before and after a restart. The log between two snapshots must still stay well within its size
// limit.
func TestLargeStateIsWrittenRarely(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testLargeStateIsWrittenRarely)
}

func testLargeStateIsWrittenRarely(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		rig.SmallSnapshots(c)
		c.SnapshotBytes = 64 << 10
	})
	g := c.Nodes[1].Group(1)
	rng := rand.New(rand.NewPCG(1, 1))
	var cmds []string
	for range 100 {
		p := make([]byte, 3<<10)
		for i := range p {
			p[i] = byte(rng.Uint64())
		}
		cmds = append(cmds, base64.StdEncoding.EncodeToString(p)) // 4 KiB that compresses poorly
	}
	write := func() (snapshots uint64) {
		before := g.Metrics().Snapshots
		for _, cmd := range cmds {
			c.Propose(cmd)
			testcluster.Eventually(t, "no snapshot is being written", func() bool { return !rig.Stages(g).Snapshots.Busy() })
		}
		return g.Metrics().Snapshots - before
	}
	write()
	// This writes 400 KiB of log without growing the state. One snapshot per SnapshotBytes (64 KiB) would be six
	// snapshots, so expect clearly fewer.
	if n := write(); n < 1 || n > 3 {
		t.Errorf("%d snapshots", n)
	}
	c.Stop(1)
	g = c.Start(1).Group(1)
	if n := write(); n > 3 {
		t.Errorf("%d snapshots after a start", n)
	}
	if most, all := rig.Settings(rig.ConfigOf(rig.NodeOf(g))).SnapshotBytesMax(),
		rig.Parts(rig.NodeOf(g)).LogBytesMax; 2*most > all {
		t.Errorf("a snapshot may be due after %d bytes of a log that may have %d", most, all)
	}
}

// TestFollowerCatchesUp checks that a restarted follower catches up from the log if possible and from a snapshot
// otherwise, and ends up with the same state.
func TestFollowerCatchesUp(t *testing.T) {
	testutil.Slow(t)
	rig.ForBothStores(t, testFollowerCatchesUp)
}

func testFollowerCatchesUp(t *testing.T, store func(*engine.Config)) {
	for _, tcp := range []bool{false, true} {
		for _, far := range []bool{false, true} {
			t.Run(fmt.Sprintf("tcp=%v/far=%v", tcp, far), rig.VirtualUnless(tcp, func(t *testing.T) {
				c := rig.NewCluster(t, 3, tcp, func(c *engine.Config) {
					store(c)
					if far {
						rig.SmallSnapshots(c)
					}
				})
				c.Propose("before")
				leader := c.Leader()
				away := rig.ID(c.Followers(leader)[0])
				at := c.Equal(1).Applied
				c.Stop(away)
				if far {
					c.Fill(leader, 4)
					c.Trimmed(at)
				} else {
					for i := range 200 {
						c.Propose(fmt.Sprint("while away ", i))
					}
				}
				c.Start(away)
				c.Equal(1)
				installs := func() uint64 { return c.Nodes[away].Group(1).Metrics().SnapInstalls }
				if far { // the counter is updated slightly after the state
					testcluster.Eventually(t, "a snapshot is installed", func() bool { return installs() > 0 })
				} else if n := installs(); n > 0 {
					t.Errorf("%d snapshots installed", n)
				}
				c.Propose("after")
				c.Equal(1)
				p, err := c.Nodes[away].Group(1).QueryStale(context.Background(), []byte("after"))
				if err != nil || string(p) != "1" {
					t.Errorf("%q %v", p, err)
				}
				// The installed state must survive a restart.
				c.Stop(away)
				c.Start(away)
				c.Equal(1)
			}))
		}
	}
}

// TestSnapshotOverBadNetwork checks that a snapshot transfer completes although a third of its chunks are lost.
func TestSnapshotOverBadNetwork(t *testing.T) {
	testutil.Long(t)
	rig.WithBothStores(t, testSnapshotOverBadNetwork)
}

func testSnapshotOverBadNetwork(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) { store(c); rig.SmallSnapshots(c) })
	c.Propose("before")
	leader := c.Leader()
	away := rig.ID(c.Followers(leader)[0])
	at := c.Equal(1).Applied
	c.Stop(away)
	for i := range 2000 { // enough state for several chunks
		proposeAsync(c, fmt.Sprintf("%d-%s", i, strings.Repeat("s", 1<<10)))
	}
	c.Fill(leader, 2)
	c.Trimmed(at)
	var chunks aligned.Int64
	c.Net.Filter(func(from, to wire.NodeID, f *wire.Buffer) bool {
		h, err := wire.ParseHeader(f.Bytes())
		if err != nil || h.Kind != wire.KindSnapChunk {
			return true
		}
		return chunks.Add(1)%3 != 1 // drop every third chunk, starting with the first
	})
	c.Start(away)
	c.Propose("meanwhile")
	c.Equal(1)
	testcluster.Eventually(t, "a snapshot is installed", func() bool {
		return c.Nodes[away].Group(1).Metrics().SnapInstalls > 0
	})
}

// proposeAsync proposes without waiting for the outcome.
func proposeAsync(c *rig.Cluster, cmd string) {
	for {
		err := c.Leader().Group(1).ProposeBlock(fake.EncodeBlock(0, 0, 0, cmd), engine.CompletionFunc(func(*engine.Result) {}))
		if !errors.Is(err, engine.ErrBusy) {
			return
		}
	}
}

// TestDamagedSnapshot checks that a node falls back to an older snapshot if the newest is damaged. If all snapshots are
// damaged and the log has been trimmed, the node must refuse to start.
func TestDamagedSnapshot(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testDamagedSnapshot)
}

func testDamagedSnapshot(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		rig.SmallSnapshots(c)
		c.RetainBytes = 3 * c.SnapshotBytes
	})
	c.Fill(c.Nodes[1], 6)
	testcluster.Eventually(t, "trimming", func() bool { return c.Nodes[1].Group(1).Status().Trimmed > 0 })
	for range 2 { // on a slow disk, the snapshots so far may be further apart than the retained log
		g := c.Nodes[1].Group(1)
		_, wrote := g.Propose(t.Context(), []byte("any command"))
		_, saved := g.Snapshot(t.Context())
		if err := errors.Join(wrote, saved); err != nil {
			t.Fatal(err)
		}
	}
	before := c.Nodes[1].Group(1).Status()
	c.Stop(1)
	dir := filepath.Join(c.Dir, "1", "snap")
	damage := func() (left bool) {
		f, err := snapshot.Latest(nil, dir, 77, 1)
		if err != nil {
			t.Fatal(err)
		}
		p, err := os.ReadFile(f.Path)
		if err != nil {
			t.Fatal(err)
		}
		p[len(p)/2] ^= 1
		if err := os.WriteFile(f.Path, p, 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err = snapshot.Latest(nil, dir, 77, 1); err != nil {
			return false
		}
		return true
	}
	if !damage() {
		t.Fatal("no second snapshot was kept")
	}
	n := c.Start(1)
	testcluster.Eventually(t, "recovery from the older one", func() bool {
		s := n.Group(1).Status()
		return s.Applied >= before.Applied && s.Commands == before.Commands && s.Role == "leader"
	})
	c.Stop(1)
	for damage() {
	}
	held := wire.Outstanding()
	var missing *engine.MissingError
	if _, err := c.Open(1, false, nil); !errors.As(err, &missing) || missing.Trimmed == 0 || missing.Err == nil {
		t.Errorf("all snapshots damaged: %v", err)
	}
	if n := wire.Outstanding() - held; n != 0 {
		t.Errorf("%d buffers not released", n)
	}
	if err := os.RemoveAll(filepath.Join(c.Dir, "1", "wal")); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Open(1, true, nil); !errors.Is(err, wal.ErrHistory) {
		t.Errorf("bootstrap beside snapshots: %v", err)
	}
}

// TestStartRemovesNeedlessSnapshots checks that startup removes a surplus snapshot left by a crash. An idle group would
// never remove it otherwise.
func TestStartRemovesNeedlessSnapshots(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testStartRemovesNeedlessSnapshots)
}

func testStartRemovesNeedlessSnapshots(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		rig.SmallSnapshots(c)
		c.RetainBytes = 1 << 20 // retain enough log that the node could start from any snapshot
	})
	dir := filepath.Join(c.Dir, "1", "snap")
	snaps := func() (names []string) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if _, _, ok := snapshot.ParseName(e.Name()); ok {
				names = append(names, e.Name())
			}
		}
		return names
	}
	c.Fill(c.Nodes[1], 6)
	testcluster.Eventually(t, "as many snapshots as are kept", func() bool { return len(snaps()) == snapshotter.Kept })
	c.Stop(1)
	// Simulate a snapshot left behind by a crash: create a file whose name has an older slot than all the others.
	oldest, err := os.ReadFile(filepath.Join(dir, snaps()[0]))
	if err != nil {
		t.Fatal(err)
	}
	left := filepath.Join(dir, snapshot.Name(1, 1))
	if err := os.WriteFile(left, oldest, 0o644); err != nil {
		t.Fatal(err)
	}
	c.Start(1)
	c.Stop(1)
	if names := snaps(); len(names) != snapshotter.Kept || names[0] == filepath.Base(left) {
		t.Errorf("after a start there are %v, want the newest %d", names, snapshotter.Kept)
	}
}

// noSpace is a snapshot file system that is always full.
type noSpace struct{}

func (noSpace) Create(string) (snapshot.FileHandle, error)   { return nil, syscall.ENOSPC }
func (noSpace) Open(string) (snapshot.FileHandle, error)     { return nil, fs.ErrNotExist }
func (noSpace) OpenPart(string) (snapshot.FileHandle, error) { return nil, syscall.ENOSPC }
func (noSpace) Rename(string, string) error                  { return fs.ErrNotExist }
func (noSpace) Remove(string) error                          { return fs.ErrNotExist }
func (noSpace) List(string) ([]string, error)                { return nil, nil }
func (noSpace) SyncDir(string) error                         { return nil }

// TestNoSpaceForSnapshots checks that a node that cannot write snapshots keeps its entire log and keeps working.
func TestNoSpaceForSnapshots(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testNoSpaceForSnapshots)
}

func testNoSpaceForSnapshots(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		rig.SmallSnapshots(c)
		c.SnapshotFS = noSpace{}
	})
	for i := range 200 {
		c.Propose(fmt.Sprintf("%d-%s", i, strings.Repeat("f", 1<<10)))
	}
	if m := c.Nodes[1].Group(1).Metrics(); m.Snapshots != 0 || m.Commands != 200 {
		t.Errorf("%+v", m)
	}
	c.Stop(1)
	c.Start(1)
	testcluster.Eventually(t, "everything is there again", func() bool { return c.Nodes[1].Group(1).Status().Commands == 200 })
}

// brittle is a snapshot file system that fails to create files while broken is set.
type brittle struct {
	snapshot.FS
	broken *atomic.Bool
	tries  *atomic.Int32
}

func (b brittle) Create(path string) (snapshot.FileHandle, error) {
	if b.tries.Add(1); b.broken.Load() {
		return nil, syscall.EDQUOT
	}
	return b.FS.Create(path)
}

// TestFailingSnapshotsAreNamed checks that the cause of failing snapshots is logged once, shown in the status, and
// included in ErrLogFull. Once snapshots succeed again, the cluster must resume by itself.
func TestFailingSnapshotsAreNamed(t *testing.T) {
	testutil.Slow(t)
	rig.WithBothStores(t, testFailingSnapshotsAreNamed)
}

func testFailingSnapshotsAreNamed(t *testing.T, store func(*engine.Config)) {
	var broken atomic.Bool
	var tries atomic.Int32
	broken.Store(true)
	var log fake.Lines
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
		store(c)
		rig.SmallSnapshots(c)
		c.SnapshotFS = brittle{snapshot.OS(), &broken, &tries}
		if err := os.MkdirAll(rig.Settings(c).SnapDir(), 0o700); err != nil {
			// the engine creates this directory only when SnapshotFS is nil
			t.Fatal(err)
		}
		*rig.Limits(c) = engine.Limits{ApplyBacklog: 64 << 10, Frame: 1 << 10}
		if c.Node == 1 {
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		}
	})
	var err error
	for err == nil || errors.Is(err, engine.ErrNotLeader) || errors.Is(err, engine.ErrUnknown) {
		_, err = c.Leader().Group(1).Propose(context.Background(), bytes.Repeat([]byte("f"), 4<<10))
	}
	cause := syscall.EDQUOT.Error()
	if !errors.Is(err, engine.ErrLogFull) || !errors.Is(err, engine.ErrBusy) || !strings.Contains(err.Error(), cause) {
		t.Errorf("a command: %v", err)
	}
	if s := c.Leader().Group(1).Status(); !s.LogFull || !strings.Contains(s.SnapshotError, cause) {
		t.Errorf("the leader: %+v", s)
	}
	tried := tries.Load()
	testcluster.Eventually(t, "snapshots are tried again and again", func() bool { return tries.Load() >= tried+12 })
	broken.Store(false)
	c.Propose("after")
	for id, n := range c.Nodes {
		testcluster.Eventually(t, "no node has failing snapshots any more", func() bool {
			s := n.Group(1).Status()
			return s.SnapshotError == "" && !s.LogFull && s.Snapshot > 0
		})
		if err := n.Err(); err != nil {
			t.Errorf("node %d: %v", id, err)
		}
	}
	if bad, good := log.With("snapshots fail"), log.With("snapshots no longer fail"); bad != 1 || good != 1 ||
		log.With(cause) != 1 {
		t.Errorf("the log says %d times that they fail, and %d times that they no longer do", bad, good)
	}
}
