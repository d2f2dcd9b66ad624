package load

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// realNode starts a single-node cluster with fsync disabled.
func realNode(t testing.TB, sm SM) (addr string, node *engine.Node) {
	t.Helper()
	c := testcluster.New(t, 1, true, func(s testcluster.NodeConfig) (*engine.Node, error) {
		return engine.Open(engine.Config{
			Node: s.Node, Cluster: 7, Members: s.Members, Dir: s.Dir, Bootstrap: s.Bootstrap, Listener: s.Listener,
			Fsync: wal.Policy{Mode: wal.Never}, Logger: slog.New(slog.DiscardHandler), SegmentBytes: 4 << 20,
			NewStateMachine: func(wire.GroupID) engine.StateMachine {
				if sm == Null {
					return kv.NewNull()
				}
				return kv.New()
			},
		})
	})
	return c.Members[1], c.Nodes[1]
}

// dial connects the load's clients to the node at addr.
func dial(ctx context.Context, addr string, c Config) (targets []Target, err error) {
	c = c.withDefaults()
	for range c.Clients {
		cl, err := client.Dial(ctx, client.Config{Cluster: 7, Addrs: []string{addr}, BlockBytes: wire.BlockBytesMax,
			BlockCommands: c.BlockCommands, QueriesMax: queriesMax, QueueBlocks: max(c.Inflight, 64)})
		if err != nil {
			return nil, errors.Join(err, Close(targets))
		}
		targets = append(targets, NewTarget(cl))
	}
	return targets, nil
}

// TestAgainstEngine runs loads end to end, through the client library and a real node, and audits the result. If the
// adapter passed on a wrong sequence number, slot or status, the audit would fail.
func TestAgainstEngine(t *testing.T) {
	testutil.Slow(t)
	for _, c := range []Config{
		{SM: Null, Inflight: 2000, Ops: 50_000},
		{SM: Null, Inflight: 200, Ops: 5_000, API: APICall},
		{SM: KV, Inflight: 500, Ops: 20_000, Keys: 100, Reads: 0.2},
		{SM: KV, Inflight: 100, Ops: 3_000, Keys: 100, Reads: 0.2, ReadMode: ReadLog, API: APICall},
		{SM: KV, Inflight: 20, Ops: 300, Keys: 10, Reads: 0.2, ReadMode: ReadLease},
		{SM: KV, Inflight: 20, Ops: 300, Keys: 10, Reads: 0.2, ReadMode: ReadStale, Rate: 2000, Arrival: Poisson},
	} {
		c.Clients, c.Seed, c.Dist = 3, 5, Zipf(0.8)
		addr, _ := realNode(t, c.SM)
		ctx := t.Context()
		targets, err := dial(ctx, addr, c)
		if err != nil {
			t.Fatal(err)
		}
		r, err := Run(ctx, c, targets)
		if err != nil {
			t.Fatal(err)
		}
		if got := uint64(r.Response.TotalCount()); got != c.Ops || r.Failed+r.Unknown+r.Unsent+r.Refused != 0 {
			t.Errorf("%+v: %d acknowledged, %d failed, %d unknown, %d refused, %v", c, got, r.Failed, r.Unknown,
				r.Refused, r.Errors)
		}
		n, err := client.DialNode(ctx, addr, 7, 1)
		if err != nil {
			t.Fatal(err)
		}
		f, err := r.Ledger.Audit(func(req []byte) ([]byte, error) {
			answer, _, err := n.Query(ctx, req, wire.QueryStale)
			return answer, err
		})
		if err != nil || !f.OK() || !f.Complete || f.Foreign != 0 || c.Reads == 0 && f.Acked != c.Ops {
			t.Errorf("%+v: audit %+v, %v", c, f, err)
		}
		_ = n.Close() // the audit is done, so a close error does not matter
		if err := Close(targets); err != nil {
			t.Error(err)
		}
	}
}

// TestNodeDies checks that a run ends when the node dies under load, and that every operation in flight is accounted
// for as unknown or failed.
func TestNodeDies(t *testing.T) {
	testutil.Slow(t)
	addr, node := realNode(t, Null)
	c := Config{SM: Null, Clients: 2, Inflight: 1000, Duration: 700 * time.Millisecond, Drain: 500 * time.Millisecond}
	targets, err := dial(t.Context(), addr, c)
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(200*time.Millisecond, func() { _ = node.Close() }) // stop the node mid-run
	r, err := Run(t.Context(), c, targets)
	if err != nil {
		t.Fatal(err)
	}
	if r.Ledger.Acked == 0 || r.Ledger.Unknown+r.Ledger.Failed != 2000 {
		t.Errorf("%d acknowledged, %d unknown, %d failed of 2000 in flight", r.Ledger.Acked, r.Ledger.Unknown,
			r.Ledger.Failed)
	}
	if err := Close(targets); err != nil {
		t.Error(err)
	}
}

// BenchmarkEngineNull runs the generator against one real node with fsync disabled.
func BenchmarkEngineNull(b *testing.B) {
	for _, api := range []API{APIBlock, APICall} {
		b.Run(api.String(), func(b *testing.B) {
			addr, _ := realNode(b, Null)
			c := Config{SM: Null, Clients: 2, Inflight: 16384, API: api, Ops: uint64(b.N)}
			targets, err := dial(b.Context(), addr, c)
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			b.ResetTimer()
			if _, err := Run(b.Context(), c, targets); err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
			b.StopTimer()
			_ = Close(targets) // the measurement is over, so a close error does not matter
		})
	}
}
