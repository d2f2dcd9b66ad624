package client_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// cluster is a cluster of real nodes, with helper methods for client tests.
type cluster struct {
	*testcluster.Cluster[*engine.Node]
	null   bool
	config func(*engine.Config) // optional hook to adjust each node's Config
}

const clusterID = 0xC0FFEE

func newCluster(t *testing.T, n int, null bool) *cluster { return newClusterWith(t, n, null, nil) }

func newClusterWith(t testing.TB, n int, null bool, config func(*engine.Config)) *cluster {
	t.Helper()
	c := &cluster{null: null, config: config}
	c.Cluster = testcluster.New(t, n, true, c.boot)
	return c
}

func (c *cluster) boot(s testcluster.NodeConfig) (*engine.Node, error) {
	cfg := engine.Config{
		Node: s.Node, Cluster: clusterID, Members: s.Members, Dir: s.Dir, Bootstrap: s.Bootstrap, Listener: s.Listener,
		SegmentBytes: 1 << 20, SnapshotBytes: 64 << 10, RetainBytes: 64 << 10,
		NewStateMachine: func(wire.GroupID) engine.StateMachine {
			if c.null {
				return kv.NewNull()
			}
			return kv.New()
		},
		Logger: slog.New(slog.DiscardHandler),
	}
	if c.config != nil {
		c.config(&cfg)
	}
	return engine.Open(cfg)
}

func (c *cluster) dial() *client.Client {
	var addrs []string
	for _, a := range c.Members {
		addrs = append(addrs, a)
	}
	cl, err := client.Dial(context.Background(),
		client.Config{Cluster: clusterID, Addrs: addrs, Timeout: 30 * time.Second})
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { _ = cl.Close() })
	return cl
}

func (c *cluster) leader() wire.NodeID {
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		for id, n := range c.Nodes {
			if s := n.Group(1).Status(); s.Role == "leader" {
				return id
			}
		}
	}
	c.T.Fatal("no leader")
	return 0
}

// digest returns the state digest of one replica.
func (c *cluster) digest(id wire.NodeID) kv.Digest {
	c.T.Helper()
	n, err := client.DialNode(context.Background(), c.Members[id], clusterID, 1)
	if err != nil {
		c.T.Fatal(err)
	}
	defer n.Close()
	p, _, err := n.Query(context.Background(), kv.AppendQueryDigest(nil), wire.QueryStale)
	if err != nil {
		c.T.Fatal(err)
	}
	d, err := kv.DecodeDigest(p)
	if err != nil {
		c.T.Fatal(err)
	}
	return d
}

// equal waits until all replicas have the same digest, and returns it.
func (c *cluster) equal() kv.Digest {
	c.T.Helper()
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		first, same := c.digest(1), true
		for id := range c.Nodes {
			same = same && c.digest(id) == first
		}
		if same {
			return first
		}
		if time.Now().After(end) {
			for id := range c.Nodes {
				c.T.Errorf("node %d: %+v", id, c.digest(id))
			}
			c.T.Fatal("replicas stay different")
		}
	}
}

// TestCountersSurviveLeaderChanges increments counters on real nodes while leaders restart and snapshots are taken. No
// increment may be lost or executed twice, and reads must see every acknowledged increment.
func TestCountersSurviveLeaderChanges(t *testing.T) {
	testutil.Slow(t)
	c := newCluster(t, 3, false)
	const workers = 6
	var stop atomic.Bool
	var acked, unknown [workers]int64
	var wg sync.WaitGroup
	for w := range workers {
		cl := c.dial()
		wg.Go(func() {
			key := fmt.Appendf(nil, "counter-%d", w)
			for !stop.Load() {
				p, err := cl.Do(context.Background(), kv.AppendIncr(nil, key, 1))
				if errors.Is(err, client.ErrUnknown) {
					unknown[w]++
					continue
				}
				if err != nil {
					t.Errorf("worker %d: %v", w, err)
					return
				}
				acked[w]++
				r, err := kv.DecodeResult(p)
				if v, ok := r.Int(); err != nil || !ok || v < acked[w] || v > acked[w]+unknown[w] {
					t.Errorf("worker %d: counter is %d after %d acknowledged, %d unknown: %v", w, v, acked[w],
						unknown[w], err)
					return
				}
				if acked[w]%50 == 0 {
					if v := readCounter(t, cl, key); v < acked[w] {
						t.Errorf("worker %d: linearizable read of %d after %d were acknowledged", w, v, acked[w])
					}
				}
			}
		})
	}
	for range 4 {
		time.Sleep(300 * time.Millisecond)
		id := c.leader()
		c.Stop(id)
		time.Sleep(100 * time.Millisecond)
		c.Start(id)
	}
	time.Sleep(300 * time.Millisecond)
	stop.Store(true)
	wg.Wait()
	cl := c.dial()
	total := int64(0)
	for w := range workers {
		v := readCounter(t, cl, fmt.Appendf(nil, "counter-%d", w))
		if v < acked[w] || v > acked[w]+unknown[w] {
			t.Errorf("counter %d is %d, acknowledged %d, unknown %d", w, v, acked[w], unknown[w])
		}
		total += acked[w]
	}
	t.Logf("%d acknowledged, %v unknown, digest %+v", total, unknown, c.equal())
}

func readCounter(t *testing.T, cl *client.Client, key []byte) int64 {
	p, err := cl.Query(context.Background(), kv.AppendQueryGet(nil, key), wire.QueryLinearizable)
	if err != nil {
		t.Error(err)
		return -1
	}
	a, err := kv.DecodeGetAnswer(p)
	if err != nil || len(a.Value) != 8 {
		t.Errorf("%+v, %v", a, err)
		return -1
	}
	return int64(binary.LittleEndian.Uint64(a.Value))
}

// TestBlocksSurviveLeaderChanges checks that asynchronously submitted blocks are neither lost nor duplicated when the
// leader changes. The count and the sum of sequence numbers that kv.Null records must match the acknowledged commands.
func TestBlocksSurviveLeaderChanges(t *testing.T) {
	c := newCluster(t, 3, true)
	cl := c.dial()
	session := cl.Session()
	var mu sync.Mutex
	var count, sum uint64
	var failed []error
	slots := make(chan struct{}, 32)
	for i := range 400 {
		slots <- struct{}{}
		b := cl.NewBlock()
		for range 50 {
			b.Add([]byte("sixteen bytes...."))
		}
		err := cl.Submit(b, client.BlockDoneFunc(func(r *client.BlockResult) {
			mu.Lock()
			defer mu.Unlock()
			if r.Err != nil {
				failed = append(failed, r.Err)
			} else {
				count += uint64(r.Count)
				sum += kv.SeqSum(r.First, uint64(r.Count))
			}
			<-slots
		}))
		if err != nil {
			t.Fatal(err)
		}
		if i%130 == 100 {
			id := c.leader()
			c.Stop(id)
			c.Start(id)
		}
	}
	for range cap(slots) {
		slots <- struct{}{}
	}
	if err := errors.Join(failed...); err != nil || cl.Session() != session {
		t.Fatalf("session %d after %d, %v", cl.Session(), session, err)
	}
	d := c.equal()
	if d.Commands != 400*50 || count != d.Commands {
		t.Fatalf("%d commands in the state, %d acknowledged", d.Commands, count)
	}
	p, err := cl.Query(context.Background(), kv.AppendQueryScan(nil, 0, 0, false), wire.QueryLinearizable)
	if err != nil {
		t.Fatal(err)
	}
	page, err := kv.DecodeScanPage(p)
	if err != nil {
		t.Fatal(err)
	}
	if r, ok := page.NextSession(); !ok || r.Session != session || r.Count != count || r.Sum != sum {
		t.Fatalf("session in the state: %+v, acknowledged %d with sum %d", r, count, sum)
	}
}

// BenchmarkFewConnections measures three nodes with real logs, and clients that make one call at a time each. The ideal
// is one slot for each round of all clients.
func BenchmarkFewConnections(b *testing.B) {
	for _, n := range []int{1, 2, 8, 16, 64} {
		b.Run(fmt.Sprintf("clients=%d", n), func(b *testing.B) {
			c := newClusterWith(b, 3, true, func(c *engine.Config) { c.SegmentBytes, c.SnapshotBytes = 0, 0 })
			clients := make([]*client.Client, n)
			for i := range clients {
				clients[i] = c.dial()
			}
			g := c.Nodes[c.leader()].Group(1)
			before := g.Metrics().Slots
			client.RunCallers(b, clients)
			b.ReportMetric(float64(g.Metrics().Slots-before)/float64(b.N), "slots/op")
		})
	}
}
