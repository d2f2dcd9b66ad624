package bench

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// service starts one node with sm, and returns its group and the settings of a short load on it.
func service(t *testing.T, sm engine.StateMachine) (*engine.Group, Config) {
	c := quick(t)
	node, err := engine.Open(engine.Config{Node: 1, Cluster: 7, Dir: t.TempDir(), Bootstrap: true, SegmentBytes: 1 << 20,
		Members: map[wire.NodeID]string{1: "127.0.0.1:0"}, Logger: slog.New(slog.DiscardHandler),
		NewStateMachine: func(wire.GroupID) engine.StateMachine { return sm }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	c.Cluster = Remote
	c.ClusterID = 7
	c.Targets = []string{node.Addr().String()}
	c.Load = load.Config{Clients: 1, Inflight: 8, Keys: 50, HistoryKeys: 50, Ops: 300}
	return node.Group(1), c
}

func execute(t *testing.T, g *engine.Group, cmd []byte) {
	t.Helper()
	if r, err := g.Do(t.Context(), cmd); err != nil || kv.Status(r[0]) != kv.StatusOK {
		t.Fatalf("%q: %v, %v", cmd, r, err)
	}
}

func runSafely(t *testing.T, c Config) *result.Result {
	t.Helper()
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if r.Safety.Verdict != result.OK {
		t.Fatalf("%+v", r.Safety)
	}
	return r
}

// TestLoadSendsNothingToUsersService checks that no way of answering queries gets a service the built-in commands.
func TestLoadSendsNothingToUsersService(t *testing.T) {
	t.Parallel()
	for _, refusal := range []error{nil, errors.New("unknown query")} {
		_, c := service(t, engine.Simple{
			Do:   func(cmd []byte) []byte { t.Errorf("executed %q", cmd); return nil },
			Read: func([]byte) ([]byte, error) { return make([]byte, 11), refusal }, // it decodes as a kv.Digest
		})
		for _, c.Load.SM = range []load.SM{load.KV, load.Null} {
			if _, err := Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), "give --workload") {
				t.Errorf("--sm %s: %v", c.Load.SM, err)
			}
		}
	}
}

// TestCleanUp checks that the load leaves the application's keys alone and none of its own, and that a compaction before or
// during a load does not pass for duplicated writes.
func TestCleanUp(t *testing.T) {
	t.Parallel()
	g, c := service(t, kv.New())
	key := load.AppendKey(nil, 0)
	execute(t, g, kv.AppendPut(nil, key, []byte("mine")))
	runSafely(t, c)
	c.hooks.Cluster = func(*launch.Cluster) { execute(t, g, kv.AppendCompact(nil)) }
	runSafely(t, c)
	separate := c
	separate.Generators = 2
	separate.Load.Clients = 2
	runSafely(t, separate)
	c.Workload = "ycsb-e"
	runSafely(t, c)
	execute(t, g, kv.AppendCAS(nil, key, []byte("mine"), nil))
	if size := g.StateSize(); size.Keys != 1 {
		t.Errorf("%+v", size)
	}
}

// TestKeptKeysAreTheLoadsOwn checks that a load that keeps its keys does not overwrite the application's either.
func TestKeptKeysAreTheLoadsOwn(t *testing.T) {
	t.Parallel()
	g, c := service(t, kv.New())
	key := load.AppendKey(nil, 0)
	execute(t, g, kv.AppendPut(nil, key, []byte("mine")))
	c.CleanUp = false
	c.Fill = FillAlways
	runSafely(t, c)
	execute(t, g, kv.AppendCAS(nil, key, []byte("mine"), nil))
	if size := g.StateSize(); int(size.Keys) != 1+c.Load.Keys {
		t.Errorf("%+v", size)
	}
}

// TestQuota checks each way in which a load can meet the store's quota.
func TestQuota(t *testing.T) {
	t.Parallel()
	g, c := service(t, kv.New())
	execute(t, g, kv.AppendQuota(nil, 7000))
	c.Fill = FillAlways
	c.Load.Keys = 100
	if _, err := Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), "quota") || g.StateSize().Keys != 0 {
		t.Errorf("too many keys: %v, %+v", err, g.StateSize())
	}

	inserts := c
	inserts.Workload = "ycsb-d"
	inserts.Load = load.Config{Clients: 1, Inflight: 8, Keys: 50, Duration: time.Minute}
	if r := runSafely(t, inserts); !slices.Contains(r.Validity.Codes, reason.NearQuota) || !r.Partial {
		t.Errorf("inserts: %+v", r.Validity)
	}

	execute(t, g, kv.AppendQuota(nil, 0))
	c.Fill = FillNever
	c.Load.Keys, c.Load.HistoryKeys = 200, 200
	c.Load.Reads, c.Load.ReadMode = 0.3, load.ReadLog
	c.hooks.Cluster = func(*launch.Cluster) { execute(t, g, kv.AppendQuota(nil, 1)) }
	if r := runSafely(t, c); !slices.Contains(r.Validity.Codes, reason.NotExecuted) {
		t.Errorf("refused writes: %+v, %+v", r.Validity, r.Store)
	}
}

// TestInsertsInFlightLeaveSpace has more inserts in flight than the quota holds, so that no reading can come in time.
func TestInsertsInFlightLeaveSpace(t *testing.T) {
	t.Parallel()
	g, c := service(t, kv.New())
	execute(t, g, kv.AppendQuota(nil, 1400))
	c.CleanUp = false
	c.Workload = "ycsb-d"
	c.Load = load.Config{Clients: 4, Inflight: 1024, Keys: 5, Ops: 4000}
	if r := runSafely(t, c); !slices.Contains(r.Validity.Codes, reason.NearQuota) {
		t.Errorf("%+v", r.Validity)
	}
	execute(t, g, kv.AppendPut(nil, []byte("order"), make([]byte, 150)))
	if _, err := Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), "nothing was written") {
		t.Errorf("on a nearly full store: %v", err)
	}
}

// TestCreatedKeysAfterDeletions checks the count of created keys on a store with live, deleted and purged ones.
func TestCreatedKeysAfterDeletions(t *testing.T) {
	t.Parallel()
	g, c := service(t, kv.New())
	for _, key := range []uint32{0, 0, 1, 2} {
		execute(t, g, kv.AppendPut(nil, load.AppendKey(nil, key), []byte("old")))
	}
	execute(t, g, kv.AppendDelete(nil, load.AppendKey(nil, 0)))
	execute(t, g, kv.AppendCompact(nil))
	execute(t, g, kv.AppendDelete(nil, load.AppendKey(nil, 1)))
	c.Load.Keys, c.Load.HistoryKeys = 5, 5
	if s := runSafely(t, c).Store; s.Inserts != 5 {
		t.Errorf("%+v", s)
	}
}
