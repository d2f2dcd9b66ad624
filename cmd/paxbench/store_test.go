package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// storeCluster is a cluster of processes with short logs.
type storeCluster struct {
	t       *testing.T
	addrs   []string
	dirs    []string
	flags   []string
	servers []*server
	values  map[string][]byte
	random  *rand.ChaCha8
	writes  int
}

// startStores starts three nodes with the given flags, and writes enough for several snapshots or commits.
func startStores(t *testing.T, flags ...string) *storeCluster {
	t.Parallel()
	c := &storeCluster{t: t, addrs: freeAddrs(t, 4), servers: make([]*server, 3), values: map[string][]byte{},
		flags: append([]string{"--snapshot-bytes", "64KiB", "--retain-bytes", "64KiB", "--start", "auto"}, flags...)}
	for i := range 3 {
		c.dirs = append(c.dirs, filepath.Join(t.TempDir(), "data"))
		c.start(i)
	}
	c.random = rand.NewChaCha8([32]byte{})
	keys := c.dial(c.addrs[0])
	for range storeKeys {
		c.putNext(keys)
	}
	statusUntil(t, c.addrs[0], exitOK)
	return c
}

const storeKeys = 60

// putNext gives the next key a new value. It starts over after the last key.
func (c *storeCluster) putNext(keys *kvclient.Client) {
	key, value := fmt.Sprint("k", c.writes%storeKeys), make([]byte, 30_000)
	c.random.Read(value)
	if _, err := keys.Put(c.t.Context(), key, value); err != nil {
		c.t.Fatal(err)
	}
	c.values[key] = value
	c.writes++
}

// trimLogs writes until no node could rebuild a store from its log. That usually takes no write. But if a peer has just
// fetched the first slots from a node, that node keeps them until its log is over twice as large as its state.
func (c *storeCluster) trimLogs(groups int) {
	c.t.Helper()
	keys := c.dial(c.addrs[0])
	nodes := admin.Nodes{Cluster: 7, Addrs: c.addrs[:3], Groups: groups}
	testcluster.Eventually(c.t, "all logs are trimmed", func() bool {
		all, _ := nodes.GroupStatuses(c.t.Context(), nodes.AllGroups()) // a node that does not answer has a zero status
		if !slices.ContainsFunc(slices.Concat(all...), func(s engine.Status) bool { return s.Trimmed == 0 }) {
			return true
		}
		c.putNext(keys)
		return false
	})
}

// removeSnapshots removes the snapshots that a stopped node has sent or received, because they would replace its store.
func (c *storeCluster) removeSnapshots(i int) {
	files, _ := filepath.Glob(filepath.Join(c.dirs[i], "snap", "snap-*"))
	for _, file := range files {
		if err := os.Remove(file); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *storeCluster) args(i int, more ...string) []string {
	peers := fmt.Sprintf("1=%s,2=%s,3=%s", c.addrs[0], c.addrs[1], c.addrs[2])
	return append(serveArgs(i+1, c.dirs[i], peers, c.flags...), more...)
}

func (c *storeCluster) start(i int, more ...string) {
	c.servers[i] = startServer(c.t, c.args(i, more...)...)
}

func (c *storeCluster) dial(addr string) *kvclient.Client {
	keys, err := kvclient.Dial(c.t.Context(), client.Config{Cluster: 7, Addrs: []string{addr}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { keys.Close() })
	return keys
}

// expect runs a command, and returns its output. It must end with the code, and print each of the texts.
func (c *storeCluster) expect(code int, args []string, texts ...string) string {
	c.t.Helper()
	got, out, errs := spawn(c.t, args...)
	for _, text := range append(texts, "") {
		if got != code || !strings.Contains(out+errs, text) {
			c.t.Fatalf("%v: exit %d, want %d and %q:\n%s%s", args, got, code, text, out, errs)
		}
	}
	return out + errs
}

func (c *storeCluster) online(args ...string) []string {
	return append(args, "--targets", strings.Join(c.addrs[:3], ","), "--cluster-id", "7")
}

// holdsAll checks that the cluster at addr has every value.
func (c *storeCluster) holdsAll(addr string) {
	c.t.Helper()
	keys := c.dial(addr)
	for key, want := range c.values {
		if e, err := keys.Get(c.t.Context(), key); err != nil || !bytes.Equal(e.Value, want) {
			c.t.Fatalf("%s has another value: %v", key, err)
		}
	}
}

// damageStore flips a bit of every value of which it finds the start in the store of a stopped node.
func (c *storeCluster) damageStore(i int) {
	flips := 0
	err := filepath.WalkDir(filepath.Join(c.dirs[i], "state"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		p, err := os.ReadFile(path)
		for _, value := range c.values {
			if at := bytes.Index(p, value[100:132]); at >= 0 {
				p[at], flips = p[at]^1, flips+1
			}
		}
		if err != nil {
			return err
		}
		return os.WriteFile(path, p, 0o600)
	})
	if err != nil || flips == 0 {
		c.t.Fatalf("%d values damaged: %v", flips, err)
	}
}

// The advice for a damaged store must bring the node back under its own ID after a membership change. It
// must work a second time, and for a store that is gone.
func TestRebuildStore(t *testing.T) {
	testutil.Long(t)
	c := startStores(t, "--store", "disk", "--groups", "2")
	c.trimLogs(2)
	startServer(t, serveArgs(4, t.TempDir(), fmt.Sprintf("1=%s,4=%s", c.addrs[0], c.addrs[3]),
		append(c.flags, "--join")...)...)
	c.expect(exitOK, c.online("members", "add", "4="+c.addrs[3]))
	verify := []string{"wal", "verify", c.dirs[2]}
	c.expect(exitOK, verify, "its node is running")
	for round := range 3 {
		c.servers[2].end(t)
		c.expect(exitOK, verify, filepath.Join("state", "2")+": intact")
		if round < 2 {
			c.damageStore(2)
		} else if err := os.RemoveAll(filepath.Join(c.dirs[2], "state")); err != nil {
			t.Fatal(err)
		}
		c.expect(exitRuntime, verify, filepath.Join(c.dirs[2], "state", "1"), "--rebuild-store")
		if round == 0 { // the scrub must stop the node, and the next start must refuse the store
			c.removeSnapshots(2)
			c.expect(exitRuntime, c.args(2))
			c.expect(exitRuntime, c.args(2), "--rebuild-store")
		}
		c.start(2, "--rebuild-store")
		if s := statusUntil(t, c.addrs[0], exitOK); s.Members[2].Status.Incarnation != 0 ||
			s.Members[2].Store.Keys != uint64(len(c.values)) {
			t.Fatalf("the node has lost its votes or its keys: %+v", s.Members[2])
		}
	}
	c.expect(exitOK, c.online("transfer", "--to", "3"))
	c.holdsAll(c.addrs[2])
}

// --rejoin must replace a damaged store. refound must name it, and use it for nothing.
func TestDamagedStoreIsNeverKept(t *testing.T) {
	testutil.Long(t)
	c := startStores(t, "--store", "disk")
	c.trimLogs(1)
	c.servers[2].end(t)
	c.damageStore(2)
	c.start(2, "--rejoin")
	statusUntil(t, c.addrs[0], exitOK)
	for _, s := range c.servers {
		s.end(t)
	}
	c.expect(exitOK, []string{"wal", "verify", c.dirs[2]})

	c.damageStore(1)
	c.removeSnapshots(1)
	dir := filepath.Join(t.TempDir(), "new")
	peers := fmt.Sprintf("1=%s,2=%s,3=%s", c.addrs[0], c.addrs[1], c.addrs[2])
	refound := []string{"refound", "--peers", peers, "--yes", "--to", dir, "--from", c.dirs[1]}
	c.expect(exitRuntime, refound, c.dirs[1], "no other directory has slots")
	c.expect(exitOK, append(refound, "--from", c.dirs[0]), "damaged store is left out", c.dirs[1], "--store disk",
		"nothing that was acknowledged is missing")
	startServer(t, serveArgs(2, dir, "2="+c.addrs[1], "--store", "disk")...)
	c.holdsAll(c.addrs[1])
}

// The data must survive if a clean-up job deletes the stores of all running nodes.
func TestAllStoresDeleted(t *testing.T) {
	testutil.Long(t)
	c := startStores(t, "--store", "disk", "--groups", "6", "--snapshot-bytes", "1KiB", "--retain-bytes", "1KiB")
	c.servers[0].end(t) // so that this node has not read its tables
	c.start(0)
	statusUntil(t, c.addrs[0], exitOK)
	for _, dir := range c.dirs {
		trash := filepath.Join(t.TempDir(), "trash") // RemoveAll alone would race with a commit
		if err := errors.Join(os.Rename(filepath.Join(dir, "state"), trash), os.RemoveAll(trash)); err != nil {
			t.Fatal(err)
		}
	}
	if code, out, _ := spawn(t, c.online("status")...); code == exitOK {
		t.Errorf("status:\n%s", out)
	}
	for _, s := range c.servers {
		s.awaitLog(t, "start the node again")
		if _ = s.cmd.Wait(); !strings.Contains(s.log.String(), "the state is saved in a snapshot") {
			t.Fatal(s.log)
		}
	}
	for i := range c.servers {
		c.start(i)
	}
	c.holdsAll(c.addrs[0])
}

// rewriteSnapshot changes the body of a snapshot file, and keeps its checksums valid.
func rewriteSnapshot(t *testing.T, path string, old, new []byte) {
	f, err := snapshot.Verify(nil, path)
	if err != nil {
		t.Fatal(err)
	}
	r, err := f.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	body, err := io.ReadAll(r)
	if err == nil {
		_, _, err = snapshot.Write(nil, filepath.Dir(path), f.Meta, func(w io.Writer) error {
			_, err := w.Write(bytes.Replace(body, old, new, 1))
			return err
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A replica whose content differs while its running hash agrees must never be copied, whichever node it is, and under
// load too. Without a majority to decide, the backup must fail.
func TestBackupSkipsOddReplica(t *testing.T) {
	testutil.Long(t)
	c := startStores(t)
	c.servers[2].end(t)
	c.start(2, "--store", "disk") // the two stores must compare as equal
	c.servers[1].end(t)
	files, _ := filepath.Glob(filepath.Join(c.dirs[1], "snap", "snap-*"))
	rewriteSnapshot(t, files[len(files)-1], c.values["k0"][:8], []byte("12345678"))
	c.start(1)
	statusUntil(t, c.addrs[0], exitOK)
	file := filepath.Join(t.TempDir(), "backup")
	backup := c.online("backup", "-o", file)
	check := func() {
		t.Helper()
		if out := c.expect(exitOK, backup, "the state of node 2 differs"); strings.Contains(out, "from node 2") {
			t.Fatal(out)
		}
	}
	check()
	keys := c.dial(c.addrs[0])
	go func() {
		for err := error(nil); err == nil; {
			_, err = keys.Put(t.Context(), "busy", nil)
		}
	}()
	testcluster.Eventually(t, "the load has begun", func() bool { _, err := keys.Get(t.Context(), "busy"); return err == nil })
	check()
	keys.Close()
	c.expect(exitOK, []string{"restore", file, "--verify"}, "group 1: intact")
	c.servers[2].end(t)
	c.expect(exitRuntime, backup, "no majority of the members agrees")

	// A backup with valid checksums, which the state machine refuses.
	in, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	groups, files, _, err := offline.ExtractBackup(in, t.TempDir(), 1)
	if err != nil {
		t.Fatal(err)
	}
	rewriteSnapshot(t, files[0], []byte("k10"), []byte("k11"))
	body, _ := os.ReadFile(files[0])
	var archive bytes.Buffer
	w := offline.NewBackupWriter(&archive)
	w.BeginGroup(1, groups[0].Slot, uint64(len(body)), groups[0])
	if w.Append(body); w.Close() != nil || os.WriteFile(file, archive.Bytes(), 0o600) != nil {
		t.Fatal("cannot write the backup")
	}
	dir := filepath.Join(t.TempDir(), "new")
	c.expect(exitRuntime, []string{"restore", file, "--verify"}, "the state machine cannot restore it")
	c.expect(exitRuntime, []string{"restore", file, "--to", dir}, "the state machine cannot restore it")
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("restore has left %v", left)
	}
}

// The state of a store on disk may not fit into memory. The command that restore prints must therefore name the store, and a
// node with --join-via must use it although no other node answers.
func TestRestoreNamesStore(t *testing.T) {
	testutil.Long(t)
	c := startStores(t, "--store", "disk")
	file, dir := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "new")
	c.expect(exitOK, c.online("backup", "-o", file))
	const advice = " --store disk\n"
	member := t.TempDir()
	addrs := freeAddrs(t, 2)
	c.expect(exitOK, []string{"restore", file, "--to", member, "--node", "1", "--cluster-id", "9",
		"--peers", "1=" + addrs[0] + ",2=" + addrs[1]}, advice)
	startServer(t, "serve", "--node", "1", "--cluster-id", "9", "--data-dir", member, "--listen", addrs[0],
		"--join-via", addrs[1], "--segment-bytes", "1MiB", "--ready", "json")
	if _, err := os.Stat(filepath.Join(member, "state")); err != nil {
		t.Errorf("the node with --join-via has no store on disk: %v", err)
	}
	_, command, _ := strings.Cut(c.expect(exitOK, []string{"restore", file, "--to", dir}, advice), "\n  paxbench ")
	command, _, _ = strings.Cut(strings.Replace(command, "HOST:PORT", c.addrs[3], 1), "\n")
	startServer(t, append(strings.Fields(command), "--segment-bytes", "1MiB", "--ready", "json")...)
	c.holdsAll(c.addrs[3])
	if _, err := os.Stat(filepath.Join(dir, "state")); err != nil {
		t.Errorf("the restored node has no store on disk: %v", err)
	}
}
