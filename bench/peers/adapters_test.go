package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/peers/node"
	"github.com/paxbench/paxbench/bench/peers/peer"
)

// TestMain lets the test binary double as the node program, so that test clusters consist of real processes.
func TestMain(m *testing.M) {
	if text := os.Getenv(node.Variable); text != "" {
		os.Exit(node.Main(text, findEngine))
	}
	code := m.Run()
	removeRaft37()
	os.Exit(code)
}

func testCluster(t *testing.T, e peer.Engine, single, fsync bool) (context.Context, *cluster) {
	t.Helper()
	return testClusterOf(t, clusterConfig{Engine: e, Single: single, Fsync: fsync})
}

func testClusterOf(t *testing.T, c clusterConfig) (context.Context, *cluster) {
	t.Helper()
	if c.Engine.Program != nil { // build the program before the timeout starts
		if _, err := c.Engine.Program(); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Second)
	t.Cleanup(cancel)
	c.Replicas, c.Dir, c.GOGC = 3, t.TempDir(), 400
	k, err := startCluster(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.stop)
	return ctx, k
}

// drive runs short loads until want commands have completed, and fails the test if that takes too long.
func drive(t *testing.T, ctx context.Context, k *cluster, outstanding, count, size int, want uint64) {
	t.Helper()
	total := uint64(0)
	for deadline := time.Now().Add(20 * time.Second); total < want; {
		r, used, err := k.load(ctx, peer.Load{Outstanding: outstanding, Count: count, Size: size,
			Length: 50 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		total += r.Commands
		if r.Commands > 0 && used.CPUNanos <= 0 {
			t.Errorf("%d commands took no CPU time", r.Commands)
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d of %d commands", total, want)
		}
	}
}

// TestAdapters runs several loads through each adapter. If an adapter lost a proposal, completed one twice or too
// early, or mixed up outcomes, a load would hang or the replicas would not end up with exactly the acknowledged
// commands in the same order.
func TestAdapters(t *testing.T) {
	for _, e := range engines() {
		if e.DialOnly {
			continue
		}
		t.Run(e.Name, func(t *testing.T) {
			t.Parallel()
			ctx, k := testCluster(t, e, false, true)
			drive(t, ctx, k, 64, 1, 16, 1000)
			drive(t, ctx, k, 4, 32, 16, 1000)
			drive(t, ctx, k, 2, 2, 1024, 1)
			drive(t, ctx, k, 2000, 1, 128, 1)
			drive(t, ctx, k, 1, 1, 16, 1)
			if e.Bare {
				return // the pipe has no reads and no state to verify
			}
			for _, reads := range []int{10, 9, 0} {
				r, _, err := k.load(ctx, peer.Load{Outstanding: 200, Count: 1, Size: 16, Length: 50 * time.Millisecond,
					Callers: true, Reads: reads})
				// In a mix, each caller may be one write ahead or behind.
				if off := int(r.Reads) - int(r.Commands)*reads/10; err != nil || max(off, -off) > 200*min(reads%10, 1) {
					t.Errorf("%d reads in ten: %+v, %v", reads, r, err)
				}
			}
			if err := k.verify(ctx); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestReadsTakeARoundTrip checks the engines whose reads the tables do not label as weaker. A read that confirms
// leadership after the call cannot be faster than a round trip.
func TestReadsTakeARoundTrip(t *testing.T) {
	const delay = 25 * time.Millisecond
	reads := &record{Cells: []cell{read(1)}}
	for _, e := range engines() {
		if e.Bare || reads.Label(e.Name, 0) != e.Name || strings.HasPrefix(e.Name, "dragonboat") {
			continue // dragonboat panics if nodes know a member by different addresses, as they do behind the proxies
		}
		t.Run(e.Name, func(t *testing.T) {
			t.Parallel()
			ctx, k := testClusterOf(t, clusterConfig{Engine: e, Fsync: true, Delay: delay})
			drive(t, ctx, k, 1, 1, 16, 1)
			r, _, err := k.measure(ctx, loadOf(read(1)), 0, time.Second)
			if err != nil || r.Reads == 0 || r.Reads > uint64(time.Second/(2*delay)) {
				t.Errorf("in a second with a round trip of %s: %+v, %v", 2*delay, r, err)
			}
		})
	}
}

// TestGroupsAndConnections runs the cells that need a cluster of their own. Each must be run by exactly the engines
// that support it, and a session yields samples only if its replicas hold exactly the acknowledged commands.
func TestGroupsAndConnections(t *testing.T) {
	f, err := parseRun([]string{"--cells", "groups:16:4,connections:16:20", "--fill", "0", "--length", "200ms",
		"--dir", t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]int{"paxbench": 0, "dragonboat": 0, "dragonboat-pebble": 0, "paxbench-client": 1, "echo": 1}
	if len(f.engines) != len(want) {
		t.Errorf("%d engines, want %d", len(f.engines), len(want))
	}
	for _, e := range f.engines {
		samples, err := f.sessions(t.Context(), e, 0)
		if err != nil || len(samples) != 1 || samples[0].Cell != want[e.Name] || samples[0].Commands == 0 {
			t.Errorf("%s: %+v, %v", e.Name, samples, err)
		}
	}
}

// TestOneProcessWithoutFsync covers the adapters' code paths for running all replicas in one process and without fsync.
func TestOneProcessWithoutFsync(t *testing.T) {
	for _, e := range engines() {
		if !e.NoFsync || e.DialOnly {
			continue
		}
		t.Run(e.Name, func(t *testing.T) {
			t.Parallel()
			ctx, k := testCluster(t, e, true, false)
			drive(t, ctx, k, 64, 1, 16, 1000)
			if err := k.verify(ctx); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestKillLeader checks that each engine elects a new leader after the leader is killed, and that the survivors agree.
func TestKillLeader(t *testing.T) {
	for _, e := range engines() {
		if e.Bare || strings.HasPrefix(e.Name, "dragonboat-16") {
			continue // the pipe has no elections, and dragonboat-16 needs node 1 to lead all shards
		}
		t.Run(e.Name, func(t *testing.T) {
			t.Parallel()
			ctx, k := testCluster(t, e, false, true)
			drive(t, ctx, k, 16, 1, 16, 100)
			if err := k.verify(ctx); err != nil {
				t.Fatal(err)
			}
			leader, err := k.leader(ctx)
			if err != nil {
				t.Fatal(err)
			}
			k.kill(leader)
			drive(t, ctx, k, 16, 1, 16, 100)
			if err := k.verify(ctx); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestCancelledRunEnds checks that a cluster stops after a cancelled run, even though its processes still send replies
// to abandoned calls.
func TestCancelledRunEnds(t *testing.T) {
	e, err := findEngine("paxbench")
	if err != nil {
		t.Fatal(err)
	}
	ctx, k := testCluster(t, e, false, true)
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	for range 3 { // each iteration abandons some calls
		if _, _, err := k.load(short,
			peer.Load{Outstanding: 4, Count: 1, Size: 16, Length: 300 * time.Millisecond}); err == nil {
			t.Fatal("a load of 300 ms ended within 100 ms")
		}
		_, _ = k.leader(short)
	}
	ended := make(chan struct{})
	go func() { k.stop(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Fatal("the cluster does not stop")
	}
}

// TestCleanEnvironment checks that a replica does not inherit the user's variables, with which a library might change
// its settings or write outside the run's directory.
func TestCleanEnvironment(t *testing.T) {
	t.Setenv("ETCD_WAL_DIR", t.TempDir())
	_, k := testCluster(t, engines()[0], true, false)
	environ, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", k.processes[0].PID()))
	if err != nil || strings.Contains(string(environ), "ETCD_WAL_DIR") || !strings.Contains(string(environ), "GOGC=400") {
		t.Errorf("%v: the replica has ETCD_WAL_DIR, or lacks GOGC", err)
	}
}
