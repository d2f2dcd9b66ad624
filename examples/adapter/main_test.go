package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"go.uber.org/atomic"
)

// These tests run the example, and with it the benchmark's side of every adapter, with real processes. The test binary
// is the adapter program.

var paxbench string

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "paxbench-adapter" {
		bench.ServeSystems(planted{})
	}
	testutil.MainWithBinary(m, &paxbench)
}

// TestPrograms checks that a run's identity covers the adapter and the server, so that a sweep notices an upgrade.
func TestPrograms(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	seen := map[string]bool{}
	for _, versions := range [][2]string{{"1", "1"}, {"1", "1"}, {"2", "1"}, {"2", "2"}} {
		err := errors.Join(os.WriteFile(dir+"/paxbench", []byte(versions[0]), 0o755),
			os.WriteFile(dir+"/adapter", fmt.Appendf(nil, "#!/bin/sh\nexec '%s' \"$@\" # %s", os.Args[0], versions[1]), 0o755))
		if err != nil {
			t.Fatal(err)
		}
		seen[fmt.Sprint(bench.Config{System: dir + "/adapter"}.Programs(t.Context()))] = true
	}
	if len(seen) != 3 {
		t.Errorf("three combinations have the identities %v", seen)
	}
}

// planted is the example with an option that plants a bug.
type planted struct{ example }

func (p planted) Info() system.Info {
	info := p.example.Info()
	info.Options = append(info.Options, system.Option{Name: "bug"})
	return info
}

func (p planted) Command(c system.Cluster, n system.Node) (system.Command, error) {
	command, err := p.example.Command(c, n)
	if c.Options["bug"] == "no-start" {
		command.Args = append(command.Args, "--no-such-flag")
	}
	return command, err
}

func (p planted) Dial(ctx context.Context, c system.Cluster, first int) (system.Client, error) {
	cl, err := p.example.Dial(ctx, c, first)
	return &buggy{Client: cl, bug: c.Options["bug"]}, err
}

type buggy struct {
	system.Client
	bug   string
	puts  atomic.Int64
	first sync.Map // each key's first value
}

func (b *buggy) Put(ctx context.Context, key string, value []byte) error {
	if b.bug == "lose" && b.puts.Add(1)%10 == 0 {
		return nil
	}
	b.first.LoadOrStore(key, value)
	return b.Client.Put(ctx, key, value)
}

// Get is never stale for the audit, whose client has written nothing.
func (b *buggy) Get(ctx context.Context, key string, stale bool) ([]byte, error) {
	if old, ok := b.first.Load(key); ok && b.bug == "stale" {
		return old.([]byte), nil
	}
	return b.Client.Get(ctx, key, stale)
}

var setPath sync.Once

func config(t *testing.T, bug string) bench.Config {
	t.Parallel()
	setPath.Do(func() { os.Setenv("PATH", filepath.Dir(paxbench)+":"+os.Getenv("PATH")) })
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	c := bench.DefaultConfig()
	c.System, c.SystemOptions = self, map[string]string{"bug": bug}
	c.Nodes, c.DataDir, c.Binary, c.NoProbe, c.AllowMemory = 1, t.TempDir(), paxbench, true, true
	c.Load.Clients, c.Load.Inflight, c.Load.Keys, c.Load.Reads = 2, 4, 20, 0.5
	c.Load.Warmup, c.Load.Duration, c.Load.Ops = 0, 0, 1000
	return c
}

func run(t *testing.T, c bench.Config) *result.Result {
	r, err := bench.Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Validate(); err != nil {
		t.Error(err)
	}
	return r
}

// TestHealthy checks that two generators fill, load and audit a correct system without a false alarm.
func TestHealthy(t *testing.T) {
	c := config(t, "")
	c.Generators, c.History = 2, filepath.Join(t.TempDir(), "history")
	r := run(t, c)
	if s := r.Safety; s.Verdict != result.OK || s.Linearizable != result.OK || s.History.Ops != 1020 ||
		s.History.Keys != 20 {
		t.Errorf("%+v, %+v", s, s.History)
	}
	if r.Store.Misses > 0 || r.Store.Hits == 0 || r.System.Name != "example" || !r.System.Durable {
		t.Errorf("%+v, %+v", r.Store, r.System)
	}
	file, err := os.Open(c.History)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	reader, err := history.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	if tail, err := reader.All(func(*history.Call) error { return nil }); err != nil || tail.Ops != 1020+20 {
		t.Errorf("the history lacks operations of the fill, the load or the read-back: %+v, %v", tail, err)
	}
}

// TestLostWrites checks that the audit finds writes that were acknowledged but never stored.
func TestLostWrites(t *testing.T) {
	c := config(t, "lose")
	c.Load.Reads, c.Load.Keys, c.Load.Ops = 0, 100_000, 100
	if s := run(t, c).Safety; s.Verdict != result.Violated || s.Lost < 8 || s.Lost > 10 || len(s.Details) == 0 {
		t.Errorf("%+v", s)
	}
}

// TestStaleReads checks that stale reads are a violation, unless the load asked for them.
func TestStaleReads(t *testing.T) {
	for mode, want := range map[load.ReadMode]string{load.ReadQuorum: result.Violated, load.ReadStale: result.Stale} {
		t.Run(mode.String(), func(t *testing.T) {
			c := config(t, "stale")
			c.Load.ReadMode = mode
			if s := run(t, c).Safety; s.Linearizable != want || s.Lost+s.Wrong > 0 {
				t.Errorf("%+v", s)
			}
		})
	}
}

// TestKill checks that the benchmark finds the leader, restarts it, and sees it catch up.
func TestKill(t *testing.T) {
	testutil.Slow(t)
	c := config(t, "")
	f, err := cluster.ParseFault("kill:leader@100ms+200ms")
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes, c.Faults, c.Load.Ops, c.Load.Duration, c.Load.Rate = 3, []cluster.Fault{f}, 0, time.Second, 200
	r := run(t, c)
	if r.Safety.Verdict != result.OK || len(r.Faults) != 1 || r.Faults[0].CaughtUp == result.Never {
		t.Errorf("%+v, %+v", r.Safety, r.Faults)
	}
}

// TestBed checks that the audit covers several loads on one cluster.
func TestBed(t *testing.T) {
	c := config(t, "")
	c.Load.Ops, c.Load.Duration = 0, 100*time.Millisecond
	testbed, err := bench.OpenTestbed(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	var ops uint64
	for range 2 {
		slice, err := testbed.Slice(t.Context())
		if ops += slice.Ops; err != nil {
			t.Error(err)
		}
	}
	s, err := testbed.Audit(t.Context())
	if err := testbed.Close(s, err); err != nil {
		t.Fatal(err)
	}
	if s.Verdict != result.OK || s.Linearizable != result.OK || uint64(s.History.Ops) < ops+20 {
		t.Errorf("%+v, %+v", s, s.History)
	}
}

// TestErrors checks that each mistake gets an error that names its cause.
func TestErrors(t *testing.T) {
	notAdapter, err := exec.LookPath("true")
	if err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*bench.Config){
		"fsync=always":   func(c *bench.Config) { c.SystemOptions["fsnyc"] = "never" },
		"always, never":  func(c *bench.Config) { c.SystemOptions["fsync"] = "no" },
		"only example":   func(c *bench.Config) { c.System += ":other" },
		"ServeSystems":   func(c *bench.Config) { c.System = notAdapter },
		"--value-size":   func(c *bench.Config) { c.Load.Values.Sizes = load.FixedSize(8) },
		"--no-such-flag": func(c *bench.Config) { c.SystemOptions["bug"] = "no-start" },
	} {
		t.Run(want, func(t *testing.T) {
			c := config(t, "")
			change(&c)
			if _, err := bench.Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v", err)
			}
			if left, _ := os.ReadDir(c.DataDir); len(left) > 0 != (want == "--no-such-flag") {
				t.Errorf("only a node's log is worth keeping, but the run left %v", left)
			}
		})
	}
}
