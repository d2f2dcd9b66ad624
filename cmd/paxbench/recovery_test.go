package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestServeRecoversFromTornLog kills a real node and corrupts the last record of its log, so that the node may have
// lost a vote. The node's log messages and "wal verify" must report this. The node must not vote (its role is
// "suspect") while only one of its two peers is up, and must recover by itself once both are. No acknowledged write may
// be lost.
func TestServeRecoversFromTornLog(t *testing.T) {
	t.Parallel()
	c, dirs, servers, peers := startThree(t)
	load := c.load
	load()
	for _, i := range []int{1, 2} {
		servers[i].cmd.Process.Kill()
		servers[i].cmd.Wait()
	}
	damageEnd(t, dirs[1])
	if code, out, errs := spawn(t, "wal", "verify", dirs[1]); !strings.Contains(out, "suspect") {
		t.Errorf("wal verify of the damaged log: exit %d\n%s%s", code, out, errs)
	}

	status := func() string { return c.role(1) }
	servers[1] = startServer(t, serveArgs(2, dirs[1], peers)...)
	for range 20 {
		if role := status(); role != "suspect" {
			t.Fatalf("with one of two peers up, the node's role is %s, want suspect", role)
		}
		time.Sleep(10 * time.Millisecond)
	}
	if code, out, errs := spawn(t, "wal", "verify", dirs[1]); !strings.Contains(out, "suspect: its log ended at LSN") {
		t.Errorf("wal verify of the recovering node: exit %d\n%s%s", code, out, errs)
	}
	servers[2] = startServer(t, serveArgs(3, dirs[2], peers)...)
	for deadline := time.Now().Add(30 * time.Second); status() == "suspect"; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the node did not recover:\n%s", servers[1].log)
		}
	}
	load()
	for _, s := range servers {
		s.end(t)
	}
	if log := servers[1].log.String(); !strings.Contains(log, "does not vote until") ||
		!strings.Contains(log, "healed") {
		t.Errorf("its log does not say what happened:\n%s", log)
	}
	if code, out, errs := spawn(t, "wal", "verify", dirs[1]); code != 0 || strings.Contains(out, "suspect") {
		t.Errorf("wal verify of the recovered node: exit %d\n%s%s", code, out, errs)
	}
}

// TestServeRejoin checks that a node refuses to start if its log is corrupt in the middle while a peer is down, and that
// the error suggests --rejoin. After a start with --rejoin, also without a log, the node must not vote until it has
// recovered from both of its peers.
func TestServeRejoin(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c, dirs, servers, peers := startThree(t)
	c.load()
	// A second process must not open the directory of a running node (docs/reference/faults.md F26), not even with
	// --rejoin, which would move the log aside.
	for _, flag := range []string{"--with-parent=false", "--rejoin"} {
		code, out, errs := spawn(t, serveArgs(2, dirs[1], peers, "--listen", freeAddrs(t, 1)[0], flag)...)
		if code == 0 || !strings.Contains(errs, fmt.Sprintf("in use by process %d", servers[1].cmd.Process.Pid)) {
			t.Errorf("two processes on one directory, %s: exit %d\n%s%s", flag, code, out, errs)
		}
	}
	for what, ruin := range map[string]func(){
		"damaged": func() { damageMiddle(t, dirs[1]) },
		"gone": func() {
			if err := os.RemoveAll(dirs[1]); err != nil {
				t.Fatal(err)
			}
		},
	} {
		for _, i := range []int{1, 2} {
			servers[i].cmd.Process.Kill()
			servers[i].cmd.Wait()
		}
		ruin()
		if what == "damaged" {
			code, out, errs := spawn(t, serveArgs(2, dirs[1], peers)...)
			namesPlace := strings.Contains(errs, filepath.Join(dirs[1], "wal")) && strings.Contains(errs, "offset")
			if code == 0 || !strings.Contains(errs, "--rejoin") || !namesPlace {
				t.Fatalf("%s: refused with exit %d:\n%s%s", what, code, out, errs)
			}
		}
		servers[1] = startServer(t, serveArgs(2, dirs[1], peers, "--rejoin")...)
		for range 20 {
			if role := c.role(1); role != "suspect" {
				t.Fatalf("%s: with one of two peers up, the node's role is %s, want suspect", what, role)
			}
			time.Sleep(10 * time.Millisecond)
		}
		servers[2] = startServer(t, serveArgs(3, dirs[2], peers)...)
		for deadline := time.Now().Add(30 * time.Second); c.role(1) == "suspect"; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%s: the node did not recover:\n%s", what, servers[1].log)
			}
		}
		c.load()
		servers[1].end(t)
		servers[1] = startServer(t, serveArgs(2, dirs[1], peers)...) // --rejoin is needed only once
		c.load()
	}
	for _, s := range servers {
		s.end(t)
	}
	if code, out, errs := spawn(t, "wal", "verify", dirs[1]); code != 0 || strings.Contains(out, "suspect") {
		t.Errorf("wal verify of the recovered node: exit %d\n%s%s", code, out, errs)
	}
}

// recoveryCluster is the three-node cluster that the recovery tests use.
type recoveryCluster struct {
	t     *testing.T
	addrs []string
	nodes admin.Nodes
}

// load runs "paxbench load" against the cluster and checks that its safety check covered all three nodes.
func (c *recoveryCluster) load() {
	c.t.Helper()
	code, out, errs := spawn(c.t, "load", "--targets", strings.Join(c.addrs, ","), "--cluster-id", "7", "--clients",
		"2", "--rate", "500",
		"--keys", "50", "--warmup", "100ms", "--duration", "500ms", "--format", "json", "-q")
	if r := decode(c.t, code, out, errs); r.Safety.Replicas != 3 {
		c.t.Errorf("%+v", r.Safety)
	}
}

func (c *recoveryCluster) role(i int) string {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	s, err := c.nodes.Status(ctx, i)
	if err != nil {
		c.t.Fatal(err)
	}
	return s.Role
}

// damageEnd flips a bit in the last record of the log in a node's data directory.
func damageEnd(t *testing.T, dir string) {
	t.Helper()
	damage(t, dir, func(all []place) place { return all[len(all)-1] })
}

// damageMiddle flips a bit in the middle record of the log in a node's data directory.
func damageMiddle(t *testing.T, dir string) {
	t.Helper()
	damage(t, dir, func(all []place) place { return all[len(all)/2] })
}

// place is the file and offset of a log record.
type place struct {
	name   string
	offset int64
}

func damage(t *testing.T, dir string, which func(all []place) place) {
	t.Helper()
	var all []place
	_, err := wal.Inspect(filepath.Join(dir, "wal"), func(e *wal.Entry) error {
		all = append(all, place{e.File, e.Offset})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	at := which(all)
	name, offset := at.name, at.offset
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, 1)
	offset += wire.HeaderSize
	if _, err := f.ReadAt(b, offset); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b, offset); err != nil {
		t.Fatal(err)
	}
}

// startThree bootstraps a cluster of three processes. The result peers is the value of their --peers flag.
func startThree(t *testing.T) (c *recoveryCluster, dirs []string, servers []*server, peers string) {
	addrs := freeAddrs(t, 3)
	peers = fmt.Sprintf("1=%s,2=%s,3=%s", addrs[0], addrs[1], addrs[2])
	dirs, servers = make([]string, 3), make([]*server, 3)
	for i := range addrs {
		dirs[i] = filepath.Join(t.TempDir(), "data")
		servers[i] = startServer(t, serveArgs(i+1, dirs[i], peers, "--bootstrap")...)
	}
	return &recoveryCluster{t: t, addrs: addrs, nodes: admin.Nodes{Cluster: 7, Addrs: addrs}}, dirs, servers, peers
}
