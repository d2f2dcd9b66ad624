package kvclient

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// inVirtualTime runs test on three nodes with two groups, over a network in memory.
func inVirtualTime(t *testing.T, test func(*testing.T, *testcluster.Cluster[*engine.Node])) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := testcluster.Logger(t)
		test(t, testcluster.New(t, 3, false, func(n testcluster.NodeConfig) (*engine.Node, error) {
			return engine.Open(engine.Config{Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap,
				Transport: n.Transport, Groups: 2, Logger: log, SegmentBytes: 4 << 20,
				NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() }})
		}))
	})
}

// mirror is the state that a watch has delivered.
type mirror struct {
	mu       sync.Mutex
	live     map[string]uint64
	versions map[string]uint64 // of deleted keys too
}

func (m *mirror) note(t *testing.T, e Entry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.Version <= m.versions[e.Key] {
		t.Errorf("%.20s has version %d after %d", e.Key, e.Version, m.versions[e.Key])
	}
	if m.live[e.Key], m.versions[e.Key] = e.Version, e.Version; e.Deleted {
		delete(m.live, e.Key)
	}
}

// Watches must end with exactly the store's state, and never go back, whether they read fast or slowly, or resume at
// changing nodes. Meanwhile keys of all sizes are written, deleted, purged and expire.
func TestWatchesEndWithTheState(t *testing.T) {
	testutil.Long(t)
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		ctx, cancel := context.WithCancel(t.Context())
		var watches sync.WaitGroup
		defer watches.Wait()
		defer cancel()
		c, long := Local(cluster.Nodes[1]), "a/"+strings.Repeat("x", kv.KeyBytesMax-4)
		mirrors := map[*mirror]string{}
		begin := func(prefix string, watch func(*mirror)) {
			m := &mirror{live: map[string]uint64{}, versions: map[string]uint64{}}
			mirrors[m] = prefix
			watches.Go(func() { watch(m) })
		}
		plain := func(prefix string, pause time.Duration) {
			begin(prefix, func(m *mirror) {
				for e, err := range Local(cluster.Nodes[2]).Watch(ctx, prefix) {
					if err == nil {
						m.note(t, e)
						_ = await.Sleep(ctx, pause)
					} else if ctx.Err() == nil {
						t.Error(err)
					}
				}
			})
		}
		resuming := func(m *mirror) {
			for position, node := "", wire.NodeID(0); await.Sleep(ctx, 7*time.Second) == nil; node++ {
				m.mu.Lock()
				if clear(m.versions); position == "" {
					clear(m.live)
				}
				m.mu.Unlock()
				for e, err := range Local(cluster.Nodes[node%3+1]).WatchFrom(ctx, "a/", position) {
					if err != nil && !errors.Is(err, ErrGone) && ctx.Err() == nil {
						t.Error(err)
					}
					if position = e.Position; position != "" || err != nil {
						break
					}
					m.note(t, e.Entry)
				}
			}
		}
		random := rand.New(rand.NewPCG(1, 1))
		for i := range 600 {
			if i%200 == 20 {
				plain("", 0)
				plain("a/", 5*time.Second)
				plain(long, time.Second)
				begin("a/", resuming)
			}
			key, value := []string{"a/", "a/1", "b/", long}[random.IntN(4)]+fmt.Sprint(random.IntN(8)), make([]byte, 10)
			if random.IntN(20) == 0 {
				value = make([]byte, 200<<10)
			}
			switch n := random.IntN(100); {
			case n < 55:
				must(c.Put(ctx, key, value))
			case n < 70:
				must(c.PutWith(ctx, key, value, PutOptions{TTL: time.Second}))
			case n < 95:
				c.Delete(ctx, key)
			case n < 98:
				must(c.DeletePrefix(ctx, "a/1"))
			default:
				must(c.Compact(ctx))
			}
			time.Sleep(200 * time.Millisecond)
		}
		for m, prefix := range mirrors {
			for wait := 0; ; wait++ {
				time.Sleep(2 * time.Second)
				want := map[string]uint64{}
				for e, err := range c.Scan(ctx, prefix, "") {
					want[must(e, err).Key] = e.Version
				}
				m.mu.Lock()
				same, have := maps.Equal(m.live, want), len(m.live)
				if m.mu.Unlock(); same {
					break
				} else if wait == 1000 {
					t.Fatalf("a watch of %.5q has %d keys, and differs from the store's %d", prefix, have, len(want))
				}
			}
		}
	})
}

// A watch must not take the silence of a node without a quorum for an idle store, nor outlive its client.
func TestWatchEnds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		ends := func(c *Client, cause func(), within time.Duration) error {
			var began time.Time
			for _, err := range c.WatchFrom(t.Context(), "", "") {
				if began.IsZero() {
					cause()
					began = time.Now()
				} else if time.Since(began) > within {
					break
				} else if err != nil {
					return err
				}
			}
			return nil
		}
		c := Local(cluster.Nodes[1])
		if err := ends(c, func() { c.Once("id").Close() }, time.Second); !errors.Is(err, engine.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
		if ends(Local(cluster.Nodes[1]), func() { cluster.Stop(2); cluster.Stop(3) }, 15*time.Second) == nil {
			t.Error("the watch has not ended without a quorum")
		}
	})
}

// A remote watch must go on when its node stops, and end with the client.
func TestRemoteWatch(t *testing.T) {
	cluster, dial := start(t, 3)
	c, ctx := dial(), t.Context()
	version := must(c.Put(ctx, "k", nil))
	for _, err := range c.WatchFrom(ctx, "k", "0123456789abcdef.0.0") {
		if !errors.Is(err, ErrGone) {
			t.Fatalf("from a position of another cluster: %v", err)
		}
	}
	for e, err := range c.Watch(ctx, "k") {
		if version == 4 && errors.Is(err, engine.ErrClosed) {
			return
		} else if err != nil || e.Version != version {
			t.Fatalf("%+v, %v; want version %d", e, err, version)
		} else if version == 4 {
			c.Close()
			continue
		}
		cluster.Stop(wire.NodeID(version))
		version = must(c.Put(ctx, "k", nil))
		cluster.Start(wire.NodeID(version - 1))
	}
}

// A reader that stops in the middle of the listing must be told that it has missed changes. Watch must make up for them.
func TestWatchFallsBehind(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		c, ctx := Local(cluster.Nodes[1]), t.Context()
		for i := range 16 {
			must(c.Put(ctx, fmt.Sprint(i), make([]byte, 100<<10)))
		}
		from, stopFrom := iter.Pull2(c.WatchFrom(ctx, "", ""))
		defer stopFrom()
		plain, stop := iter.Pull2(c.Watch(ctx, ""))
		defer stop()
		from()
		first, _, _ := plain()
		for digit := range 10 {
			must(c.DeletePrefix(ctx, fmt.Sprint(digit)))
		}
		for i := range 50 { // until the node has dropped the deletions from its feeds
			time.Sleep(time.Second)
			must(c.Put(ctx, fmt.Sprint("other", i), nil))
		}
		for e, err, _ := from(); !errors.Is(err, ErrBehind); e, err, _ = from() {
			if err != nil || e.Position != "" {
				t.Fatalf("%.20v, %v", e, err)
			}
		}
		for e, err, _ := plain(); e.Key != first.Key || !e.Deleted; e, err, _ = plain() {
			must(e, err)
		}
	})
}
