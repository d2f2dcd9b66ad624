package requests

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// faulty is a state machine whose queries fail in every way that a node must survive.
type faulty struct{ fake.Tally }

var errFaulty = errors.New("no such page")

// nilError is an error whose Error method panics on a nil pointer.
type nilError struct{ text string }

func (e *nilError) Error() string { return e.text }

func (m *faulty) Query(dst, req []byte) ([]byte, error) {
	switch string(req) {
	case "panic":
		return append(dst, req[99]), nil
	case "error":
		return nil, fmt.Errorf("page 7: %w", errFaulty)
	case "nil":
		return nil, (*nilError)(nil)
	}
	return m.Tally.Query(dst, req)
}

func (m *faulty) StateHash() uint64 { panic("no hash") }

func newFaulty(wire.GroupID) engine.StateMachine {
	return &faulty{fake.Tally{Counts: map[string]uint64{}}}
}

// TestQueryFaults checks that a panic in Query does not stop the node, and that the caller can match the state
// machine's own errors with errors.Is.
func TestQueryFaults(t *testing.T) { synctest.Test(t, testQueryFaults) }

func testQueryFaults(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) { c.NewStateMachine = newFaulty })
	ctx, g := context.Background(), c.Leader().Group(1)
	c.Propose("a")
	for name, ask := range map[string]func(context.Context, []byte) ([]byte, error){
		"linearizable": g.Query, "lease": g.QueryLease, "stale": g.QueryStale,
	} {
		if _, err := ask(ctx, []byte("panic")); !errors.Is(err, engine.ErrQueryPanic) {
			t.Errorf("%s: panic: %v", name, err)
		}
		if _, err := ask(ctx, []byte("error")); !errors.Is(err, errFaulty) {
			t.Errorf("%s: error: %v", name, err)
		}
		if _, err := ask(ctx, []byte("nil")); err == nil {
			t.Errorf("%s: a nil pointer as the error: none", name)
		}
		if p, err := ask(ctx, []byte("a")); err != nil || string(p) != "1" {
			t.Errorf("%s: a query after them: %q, %v", name, p, err)
		}
	}
	if s := g.Status(); s.StateHash != "" || s.Applied == 0 {
		t.Errorf("status: %+v", s)
	}
	if err := c.Nodes[1].Err(); err != nil {
		t.Error(err)
	}
}

// foreseeing is a faulty state machine that also implements Foreseer. Its Foresee method counts the queries, and panics
// if the first one is "ahead".
type foreseeing struct {
	*faulty
	seen int
}

func (m *foreseeing) Foresee(reqs [][]byte) {
	if m.seen += len(reqs); string(reqs[0]) == "ahead" {
		panic("told to")
	}
}

// TestFaultsAmongQueries checks that when one query in a frame panics, the others still get their own answers. It also
// checks that a rejected frame contains no answers.
func TestFaultsAmongQueries(t *testing.T) {
	sm := &foreseeing{faulty: newFaulty(1).(*faulty)}
	c := rig.NewCluster(t, 1, true, func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return sm }
	})
	c.Propose("a")
	cl := rig.DialRaw(t, c.Leader().Addr().String())
	for _, mode := range []wire.QueryMode{wire.QueryLinearizable, wire.QueryLease, wire.QueryStale} {
		a, told := cl.Queries(1, wire.Queries{Mode: mode}, "a", "panic", "", "error", "a", "panic", "b")
		want := []string{"ok 1", "invalid engine: the state machine panicked in Qu", "ok 0",
			"invalid page 7: no such page", "ok 1", "invalid engine: the state machine panicked in Qu", "ok 0"}
		if a.Status != wire.StatusOK || a.Slot == 0 || a.Epoch == 0 || !slices.Equal(told, want) {
			t.Errorf("mode %d: %+v %q", mode, a, told)
		}
	}
	if sm.seen != 21 {
		t.Errorf("the state machine was told of %d queries, want 21", sm.seen)
	}
	if _, told := cl.Queries(1, wire.Queries{}, "ahead", "a"); len(told) != 2 || told[1] != "ok 1" {
		t.Errorf("after a panic in Foresee: %q", told)
	}
	if a, _ := cl.Queries(9, wire.Queries{}, "a", "a"); a.Status != wire.StatusInvalid || a.Count != 0 {
		t.Errorf("group 9: %+v", a)
	}
	if a, _ := cl.Queries(1, wire.Queries{Patience: 1}, "a", "a"); a.Status != wire.StatusExpired || a.Count != 0 {
		t.Errorf("late: %+v", a)
	}
	if m := c.Leader().Group(1).Metrics(); m.Queries != 23 {
		t.Errorf("%d queries counted, want 23", m.Queries)
	}
}

// slowReader is a state machine that takes a millisecond per query.
type slowReader struct{ fake.Null }

func (m *slowReader) Query(dst, _ []byte) ([]byte, error) {
	time.Sleep(time.Millisecond)
	return append(dst, 'x'), nil
}

// TestSlowQueriesAreCutShort checks that a frame of a thousand slow queries is answered only in part, so that it cannot
// block commands for long.
func TestSlowQueriesAreCutShort(t *testing.T) {
	c := rig.NewCluster(t, 1, true, func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return &slowReader{} }
	})
	cl := rig.DialRaw(t, c.Leader().Addr().String())
	a, told := cl.Queries(1, wire.Queries{Mode: wire.QueryStale}, make([]string, 1000)...)
	if a.Status != wire.StatusOK || a.Count == 0 || a.Count > 200 || len(told) != a.Count {
		t.Errorf("%d answers at once: %+v", len(told), a)
	}
}

// counted is a CommandDone that sends an error on c.told if the query's answer differs from c.want, and nil otherwise.
type counted struct {
	want string
	told chan error
}

func (c counted) CommandDone(r *engine.CommandResult) {
	if r.Err != nil || string(r.Result) != c.want {
		c.told <- fmt.Errorf("%q, want %q: %w", r.Result, c.want, r.Err)
		return
	}
	c.told <- nil
}

// TestGoQuery checks that concurrent queries that share a block each get their own answer, and that no answer comes
// from a state older than its query.
func TestGoQuery(t *testing.T) { synctest.Test(t, testGoQuery) }

func testGoQuery(t *testing.T) {
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) { c.Lease = 50 * time.Millisecond })
	g := c.Leader().Group(1)
	var all sync.WaitGroup
	for i := range 3 {
		all.Go(func() {
			told := make(chan error, 20)
			for n := range 50 {
				if _, err := g.Propose(context.Background(), fmt.Append(nil, "key ", i)); err != nil {
					t.Error(err)
					return
				}
				for j := range cap(told) {
					mode := []wire.QueryMode{wire.QueryLinearizable, wire.QueryLease}[j%2]
					req, want := fmt.Append(nil, "key ", i), fmt.Sprint(n+1)
					if j%5 == 4 {
						req, want = []byte("nobody"), "0"
					}
					if err := g.GoQuery(req, mode, counted{want, told}); err != nil {
						told <- err
					}
					clear(req)
				}
				for range cap(told) {
					if err := <-told; err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	all.Wait()
	if err := g.GoQuery(nil, 3, nil); !errors.Is(err, engine.ErrInvalid) {
		t.Errorf("mode 3: %v", err)
	}
}

// TestSlowGoQueries checks that queries left over when a block hits its time limit are resubmitted, and that each is
// answered once.
func TestSlowGoQueries(t *testing.T) { synctest.Test(t, testSlowGoQueries) }

func testSlowGoQueries(t *testing.T) {
	c := rig.NewCluster(t, 1, false,
		func(c *engine.Config) {
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return &slowReader{} }
		})
	g := c.Leader().Group(1)
	told := make(chan error, 300)
	for range cap(told) {
		if err := g.GoQuery(nil, wire.QueryLinearizable, counted{"x", told}); err != nil {
			t.Fatal(err)
		}
	}
	for range cap(told) {
		if err := <-told; err != nil {
			t.Error(err)
		}
	}
}

// occupied is a state machine that blocks in the query "wait" until the test releases it.
type occupied struct {
	fake.Null
	waits chan struct{}
}

func (m *occupied) Query(dst, req []byte) ([]byte, error) {
	if string(req) == "wait" {
		m.waits <- struct{}{}
		<-m.waits
	}
	return dst, nil
}

type slotOf chan wire.Slot

func (c slotOf) CommandDone(r *engine.CommandResult) { c <- r.Slot }

// TestGoQueryByLeaseJoins checks that batching does not make a lease read stale. A read that is added to an already
// queued block of queries must see every slot chosen before that read was submitted.
func TestGoQueryByLeaseJoins(t *testing.T) { synctest.Test(t, testGoQueryByLeaseJoins) }

func testGoQueryByLeaseJoins(t *testing.T) {
	waits := make(chan struct{})
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.Lease, c.NewStateMachine = 50*time.Millisecond,
			func(wire.GroupID) engine.StateMachine { return &occupied{waits: waits} }
	})
	g := c.Leader().Group(1)
	testcluster.Eventually(t, "there is a lease", func() bool {
		return rig.Stages(g).Loop.Lease().Holds(rig.Stages(g).Loop.Epoch())
	})
	slots := make(slotOf, 3)
	ask := func(req string, mode wire.QueryMode) {
		t.Helper()
		if err := g.GoQuery([]byte(req), mode, slots); err != nil {
			t.Fatal(err)
		}
	}
	ask("wait", wire.QueryStale)
	<-waits
	ask("first", wire.QueryLease)
	before := rig.Stages(g).Loop.Lease().From()
	var proposed sync.WaitGroup
	proposed.Go(func() { _, _ = g.Propose(context.Background(), []byte("a")) })
	testcluster.Eventually(t, "a slot is chosen", func() bool { return rig.Stages(g).Loop.Lease().From() > before })
	now := rig.Stages(g).Loop.Lease().From()
	ask("joins", wire.QueryLease)
	waits <- struct{}{}
	proposed.Wait()
	<-slots
	<-slots
	if s := <-slots; s < now {
		t.Errorf("answered from slot %d, and slot %d was chosen before", s, now)
	}
}

// unasked is a state machine that fails the test if it is queried.
type unasked struct {
	fake.Null
	t *testing.T
}

func (m *unasked) Query([]byte, []byte) ([]byte, error) {
	m.t.Error("the state machine was asked")
	return nil, nil
}

// TestBarrier checks these properties of Barrier and GoBarrier:
//
//   - They never call StateMachine.Query.
//   - Every call completes, even if thousands are pending, and reports an up-to-date slot.
//   - Completed calls no longer count against Limits.ClientBytes.
//   - They fail without a quorum.
func TestBarrier(t *testing.T) { synctest.Test(t, testBarrier) }

func testBarrier(t *testing.T) {
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return &unasked{t: t} }
	})
	c.Propose("a")
	leader := c.Leader()
	g := leader.Group(1)
	if err := g.Barrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	before, slots := rig.Stages(g).Applier.Applied(), make(slotOf, 3*wire.BlockCommandsMax)
	for range cap(slots) {
		if err := g.GoBarrier(slots); err != nil {
			t.Fatal(err)
		}
	}
	for range cap(slots) {
		if s := <-slots; s < before {
			t.Fatalf("passed at slot %d, and slot %d was applied before", s, before)
		}
	}
	testcluster.Eventually(t, "nothing counts against the limit", func() bool { return rig.Stages(g).Requests.Bytes() == 0 })
	for _, n := range c.Followers(leader) {
		if err := n.Group(1).Barrier(t.Context()); !errors.As(err, new(*engine.NotLeaderError)) {
			t.Errorf("at a follower: %v", err)
		}
		c.Stop(rig.ID(n))
	}
	if err := g.Barrier(t.Context()); !errors.As(err, new(*engine.NotLeaderError)) {
		t.Errorf("without a quorum: %v", err)
	}
	c.Stop(rig.ID(leader))
	if err := g.Barrier(t.Context()); !errors.Is(err, engine.ErrClosed) {
		t.Errorf("at a closed node: %v", err)
	}
}

// A query whose caller has gone must not run, or a caller that times out and retries holds up every write. The callers
// that share its block must still get their answers.
func TestAbandonedReadsAreDropped(t *testing.T) {
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
			store(c)
			c.ElectionTicks, c.Lease = 100, 200*time.Millisecond
		})
		c.Propose("a")
		leader, follower := c.Leader().Group(1), c.Followers(c.Leader())[0].Group(1)
		for name, read := range map[string]func(context.Context, []byte) ([]byte, error){
			"Read": leader.Read, "Read on a follower": follower.Read, "Query": leader.Query,
			"QueryLease": leader.QueryLease, "QueryStale": leader.QueryStale,
		} {
			begun := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			for i := range 20 { // some get a block to themselves, and the last share theirs with the patient caller
				go read(ctx, []byte("slow"))
				if i < 10 {
					time.Sleep(time.Millisecond)
				}
			}
			got, err := read(t.Context(), []byte("a"))
			if cancel(); err == nil {
				_, err = read(t.Context(), nil)
			}
			if took := time.Since(begun); string(got) != "1" || err != nil || took > 1500*time.Millisecond {
				t.Errorf("%s: answer %q and error %v after %v; only one slow query had begun", name, got, err, took)
			}
		}
	})
}

// foreseer is a tally that panics when it foresees the query "bad".
type foreseer struct{ engine.StateMachine }

func (foreseer) Foresee(reqs [][]byte) {
	if slices.ContainsFunc(reqs, func(req []byte) bool { return string(req) == "bad" }) {
		panic("bad query")
	}
}

// A query that makes Foresee panic must not fail another query of its block.
func TestForeseePanicFailsNoOtherQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := rig.NewCluster(t, 1, false, func(c *engine.Config) {
			c.NewStateMachine = func(g wire.GroupID) engine.StateMachine { return foreseer{fake.NewTally(g)} }
		}).Leader().Group(1)
		var wg sync.WaitGroup
		for _, req := range []string{"slow", "good", "bad"} {
			wg.Go(func() {
				if _, err := g.QueryStale(t.Context(), []byte(req)); err != nil {
					t.Errorf("%s: %v", req, err)
				}
			})
			synctest.Wait()
		}
		wg.Wait()
	})
}

// stored answers the query "stored" with a part of its state, and appends any other query to dst.
type stored struct {
	pages
}

func (m *stored) Query(dst, req []byte) ([]byte, error) {
	switch string(req) {
	case "stored":
		return m.page[:3], nil
	case "failing":
		return m.page, errors.New("failed")
	}
	return append(dst, req...), nil
}

// If the engine used a slice that Query has returned as its next buffer, a read would change the state of one replica.
func TestQueryMayReturnStoredValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const state = "900, and the next value"
		sm := &stored{pages{page: []byte(state)}}
		c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return sm }
		})
		g := c.Leader().Group(1)
		for _, read := range []func(context.Context, []byte) ([]byte, error){g.Read, g.Query, g.QueryLease, g.QueryStale} {
			for _, req := range []string{"stored", "a longer answer", "failing", "x", "stored"} {
				answer, _ := read(t.Context(), []byte(req))
				if clear(answer); string(sm.page) != state { // the caller owns the answer
					t.Fatalf("after the query %q, the state is %q", req, sm.page)
				}
			}
		}
	})
}
