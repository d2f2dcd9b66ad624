package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ownMounts moves the calling goroutine and its child processes into a mount namespace.
func ownMounts(t *testing.T) {
	runtime.LockOSThread() // never unlocked, so that the thread exits with the test
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Skipf("SKIPPED: creating mount namespaces requires root: %v", err)
	}
	noError(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
}

// fillStore writes keys under the prefixes 0/ and 1/ until the store keeps refusing them, and returns their MiB.
func fillStore(c *memberCluster, raw rawKV) (mib int) {
	value := make([]byte, 128<<10)
	keys := 0
	for full := false; !full; {
		rand.Read(value)
		if raw.status(kv.AppendPut(nil, fmt.Appendf(nil, "%d/%d", keys%2, keys), value)) == kv.StatusOK {
			keys++
		} else {
			_, out, _ := c.admin("status")
			full = strings.Contains(out, "the store refuses writes")
		}
		if keys > 2000 {
			c.t.Fatal("the store refuses nothing")
		}
	}
	return keys / 8
}

// awaitGrowth waits until a new key gets the given status.
func awaitGrowth(raw rawKV, want kv.Status) {
	raw.t.Helper()
	testcluster.Eventually(raw.t, fmt.Sprint("a new key is ", want), func() bool {
		return raw.status(kv.AppendPut(nil, []byte(rand.Text()), nil)) == want
	})
}

// A store must stop growing before its disk is full, restart then, and resume after deletions that are spread over all its
// files. A store on disk must do so even if another program takes the rest of the disk.
func TestFullDiskIsRescued(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for store, fits := range map[string]int{"disk": 70, "memory": 35} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			ownMounts(t)
			c := founders(t, 1, 1)
			disk := filepath.Dir(c.dirs[1])
			noError(t, unix.Mount("tmpfs", disk, "tmpfs", 0, "size=128m"))
			t.Cleanup(func() { noError(t, unix.Unmount(disk, unix.MNT_DETACH)) })
			args := serveArgs(1, c.dirs[1], c.peers[1], "--store", store, "--fsync", "never") // the disk is a tmpfs
			c.servers[1] = startServer(t, append(args, "--bootstrap")...)
			raw := dialRaw(t, c.addrs[1])
			if mib := fillStore(c, raw); mib < fits {
				t.Errorf("only %d MiB fit", mib)
			}
			c.servers[1].awaitLog(t, "short of disk space")
			c.servers[1].end(t)
			if store == "disk" && os.WriteFile(filepath.Join(disk, "other"), make([]byte, 64<<20), 0o600) == nil {
				t.Fatal("the disk is not full")
			}
			c.servers[1] = startServer(t, args...)
			kvAt(c, 1, "delete --prefix 0/", exitOK, "")
			testcluster.Eventually(t, "the space is free", func() bool {
				var s unix.Statfs_t
				noError(t, unix.Statfs(disk, &s))
				return s.Bavail > s.Blocks/5
			})
			awaitGrowth(raw, kv.StatusOK)
			kvAt(c, 1, "get 1/1", exitOK, "")
		})
	}
}

// fullCluster has three stores that have filled their disks, and hold the key k.
type fullCluster struct {
	*memberCluster
	raw rawKV
}

func newFullCluster(t *testing.T) fullCluster {
	ownMounts(t)
	c := fullCluster{memberCluster: founders(t, 3, 3)}
	for id, dir := range c.dirs {
		disk := filepath.Dir(dir)
		noError(t, unix.Mount("tmpfs", disk, "tmpfs", 0, "size=128m"))
		t.Cleanup(func() { noError(t, unix.Unmount(disk, unix.MNT_DETACH)) })
		c.start(id, "--bootstrap")
	}
	c.raw = dialRaw(t, c.addrs[1], c.addrs[2], c.addrs[3])
	awaitGrowth(c.raw, kv.StatusOK)
	kvAt(c.memberCluster, 1, "put k before", exitOK, "")
	fillStore(c.memberCluster, c.raw)
	return c
}

func (c fullCluster) start(id wire.NodeID, more ...string) {
	more = append(more, "--store", "disk", "--election-timeout", "2s", "--keep-slow-leader") // the advice depends on the leader
	more = append(more, "--fsync", "never")                                                  // the disks are tmpfs
	c.servers[id] = startServer(c.t, serveArgs(int(id), c.dirs[id], c.peers[id], more...)...)
}

func (c fullCluster) resize(id wire.NodeID, size string) {
	noError(c.t, unix.Mount("", filepath.Dir(c.dirs[id]), "", unix.MS_REMOUNT, "size="+size))
}

// rebuild starts a stopped node as "Bring a node back" says.
func (c fullCluster) rebuild(id wire.NodeID) {
	noError(c.t, os.RemoveAll(filepath.Join(c.dirs[id], "state")))
	c.start(id, "--rebuild-store")
}

// outrunLog writes more than the log of a full disk keeps. Even refused writes pass through it.
func (c fullCluster) outrunLog() {
	value := make([]byte, 128<<10)
	for range 250 {
		rand.Read(value)
		c.raw.status(kv.AppendPut(nil, []byte("0/0"), value))
	}
}

// keepWriting overwrites k. While busy is set, it also offers up to 1 MB/s for another key. stop returns the last value of k.
func (c fullCluster) keepWriting(busy *atomic.Bool) (stop func() string) {
	var stopped atomic.Bool
	var writer sync.WaitGroup
	var last string
	writer.Go(func() {
		bulk := make([]byte, 50_000)
		for n := 0; !stopped.Load(); n++ {
			if busy.Load() {
				rand.Read(bulk)
				_, _ = c.raw.Do(context.Background(), kv.AppendPut(nil, []byte("bulk"), bulk)) // the store may refuse it
			}
			last = fmt.Sprintf("%06d", n)
			reply, err := c.raw.Do(context.Background(), kv.AppendPut(nil, []byte("k"), []byte(last)))
			if err != nil || kv.Status(reply[0]) != kv.StatusOK {
				c.t.Errorf("write %d: %v, %v", n, reply, err)
				return
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
	stop = func() string {
		stopped.Store(true)
		writer.Wait()
		return last
	}
	c.t.Cleanup(func() { stop() })
	return stop
}

func (c fullCluster) awaitOK(command string, args ...string) {
	c.t.Helper()
	testcluster.Eventually(c.t, fmt.Sprint(command, args, " succeeds"), func() bool {
		code, _, _ := c.admin(command, args...)
		return code == exitOK
	})
}

func (c fullCluster) awaitAdvice(texts ...string) {
	c.t.Helper()
	testcluster.Eventually(c.t, fmt.Sprint("status says ", texts), func() bool {
		_, out, _ := c.admin("status")
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) })
	})
}

// A node that has missed the log of a full store can neither take a snapshot, nor apply the deletions that would make room
// for one. status must point to the manual's steps, and they must work without deleting a key or enlarging the others' disks.
func TestNodeReturnsToFullDisks(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := newFullCluster(t)
	c.servers[3].end(t)
	c.outrunLog()
	kvAt(c.memberCluster, 1, "put k missed", exitOK, "")
	c.start(3)
	c.awaitAdvice("Bring a node back")

	c.servers[3].end(t)
	c.resize(3, "256m")
	c.rebuild(3)
	c.awaitOK("transfer", "--to", "3")
	c.kill(1)
	kvAt(c.memberCluster, 3, "get k", exitOK, "missed")
	kvAt(c.memberCluster, 3, "put k after", exitOK, "")
}

// Full disks are enlarged in turn, and each node misses the log meanwhile. status must blame the leader's disk, and its advice
// must lead to a healthy cluster while writes go on.
func TestFullDisksAreEnlargedUnderWrites(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := newFullCluster(t)
	c.awaitOK("transfer", "--to", "1")
	var busy atomic.Bool
	busy.Store(true)
	stop := c.keepWriting(&busy)
	enlarge := func(id wire.NodeID) {
		c.awaitOK("status", "--may-stop", fmt.Sprint(id))
		c.servers[id].end(t)
		c.outrunLog()
		c.resize(id, "2g")
		c.start(id)
	}
	enlarge(3)
	c.awaitAdvice("may lack the room to write a snapshot for it", "rebuild the store of node 3")
	busy.Store(false) // during a slow rebuild, busy writers would outrun the short log again
	c.servers[3].end(t)
	c.rebuild(3)
	c.awaitOK("status", "--may-stop", "2")
	busy.Store(true)
	c.awaitOK("transfer", "--to", "1")
	enlarge(2)
	c.awaitAdvice("its leader (node 1)", "paxbench transfer --to 3 ")
	c.awaitOK("transfer", "--to", "3")
	enlarge(1)
	c.awaitOK("status")
	awaitGrowth(c.raw, kv.StatusOK)
	kvAt(c.memberCluster, 1, "get k", exitOK, stop())
}

// shownCgroup is a directory that a node takes for its cgroup. It enforces nothing.
type shownCgroup struct {
	t   *testing.T
	dir string
}

func (g shownCgroup) set(file string, value any) {
	path := filepath.Join(g.dir, file)
	noError(g.t, os.WriteFile(path+".new", fmt.Appendln(nil, value), 0o600))
	noError(g.t, os.Rename(path+".new", path))
}

// start starts a node in the cgroup. The test must have called ownMounts.
func (g shownCgroup) start(c *memberCluster, id wire.NodeID, more ...string) {
	g.set("cgroup", "0::/")
	g.set("mountinfo", "1 0 0:1 / "+g.dir+" rw - cgroup2 cgroup2 rw")
	const script = `for f in cgroup mountinfo; do mount --bind $0/$f /proc/$$/$f || exit; done; exec "$@"`
	args := append([]string{"-c", script, g.dir, program}, serveArgs(int(id), c.dirs[id], c.peers[id], more...)...)
	c.servers[id] = startBuild(g.t, "sh", nil, args...)
}

// A store in memory must stop growing below the limit, and resume when data is deleted or the limit rises.
func TestFullMemoryIsRescued(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	ownMounts(t)
	c := founders(t, 1, 1)
	g := shownCgroup{t, t.TempDir()}
	g.set("memory.high", 160<<20)
	g.start(c, 1, "--bootstrap")
	raw := dialRaw(t, c.addrs[1])
	if mib := fillStore(c, raw); mib < 50 || mib > 110 {
		t.Errorf("%d MiB fit", mib)
	}
	kvAt(c, 1, "delete --prefix 0/", exitOK, "")
	c.servers[1].awaitLog(t, "enough memory again")
	awaitGrowth(raw, kv.StatusOK)
	g.set("memory.high", 48<<20)
	awaitGrowth(raw, kv.StatusQuota)
	g.set("memory.high", "max")
	awaitGrowth(raw, kv.StatusOK)
	c.servers[1].awaitLog(t, "the memory limit has changed")
}

// exhaustedCgroup returns a cgroup whose memory other processes have taken.
func exhaustedCgroup(t *testing.T) shownCgroup {
	g := shownCgroup{t, t.TempDir()}
	g.set("memory.max", 1<<30)
	g.set("memory.stat", fmt.Sprint("anon ", 2<<30))
	return g
}

// Locks must work at a ceiling. --shortage-warn-only must lift that ceiling, and keep the warning.
func TestShortageAllowsLocksAndHasOffSwitch(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	ownMounts(t)
	c := founders(t, 1, 1)
	g := exhaustedCgroup(t)
	g.start(c, 1, "--bootstrap")
	raw := dialRaw(t, c.addrs[1])
	awaitGrowth(raw, kv.StatusQuota)
	testutil.Run(t, "", program, "kv", "lock", "l", "--ttl", "1m", "--targets", c.addrs[1], "--cluster-id", "7", "--", "true")
	c.servers[1].end(t)
	g.start(c, 1, "--shortage-warn-only")
	c.servers[1].awaitLog(t, "only its reserve of memory")
	awaitGrowth(raw, kv.StatusOK)
}
