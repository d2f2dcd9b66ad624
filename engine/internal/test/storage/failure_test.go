package storage

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// TestFsyncFailurePoisonsTheNode makes one fsync fail and later ones succeed. The node must stop permanently at the
// first error, report it, and fail in-flight commands as unknown. The other nodes must continue without it
// (docs/reference/faults.md F14).
func TestFsyncFailurePoisonsTheNode(t *testing.T) {
	rig.WithBothStores(t, testFsyncFailurePoisonsTheNode)
}

func testFsyncFailurePoisonsTheNode(t *testing.T, store func(*engine.Config)) {
	disks := map[wire.NodeID]*memfs.FS{1: memfs.New(), 2: memfs.New(), 3: memfs.New()}
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) { store(c); c.FS = disks[c.Node] })
	c.Propose("before")
	leader := c.Leader()
	id := rig.ID(leader)
	// The followers' votes alone may have committed the command "before". Wait until the leader has synced it too, so
	// that the injected fsync failure hits the next command.
	testcluster.Eventually(t, "the leader's own vote is durable", func() bool {
		return rig.Stages(leader.Group(1)).Loop.SyncBacklog() == 0
	})
	var failures atomic.Int32
	disks[id].SetHook(func(op memfs.Op) error {
		if op.Kind == "datasync" && failures.Add(1) == 1 {
			return syscall.EIO
		}
		return nil
	})
	// Isolate the leader so that the next command cannot be chosen and its outcome stays unknown.
	c.Net.Isolate(id, true)
	o := rig.ProposeBlock(t, leader.Group(1), 0, 0, 0, "into the failure")
	if o.Status != wire.StatusUnknown {
		t.Errorf("command in flight at the failure: %v", o)
	}
	if err := leader.Wait(); !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "sync the log") {
		t.Errorf("Wait: %v", err)
	}
	if err := leader.Close(); !errors.Is(err, syscall.EIO) || leader.Err() == nil {
		t.Errorf("Close: %v", err)
	}
	if _, err := leader.Group(1).Propose(context.Background(), []byte("x")); !errors.Is(err, engine.ErrClosed) {
		t.Errorf("after the failure: %v", err)
	}
	if n := failures.Load(); n != 1 {
		t.Errorf("%d syncs after the failed one", n-1)
	}
	delete(c.Nodes, id)
	c.Net.Heal()
	c.Propose("after")
	// After the disk is repaired and the node restarted, it must have all acknowledged commands.
	disks[id].SetHook(nil)
	disks[id].Reboot()
	c.Start(id)
	if s := c.Equal(1); s.Commands < 2 {
		t.Errorf("%+v", s)
	}
}

// TestPartitionedLeader checks that an isolated leader fails reads and writes while the other nodes elect a new leader,
// and that it catches up when the partition heals.
func TestPartitionedLeader(t *testing.T) { rig.WithBothStores(t, testPartitionedLeader) }

func testPartitionedLeader(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, store)
	c.Propose("before")
	old := c.Leader()
	c.Net.Isolate(rig.ID(old), true)
	written := make(chan rig.Outcome, 1)
	go func() { written <- rig.ProposeBlock(t, old.Group(1), 0, 0, 0, "on the wrong side") }()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if p, err := old.Group(1).Query(ctx, []byte("before")); !errors.Is(err, engine.ErrNotLeader) {
		t.Errorf("query of a cut-off leader: %q %v", p, err)
	}
	if o := <-written; o.Status != wire.StatusUnknown && o.Status != wire.StatusNotLeader {
		t.Errorf("write to a cut-off leader: %v", o)
	}
	testcluster.Eventually(t, "a new leader, and a write on the other side", func() bool {
		for _, n := range c.Followers(old) { // try both, because leadership may change again on a busy machine
			if _, err := n.Group(1).Propose(ctx, []byte("meanwhile")); err == nil {
				return true
			}
		}
		return false
	})
	c.Net.Heal()
	c.Propose("after")
	c.Equal(1)
	if p, err := c.Leader().Group(1).Query(ctx, []byte("on the wrong side")); err != nil || string(p) == "2" {
		t.Errorf("%q %v", p, err)
	}
}

// TestPowerLossOfTheCluster checks that acknowledged commands survive a simultaneous power loss on all nodes, for every
// way in which a disk can lose unsynced data (docs/reference/faults.md F12, F23).
func TestPowerLossOfTheCluster(t *testing.T) {
	testutil.Slow(t)
	rig.ForBothStores(t, testPowerLossOfTheCluster)
}

func testPowerLossOfTheCluster(t *testing.T, store func(*engine.Config)) {
	for _, loss := range memfs.Losses() {
		t.Run(loss.String(), rig.Virtual(func(t *testing.T) {
			disks := map[wire.NodeID]*memfs.FS{1: memfs.New(), 2: memfs.New(), 3: memfs.New()}
			c := rig.NewCluster(t, 3, false, func(c *engine.Config) { store(c); c.FS = disks[c.Node] })
			id := c.OpenSession()
			var last rig.Outcome
			for i := range 20 {
				last = c.Retry(id, wire.Seq(1+i), wire.Seq(1+i), "x")
			}
			for _, d := range disks {
				d.CrashAt(1)
			}
			for id, n := range c.Nodes {
				n.Close() // may return the crashed disk's error
				delete(c.Nodes, id)
			}
			for id, d := range disks {
				d.PowerLoss(loss, uint64(id))
				d.CrashAt(0)
				c.Start(id)
			}
			again := c.Retry(id, 20, 20, "x")
			if again.String() != last.String() {
				t.Errorf("before %v, retry afterwards %v", last, again)
			}
			if s := c.Equal(1); s.Commands != 20 {
				t.Errorf("%d commands executed, 20 answered", s.Commands)
			}
		}))
	}
}

// TestFullDisk checks that a node survives a full disk. A leader must step down, the node must reject commands and
// report the reason, and it must resume when space is available (docs/reference/faults.md F15).
func TestFullDisk(t *testing.T) {
	testutil.Slow(t)
	fails := func(errno syscall.Errno) func(op memfs.Op) error {
		return func(op memfs.Op) error {
			if op.Kind == "writev" || op.Kind == "preallocate" || op.Kind == "create" {
				return errno
			}
			return nil
		}
	}
	full := fails(syscall.ENOSPC)
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		disks := map[wire.NodeID]*memfs.FS{1: memfs.New(), 2: memfs.New(), 3: memfs.New()}
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) { store(c); c.FS = disks[c.Node] })
		c.Propose("before")
		old := c.Leader()
		disks[rig.ID(old)].SetHook(full)
		// The two followers can commit writes without the leader's vote. The old leader therefore keeps leading until
		// it has waited too long for its disk and steps down.
		testcluster.Eventually(t, "another leader", func() bool {
			c.Propose("during")
			return c.Leader() != old
		})
		if err := old.Err(); err != nil {
			t.Fatalf("the node is gone: %v", err)
		}
		c.Propose("meanwhile")
		if rig.Parts(old).Waiting.String() == "" {
			t.Error("it does not know that its disk is full")
		}
		disks[rig.ID(old)].SetHook(nil)
		c.Equal(1)
		testcluster.Eventually(t, "the node notices that the disk has space", func() bool {
			return rig.Parts(old).Waiting.String() == ""
		})
		if err := old.Err(); err != nil {
			t.Errorf("after space was freed: %v", err)
		}
	})
	for errno, want := range map[syscall.Errno]error{
		syscall.ENOSPC: engine.ErrDiskFull, syscall.EDQUOT: engine.ErrDiskFull, syscall.EMFILE: engine.ErrTooManyFiles,
		syscall.ENFILE: engine.ErrTooManyFiles, syscall.ENOMEM: engine.ErrBusy,
	} {
		t.Run("one node, "+errno.Error(), rig.Virtual(func(t *testing.T) {
			disk := memfs.New()
			c := rig.NewCluster(t, 1, false, func(c *engine.Config) { c.FS = disk })
			c.Propose("before")
			n := c.Nodes[1]
			disk.SetHook(fails(errno))
			testcluster.Eventually(t, "the typed refusal", func() bool {
				ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
				defer cancel()
				_, err := n.Group(1).Propose(ctx, []byte("refused"))
				return errors.Is(err, want) && !errors.Is(err, engine.ErrUnknown)
			})
			if s := n.Group(1).Status(); !strings.Contains(s.Waiting, errno.Error()) {
				t.Errorf("status: waiting %q", s.Waiting)
			}
			disk.SetHook(nil)
			testcluster.Eventually(t, "writes again", func() bool {
				_, err := n.Group(1).Propose(context.Background(), []byte("after"))
				return err == nil
			})
			if p, err := n.Group(1).Query(context.Background(), []byte("before")); err != nil || string(p) != "1" {
				t.Errorf("%q %v", p, err)
			}
			if s, m := n.Group(1).Status(), n.Group(1).Metrics(); s.Waiting != "" || m.LogWaits == 0 ||
				m.LogWaitNanos == 0 {
				t.Errorf("afterwards: waiting %q, waited %d times, %d ns", s.Waiting, m.LogWaits, m.LogWaitNanos)
			}
		}))
	}
	t.Run("closed while full", rig.Virtual(func(t *testing.T) {
		disk := memfs.New()
		c := rig.NewCluster(t, 1, false, func(c *engine.Config) { c.FS = disk })
		disk.SetHook(full)
		n := c.Nodes[1]
		acked := make(chan error, 1)
		go func() {
			_, err := n.Group(1).Propose(context.Background(), []byte("into it"))
			acked <- err
		}()
		testcluster.Eventually(t, "the disk is full", func() bool { return rig.Parts(n).Waiting.String() != "" })
		if err := n.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		delete(c.Nodes, 1)
		if <-acked == nil {
			t.Error("a command was acknowledged although it was never written")
		}
	}))
}

// A store whose commit has failed may have dropped its transaction, so a full disk must stop the node instead of making
// it wait. The node must start again with every acknowledged command (docs/reference/faults.md F15).
func TestFullDiskStopsACommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		c := rig.NewCluster(t, 1, false, func(c *engine.Config) { rig.OnDisk(new(aligned.Int64))(c); c.FS = disk })
		c.Propose("a")
		disk.SetHook(func(op memfs.Op) error {
			if op.Kind == "writev" && strings.Contains(op.Name, "tally") {
				return syscall.ENOSPC
			}
			return nil
		})
		n := c.Nodes[1]
		if err := n.Group(1).Barrier(t.Context()); err == nil {
			t.Error("a barrier has passed without a commit")
		}
		testcluster.Eventually(t, "the node stops", func() bool { return n.Err() != nil })
		if err := n.Close(); !errors.Is(err, syscall.ENOSPC) {
			t.Error(err)
		}
		disk.SetHook(nil)
		c.Start(1)
		if got := c.Propose("a"); got != "a:2" {
			t.Errorf("after a restart, the result is %q", got)
		}
	})
}

// If every disk is slow, a leader that gave up would be replaced by one that does no better. Writes and barriers must
// succeed, although a store's commit then takes several syncs (docs/reference/faults.md F10).
func TestAllDisksSlow(t *testing.T) {
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		var delay aligned.Int64
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
			store(c)
			c.FS, c.Tick, c.ElectionTicks = rig.SlowDisk{FS: memfs.New(), Extra: &delay}, 0, 0
		})
		c.Propose("a")
		delay.Store(int64(700 * time.Millisecond))
		defer delay.Store(0)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		for i := range wire.NodeID(10) {
			g := c.Nodes[i%3+1].Group(1)
			got, err := g.Do(ctx, []byte("b"))
			if err == nil {
				err = g.ReadBarrier(ctx)
			}
			if err != nil || string(got) != fmt.Sprint("b:", i+1) {
				t.Fatalf("command %d: %q, %v", i, got, err)
			}
		}
	})
}

// A panic in Apply leaves a state that no other replica has. It must end the process, also on the next start, and a
// build that handles the command must find it in the log.
func TestPanicInApplyEndsTheProcess(t *testing.T) {
	const child = "TEST_PANIC_DIR"
	testutil.Slow(t)
	rig.ForBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		dir, panics := os.LookupEnv(child)
		if !panics {
			dir = t.TempDir()
			for range 2 {
				cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
				cmd.Env = append(os.Environ(), child+"="+dir)
				if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), "panic: bad command") {
					t.Fatalf("%s", out)
				}
			}
		}
		config := engine.Config{Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: "127.0.0.1:0"}, Dir: dir,
			Unattended: true, Bootstrap: true, SegmentBytes: 1 << 20, Logger: testcluster.Logger(t),
			NewStateMachine: func(g wire.GroupID) engine.StateMachine {
				m := fake.NewTally(g).(*fake.Tally)
				if panics {
					m.Gate = func() { panic("bad command") }
				}
				return m
			}}
		store(&config)
		n, err := engine.Open(config)
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		count, err := n.Group(1).Read(t.Context(), []byte("a")) // the second process ends here
		if panics {
			_, _ = n.Group(1).Do(t.Context(), []byte("a"))
		} else if string(count) != "1" {
			t.Errorf("the command was executed %s times: %v", count, err)
		}
	})
}

// TestStartNamesWhatIsMissing checks that Open suggests a remedy when it runs out of disk space or file descriptors,
// and that the interrupted bootstrap can be repeated afterwards.
func TestStartNamesWhatIsMissing(t *testing.T) {
	for errno, want := range map[syscall.Errno]string{syscall.ENOSPC: "free space", syscall.EDQUOT: "quota",
		syscall.EMFILE: "ulimit -n"} {
		disk, dir := memfs.New(), t.TempDir()
		start := func() error {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			n, err := engine.Open(engine.Config{
				Node: 1, Cluster: 77, Members: map[wire.NodeID]string{1: l.Addr().String()}, Listener: l, Dir: dir,
				Bootstrap:       true,
				NewStateMachine: fake.NewTally, FS: disk, SegmentBytes: 1 << 16, Logger: testcluster.Logger(t),
			})
			if err == nil {
				err = n.Close()
			}
			return err
		}
		for _, kind := range []string{"create", "preallocate", "writev"} {
			disk.SetHook(func(op memfs.Op) error {
				if op.Kind == kind {
					return errno
				}
				return nil
			})
			if err := start(); !errors.Is(err, errno) || !strings.Contains(err.Error(), want) {
				t.Errorf("%v of %s: %v", errno, kind, err)
			}
		}
		disk.SetHook(nil)
		if err := start(); err != nil {
			t.Errorf("after %v: %v", errno, err)
		}
	}
}
