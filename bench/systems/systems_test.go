// Package systems_test runs the adapters against real servers, which "make systems" installs.
package systems_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/bench/systems/internal/etcd"
	"github.com/paxbench/paxbench/bench/systems/internal/nats"
	"github.com/paxbench/paxbench/bench/systems/internal/zookeeper"
	"github.com/paxbench/paxbench/internal/netutil"
)

var systems = []system.System{etcd.System{}, nats.System{}, &zookeeper.System{}}

// TestMain lets the test binary serve as the adapter program and as the hosts' agent.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "paxbench-adapter" {
		bench.ServeSystems(systems...)
	}
	if len(os.Args) > 1 && os.Args[1] == bench.AgentCommand {
		if err := bench.Agent(context.Background(), os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// each runs a test on all systems at once, with a light load.
func each(t *testing.T, test func(*testing.T, system.System, bench.Config)) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range systems {
		t.Run(s.Info().Name, func(t *testing.T) {
			t.Parallel()
			c := bench.DefaultConfig()
			c.System, c.DataDir, c.NoProbe, c.AllowMemory = self+":"+s.Info().Name, t.TempDir(), true, true
			c.Load.Rate, c.Load.Keys, c.Load.Reads, c.Load.Warmup, c.Load.Duration = 200, 50, 0.3, 0, time.Second
			test(t, s, c)
		})
	}
}

func run(t *testing.T, c bench.Config, faults ...string) *result.Result {
	for _, text := range faults {
		f, err := cluster.ParseFault(text)
		if err != nil {
			t.Fatal(err)
		}
		c.Faults = append(c.Faults, f)
		c.Load.Duration = max(c.Load.Duration, f.At+f.For+time.Second)
	}
	r, err := bench.Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func wantSafe(t *testing.T, r *result.Result) {
	t.Helper()
	if r.Safety.Verdict != result.OK || r.Safety.Acked == 0 || r.System.Version == "" {
		t.Errorf("%+v, %+v", r.Safety, r.System)
	}
}

// TestHealthy checks that a contended closed loop raises no false alarm, and that the strongest read is never stale
// while the leader is stable.
func TestHealthy(t *testing.T) {
	each(t, func(t *testing.T, _ system.System, c bench.Config) {
		c.Load.Rate, c.Load.Inflight, c.Load.Keys, c.Generators = 0, 8, 4, 2
		r := run(t, c)
		if wantSafe(t, r); r.Safety.Linearizable != result.OK || len(r.Errors) > 0 || r.Store.Hits == 0 {
			t.Errorf("%+v, errors %v, %+v", r.Safety, r.Errors, r.Store)
		}
	})
}

// TestShapedNetwork checks that each adapter sends its nodes through the proxies, also after a restart. Otherwise a
// write would take less than a round trip, or no link would carry the values.
func TestShapedNetwork(t *testing.T) {
	each(t, func(t *testing.T, _ system.System, c bench.Config) {
		c.Network.RTT, c.Load.Values.Sizes = 40*time.Millisecond, load.FixedSize(1024)
		// The links are counted only during the load, and a JVM can take over 10 s to start on a busy machine. So the
		// load ends 4 s after the restarted node has caught up, which also covers the second fault. Only the log
		// reports that moment during the run.
		enough, stop := context.WithCancel(t.Context())
		defer stop()
		c.Enough = enough.Done()
		c.Load.Duration = time.Minute
		c.Log = func(format string, args ...any) {
			line := fmt.Sprintf(format, args...)
			if strings.HasPrefix(line, "restart") && strings.Contains(line, "caught up") {
				time.AfterFunc(4*time.Second, stop)
			}
		}
		r := run(t, c, "restart:follower@1s+1s", "clients:leader@5s+500ms")
		if enough.Err() == nil || len(r.Faults) != 2 {
			t.Fatalf("the load did not end after the node caught up and both faults were healed: %+v", r.Faults)
		}
		if wantSafe(t, r); r.Latency.Writes.P50 < int64(c.Network.RTT) || r.Link.Amplification < 1 || r.Faults[0].CaughtUp <= 0 {
			t.Errorf("writes %+v, link %+v, faults %+v", r.Latency.Writes, r.Link, r.Faults)
		}
	})
}

// TestSyncTime checks that each system's writes wait for a delayed sync. The run itself fails if any escape.
func TestSyncTime(t *testing.T) {
	each(t, func(t *testing.T, _ system.System, c bench.Config) {
		c.SyncTime = 20 * time.Millisecond
		c.Load.Rate = 20
		r := run(t, c, "kill:follower@1s+500ms")
		wantSafe(t, r)
		if r.Latency.Writes.P50 < int64(c.SyncTime) || r.Faults[0].CaughtUp <= 0 {
			t.Errorf("writes %+v, faults %+v", r.Latency.Writes, r.Faults)
		}
	})
}

// TestSlowLink checks that the fault reaches each system's links on a network that is not shaped.
func TestSlowLink(t *testing.T) {
	each(t, func(t *testing.T, _ system.System, c bench.Config) {
		r := run(t, c, "slow-link:all:latency=20ms@1s+2s")
		wantSafe(t, r)
		if during := r.Faults[0].Writes.During.Response; during.P50 < int64(40*time.Millisecond) {
			t.Errorf("writes during the fault: %+v", during)
		}
	})
}

// TestUserEnvironment checks that the variables of a user's own servers do not reach the nodes. Each of these would
// keep a node from starting.
func TestUserEnvironment(t *testing.T) {
	t.Setenv("ETCD_CONFIG_FILE", t.TempDir()+"/missing")
	t.Setenv("JAVA_TOOL_OPTIONS", "-XX:+NoSuchOption")
	for _, s := range systems {
		t.Run(s.Info().Name, func(t *testing.T) {
			c := bench.DefaultConfig()
			c.System, c.DataDir, c.NoProbe, c.AllowMemory = os.Args[0]+":"+s.Info().Name, t.TempDir(), true, true
			c.Load.Rate, c.Load.Warmup, c.Load.Duration = 200, 0, time.Second
			wantSafe(t, run(t, c))
		})
	}
}

// TestProgramsIncludeJava checks that a sweep would notice another Java, but only for the system that runs on it.
func TestProgramsIncludeJava(t *testing.T) {
	sums := func(name string) []string {
		return bench.Config{System: os.Args[0] + ":" + name}.Programs(t.Context())
	}
	etcd, zookeeper, dir := sums("etcd"), sums("zookeeper"), t.TempDir()
	if err := os.WriteFile(dir+"/java", []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	if !slices.Equal(etcd, sums("etcd")) || slices.Equal(zookeeper, sums("zookeeper")) {
		t.Errorf("with another Java, etcd has %q instead of %q, and ZooKeeper %q instead of %q",
			sums("etcd"), etcd, sums("zookeeper"), zookeeper)
	}
}

// TestZooKeeperVersion checks that Prepare fails, and so is retried, if it cannot read the version of a cluster that
// the benchmark started. Otherwise the result would have no version. A running cluster may hide its version.
func TestZooKeeperVersion(t *testing.T) {
	s := &zookeeper.System{}
	c := startNode(t, s, nil)
	node := c.Nodes[0][0]
	for running, want := range map[bool]error{false: syscall.ECONNREFUSED, true: nil} {
		c.Running = running
		c.Nodes[0][0] = forwardOnce(t, node) // the session gets through, but the request for the version does not
		if _, err := s.Prepare(t.Context(), c); !errors.Is(err, want) {
			t.Errorf("running %t: got %v, want %v", running, err, want)
		}
	}
}

// forwardOnce returns an address that forwards its first connection to target, and refuses all later ones.
func forwardOnce(t *testing.T, target string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	server, err := net.Dial("tcp", target)
	must(t, err)
	go func() {
		defer server.Close()
		client, err := listener.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		listener.Close()
		go io.Copy(client, server)
		_, _ = io.Copy(server, client)
	}()
	return listener.Addr().String()
}

// TestOddPath checks that each adapter encodes the data directory for the file that receives it. Otherwise a server
// does not start, or writes to another directory.
func TestOddPath(t *testing.T) {
	each(t, func(t *testing.T, _ system.System, c bench.Config) {
		parent := c.DataDir
		c.DataDir += "/josé 日本😀\u00a0\"a\" \\t#$b=%d"
		wantSafe(t, run(t, c))
		if entries, err := os.ReadDir(parent); err != nil || len(entries) > 1 {
			t.Errorf("%s holds %v, %v", parent, entries, err)
		}
	})
}

// TestStaleReads checks that the cheap read works, and that the result does not call it linearizable.
func TestStaleReads(t *testing.T) {
	each(t, func(t *testing.T, _ system.System, c bench.Config) {
		c.Load.ReadMode = load.ReadStale
		r := run(t, c)
		if wantSafe(t, r); r.System.Linearizable || r.Store.Hits == 0 {
			t.Errorf("%+v, %+v", r.System, r.Store)
		}
	})
}

// TestLeaderFaults checks that each adapter names the real leader, so that the fault moves the leadership or stops the
// cluster, and that it classifies the errors during a failover correctly.
func TestLeaderFaults(t *testing.T) {
	for _, fault := range []string{"kill:leader@1s+12s", "partition:leader@1s+15s"} {
		t.Run(fault[:4], func(t *testing.T) {
			each(t, func(t *testing.T, s system.System, c bench.Config) {
				r := run(t, c, fault)
				f := r.Faults[0]
				if wantSafe(t, r); f.LeaderAfter == f.LeaderBefore && f.Unknown+f.Failed < 1000 {
					t.Errorf("%+v", f)
				}
				// After a partition, the former leader of a NATS stream may never catch up. See
				// docs/benchmark/systems.md.
				if f.CaughtUp == result.Never && (s.Info().Name != "nats" || f.Kind != "partition") {
					t.Errorf("no recovery: %+v", f)
				}
			})
		})
	}
}

// TestPowerLoss checks that the option fsync does what the adapter claims: writes survive with it, and not without.
func TestPowerLoss(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("loop devices need root")
	}
	each(t, func(t *testing.T, s system.System, c bench.Config) {
		c.Load.Keys = 4 // the load overwrites these at once
		wantSafe(t, run(t, c, "power-loss@1s+100ms"))
		c.SystemOptions = map[string]string{"fsync": "never"}
		if s.Info().Name == "nats" {
			c.SystemOptions["fsync"] = "default"
		}
		if r := run(t, c, "power-loss@1s+100ms"); r.Safety.Lost == 0 || r.System.Durable {
			t.Errorf("%+v, %+v", r.Safety, r.System)
		}
	})
}

// TestRunning checks that a load on a running cluster leaves other data alone, and that Remove deletes a namespace.
func TestRunning(t *testing.T) {
	each(t, func(t *testing.T, s system.System, c bench.Config) {
		ctx := t.Context()
		other := startNode(t, s, nil)
		client, err := s.Dial(ctx, other, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		const key = "k00000001" // the load has a key of this name too
		if err := client.Put(ctx, key, []byte("mine")); err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		c.Cluster, c.Targets, c.Nodes = bench.Remote, other.Addrs(0), 1
		c.Log = func(format string, args ...any) { fmt.Fprintf(&log, format+"\n", args...) }
		wantSafe(t, run(t, c))
		if value, err := client.Get(ctx, key, false); string(value) != "mine" {
			t.Errorf("the other data is now %q, %v", value, err)
		}
		other.Namespace = regexp.MustCompile(`paxbench-\w+`).FindString(log.String())
		loads, err := s.Dial(ctx, other, 0)
		if err != nil || other.Namespace == "" {
			t.Fatal(err, log.String())
		}
		defer loads.Close()
		if value, err := loads.Get(ctx, key, false); value != nil || err != nil {
			t.Errorf("the load left %q, %v", value, err)
		}
	})
}

// TestInstallCommands checks that the adapters' errors name the versions that "make systems" installs.
func TestInstallCommands(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", "")
	t.Setenv("GOBIN", t.TempDir())
	for _, s := range systems[:2] {
		_, err := s.Find()
		module := regexp.MustCompile(`\S+@v[0-9.]+`).FindString(fmt.Sprint(err))
		if module == "" || !strings.Contains(string(makefile), module) {
			t.Errorf("the Makefile disagrees with: %v", err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startNode starts a cluster of one node, and prepares the namespace "other" in it. edit, if not nil, may change the
// node's command, and the options with which clients reach it.
func startNode(t *testing.T, s system.System, edit func(*system.Command, system.Cluster)) system.Cluster {
	c := system.Cluster{Nodes: make([][]string, 1), Namespace: "other", Options: map[string]string{}}
	for _, o := range s.Info().Options {
		c.Options[o.Name] = o.Default
	}
	for range s.Info().Ports {
		c.Nodes[0] = append(c.Nodes[0], freeAddr(t))
	}
	files, err := s.Find()
	must(t, err)
	command, err := s.Command(c, system.Node{DataDir: t.TempDir(), ConfigDir: t.TempDir(), Files: files})
	must(t, err)
	if edit != nil {
		edit(&command, c)
	}
	for path, text := range command.Write {
		must(t, os.WriteFile(path, []byte(text), 0o600))
	}
	var log strings.Builder
	node := exec.CommandContext(t.Context(), command.Args[0], command.Args[1:]...)
	node.Stdout, node.Stderr = &log, &log
	must(t, node.Start())
	t.Cleanup(func() {
		if _ = node.Wait(); err != nil {
			t.Log(log.String())
		}
	})
	for begun := time.Now(); time.Since(begun) < time.Minute; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		_, err = s.Prepare(ctx, c)
		if cancel(); err == nil {
			break
		}
	}
	must(t, err)
	return c
}

func freeAddr(t *testing.T) string {
	port, err := netutil.ReservePort()
	must(t, err)
	t.Cleanup(port.Release)
	return port.Addr
}
