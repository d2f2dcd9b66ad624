package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

func queryKey(i int) []byte { return fmt.Appendf(nil, "key-%d", i) }

// put writes count keys. Each value is the key padded with zeros to size bytes.
func put(t *testing.T, cl *client.Client, count, size int) {
	t.Helper()
	for i := range count {
		value := append(queryKey(i), make([]byte, size)...)[:size]
		if _, err := cl.Do(context.Background(), kv.AppendPut(nil, queryKey(i), value)); err != nil {
			t.Fatal(err)
		}
	}
}

// answersKey reports whether r holds the expected value for key number i.
func answersKey(r *client.Result, i int) bool {
	a, err := kv.DecodeGetAnswer(r.Reply)
	return r.Err == nil && err == nil && a.Status == kv.StatusOK && bytes.HasPrefix(a.Value, append(queryKey(i), 0))
}

// TestManyQueries checks that queries that share a frame each get their own answer, that one failing query does not
// affect the others, and that answers too large for one frame still arrive.
func TestManyQueries(t *testing.T) {
	c := newClusterWith(t, 3, false, func(cfg *engine.Config) { cfg.Lease = 100 * time.Millisecond })
	cl := c.dial()
	modes := []wire.QueryMode{wire.QueryLinearizable, wire.QueryLease, wire.QueryStale}
	const count = 300
	for _, size := range []int{16, 100 << 10} {
		n := count
		if size > 1<<10 {
			n = 10 // only a few of these answers fit in one frame
		}
		put(t, cl, n, size)
		for _, mode := range modes {
			list := cl.NewQueries(mode)
			for i := range n {
				if !list.Add(kv.AppendQueryGet(nil, queryKey(i))) {
					t.Fatal("the list is full")
				}
			}
			list.Add([]byte("nonsense"))
			done := make(chan struct{})
			err := cl.Ask(list, client.QueriesDoneFunc(func(r *client.QueriesResult) {
				defer close(done)
				if r.Err != nil || r.Count != n+1 || r.SentNanos == 0 || r.DoneNanos < r.SentNanos {
					t.Errorf("mode %d, %d bytes: %+v", mode, size, r)
				}
				for i := range n {
					if one, ok := r.Next(); !ok || !answersKey(one, i) || one.Slot == 0 {
						t.Errorf("mode %d, %d bytes, query %d: %v, slot %d, %.40q, %v", mode, size, i, ok, one.Slot,
							one.Reply, one.Err)
					}
				}
				if one, ok := r.Next(); !ok || !errors.Is(one.Err, client.ErrInvalid) || one.Reply != nil {
					t.Errorf("mode %d: nonsense is answered by %q, %v", mode, one.Reply, one.Err)
				}
				if _, ok := r.Next(); ok {
					t.Error("more answers than queries")
				}
			}))
			if err != nil {
				t.Fatal(err)
			}
			<-done
		}
		// GoQuery batches single queries into frames automatically.
		results := make(chan error, n*len(modes))
		for i := range n {
			for _, mode := range modes {
				err := cl.GoQuery(kv.AppendQueryGet(nil, queryKey(i)), mode, client.DoneFunc(func(r *client.Result) {
					if !answersKey(r, i) {
						results <- fmt.Errorf("mode %d, %d bytes, query %d: %.40q, %w", mode, size, i, r.Reply, r.Err)
						return
					}
					results <- nil
				}))
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		for range cap(results) {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
	}
	if err := cl.Ask(cl.NewQueries(wire.QueryStale), nil); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("an empty list: %v", err)
	}
}

// TestLongErrorAmongQueries checks that a very long state machine error, such as one that quotes a large query, is
// reported as ErrTooLarge. An oversized answer frame would crash the node, and the client would then retry the query on
// the next node.
func TestLongErrorAmongQueries(t *testing.T) {
	c := newClusterWith(t, 1, false, func(cfg *engine.Config) {
		cfg.NewStateMachine = func(wire.GroupID) engine.StateMachine {
			return engine.Simple{
				Do: func([]byte) []byte { return nil },
				Read: func(req []byte) ([]byte, error) {
					return nil, errors.New(strings.Repeat(string(req), wire.QueryBytesMax))
				},
			}
		}
	})
	cl := c.dial()
	list := cl.NewQueries(wire.QueryLinearizable)
	list.Add([]byte("no"))
	list.Add([]byte(""))
	done := make(chan struct{})
	if err := cl.Ask(list, client.QueriesDoneFunc(func(r *client.QueriesResult) {
		defer close(done)
		if r.Err != nil {
			t.Errorf("%v", r.Err)
			return
		}
		for _, want := range []error{client.ErrTooLarge, client.ErrInvalid} {
			if one, ok := r.Next(); !ok || !errors.Is(one.Err, want) {
				t.Errorf("%v, %.80v, want %v", ok, one.Err, want)
			}
		}
	})); err != nil {
		t.Fatal(err)
	}
	<-done
}
