package kvclient

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// start returns a function that dials a new cluster with two groups, whose logs are trimmed early.
func start(t *testing.T, size int) (*testcluster.Cluster[*engine.Node], func() *Client) {
	t.Parallel()
	log := testcluster.Logger(t)
	c := testcluster.New(t, size, true, func(n testcluster.NodeConfig) (*engine.Node, error) {
		return engine.Open(engine.Config{
			Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap, Listener: n.Listener, Groups: 2,
			Logger: log, SnapshotBytes: 4 << 10, RetainBytes: 1, SegmentBytes: 1 << 20,
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() },
		})
	})
	return c, func() *Client {
		config := client.Config{Cluster: 7}
		for id := range wire.NodeID(size) {
			config.Addrs = append(config.Addrs, c.Members[id+1])
		}
		own := must(Dial(t.Context(), config))
		t.Cleanup(func() { own.Close() })
		return own
	}
}

// Each write must give the same result with and without an idempotency key, and again when it is repeated by another
// client after a restart. The repetition must change nothing.
func TestWrites(t *testing.T) {
	cluster, dial := start(t, 1)
	ctx := t.Context()
	type op func(c *Client, key string) (any, error)
	cas := func(old []byte) op {
		return func(c *Client, k string) (any, error) { return c.CompareAndSwap(ctx, k, old, []byte{}) }
	}
	put := func(c *Client, k string) (any, error) { return c.Put(ctx, k, []byte("a")) }
	del := func(c *Client, k string) (any, error) { return c.Delete(ctx, k) }
	add := func(c *Client, k string) (any, error) { return c.Add(ctx, k, -5) }
	steps := []struct {
		op   op
		want string
		err  error
	}{
		{del, "0", ErrNotFound}, {cas([]byte{}), "0", ErrMismatch}, {cas(nil), "1", nil}, {cas(nil), "1", ErrMismatch},
		{cas([]byte{}), "2", nil}, {put, "3", nil}, {add, "0", ErrNotCounter}, {del, "4", nil}, {add, "-5", nil},
		{add, "-10", nil},
	}
	c := dial()
	for round, key := range []string{"plain", "once", "once"} {
		if round == 2 {
			cluster.Stop(1)
			cluster.Start(1)
			c = dial()
		}
		for i, s := range steps {
			own := c
			if key == "once" {
				own = c.Once(fmt.Sprint(i))
			}
			if got, err := s.op(own, key); fmt.Sprint(got) != s.want || !errors.Is(err, s.err) {
				t.Errorf("round %d, step %d: %v, %v; want %s, %v", round, i, got, err, s.want, s.err)
			}
		}
		if e := must(c.Get(ctx, key)); e.Version != 6 {
			t.Errorf("round %d: %+v", round, e)
		}
	}
	if _, err := put(c.Once("0"), "once"); !errors.Is(err, ErrReused) {
		t.Errorf("a reused idempotency key: %v", err)
	}
	if _, err := put(c, reserved+"ab"); !errors.Is(err, ErrKey) {
		t.Errorf("a reserved key: %v", err)
	}

	var racers sync.WaitGroup
	var sums [12]int64
	for i := range sums {
		racers.Go(func() { sums[i] = must(c.Once(fmt.Sprint("race", i%4)).Add(ctx, "race", 1)) })
	}
	racers.Wait()
	if !slices.Equal(sums[:8], sums[4:]) || !slices.Equal(slices.Sorted(slices.Values(sums[:4])), []int64{1, 2, 3, 4}) {
		t.Errorf("concurrent repetitions returned %v", sums)
	}
}

// A scan must merge the groups, continue across pages, and hide deleted and reserved keys.
func TestScan(t *testing.T) {
	_, dial := start(t, 1)
	c, ctx := dial(), t.Context()
	var want, got []string
	var writers sync.WaitGroup
	for i := range 600 {
		key := fmt.Sprintf("%03d", i)
		want = append(want, key)
		writers.Go(func() { must(c.Put(ctx, key, nil)) })
	}
	writers.Wait()
	must(c.Once("id").Delete(ctx, "100"))
	for e, err := range c.Scan(ctx, "", "050") {
		got = append(got, must(e, err).Key)
	}
	if !slices.Equal(got, slices.Delete(want, 100, 101)[50:]) {
		t.Errorf("keys %q", got)
	}
}

// A watch must deliver the last state of each key and nothing else, even if its node stops and the log is trimmed while
// the caller is not reading.
func TestWatch(t *testing.T) {
	cluster, dial := start(t, 3)
	c, ctx := dial(), t.Context()
	must(c.Put(ctx, "w/a", []byte("1")))
	next, stop := iter.Pull2(c.Watch(ctx, "w/"))
	defer stop()
	versions := map[string]uint64{}
	await := func(want map[string]uint64) {
		for fmt.Sprint(versions) != fmt.Sprint(want) {
			e, err, _ := next()
			if err != nil || e.Version <= versions[e.Key] || e.Version > want[e.Key] || e.Deleted != (len(e.Value) == 0) {
				t.Fatalf("%+v, %v after %v, want %v", e, err, versions, want)
			}
			versions[e.Key] = e.Version
		}
	}
	await(map[string]uint64{"w/a": 1})
	must(c.Put(ctx, "other", nil))
	_, _ = c.CompareAndSwap(ctx, "w/a", nil, []byte("mismatch"))
	must(c.Once("id").Put(ctx, "w/b", []byte("1")))
	await(map[string]uint64{"w/a": 1, "w/b": 1})
	cluster.Stop(1)
	for i := range 30 {
		must(c.Put(ctx, "w/b", make([]byte, 2000)))
		if i == 15 {
			must(c.Delete(ctx, "w/a"))
		}
	}
	await(map[string]uint64{"w/a": 2, "w/b": 31})
}

// hooked calls before ahead of each command, and counts the bytes that it reads.
type hooked struct {
	group
	before func()
	bytes  int
}

func (h *hooked) do(ctx context.Context, cmd []byte) ([]byte, error) {
	h.before()
	return h.group.do(ctx, cmd)
}

func (h *hooked) read(ctx context.Context, req []byte) ([]byte, error) {
	p, err := h.group.read(ctx, req)
	h.bytes += len(p)
	return p, err
}

// A write with an idempotency key must not depend on other writes.
// A scan must not hold a full page for every group.
func TestBounds(t *testing.T) {
	cluster, _ := start(t, 1)
	ctx, g := t.Context(), localGroup(cluster.Nodes[1].Group(1))
	h := &hooked{group: g, before: func() { must(g.do(ctx, kv.AppendIncr(nil, []byte("k"), 1))) }}
	if _, err := (&Client{groups: []group{h}}).Once("id").Add(ctx, "k", 1); err != nil {
		t.Errorf("on a busy key: %v", err)
	}
	const size = 300 << 10
	for _, key := range []string{"a", "b"} {
		must(g.do(ctx, kv.AppendPut(nil, []byte(key), make([]byte, size))))
	}
	h.bytes = 0
	keys := ""
	for e, err := range (&Client{groups: []group{h, h, h, h}}).Scan(ctx, "", "") {
		if keys += must(e, err).Key; h.bytes > len(keys)*size+1000 {
			t.Errorf("%d bytes were read for %s", h.bytes, keys)
		}
	}
	if keys != "aaaabbbbkkkk" {
		t.Errorf("keys %s", keys)
	}
}

// With an idempotency key, each step of a prefix deletion starts at the prefix. It must not get stuck among the
// idempotency records, which it may not delete.
func TestDeletePrefixOfReceiptsOnce(t *testing.T) {
	_, dial := start(t, 1)
	c, ctx := dial(), t.Context()
	var writers sync.WaitGroup
	for w := range 200 {
		writers.Go(func() {
			for i := range 50 {
				must(c.Once(fmt.Sprint(w, ".", i)).Put(ctx, "\xff"+fmt.Sprint(w), nil))
			}
		})
	}
	writers.Wait()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if n, err := c.Once("all").DeletePrefix(ctx, "\xff"); n != 200 || err != nil {
		t.Errorf("%d keys, %v", n, err)
	}
}

// A prefix from a variable that is not set must not delete every key.
func TestDeleteEmptyPrefix(t *testing.T) {
	c, ctx := &Client{groups: []group{direct{store: kv.New()}}}, t.Context()
	must(c.Put(ctx, "key", nil))
	if n, err := c.DeletePrefix(ctx, ""); n != 0 || !errors.Is(err, engine.ErrInvalid) {
		t.Errorf("deleted %d keys: %v", n, err)
	}
}
