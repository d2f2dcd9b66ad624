package requests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// viewer is a tally that answers "slow KEY" in the background, two at a time, once gate is closed.
type viewer struct {
	*fake.Tally
	gate         chan struct{}
	begun, ended atomic.Int32
}

func newViewer() *viewer {
	return &viewer{Tally: fake.NewTally(1).(*fake.Tally), gate: make(chan struct{})}
}

func (m *viewer) QueryConcurrency(req []byte) int {
	if string(req) == "panic at once" {
		panic("in QueryConcurrency")
	} else if strings.HasPrefix(string(req), "slow ") {
		return 2
	}
	return 0
}

func (m *viewer) BeginQuery(req []byte) func([]byte) ([]byte, error) {
	if string(req) == "slow panic early" {
		panic("in BeginQuery")
	}
	m.begun.Add(1)
	count := m.Counts[string(req[5:])]
	return func(dst []byte) ([]byte, error) {
		defer m.ended.Add(1)
		switch <-m.gate; string(req) {
		case "slow panic":
			panic("in the background")
		case "slow error":
			return nil, errFaulty
		}
		return fmt.Append(dst, count), nil
	}
}

func (m *viewer) Restore(src io.Reader) error {
	if m.begun.Load() != m.ended.Load() {
		return errors.New("restored during a query")
	}
	return m.Tally.Restore(src)
}

func viewerCluster(t *testing.T, size int, tcp bool) (*rig.Cluster, func(*engine.Node) *viewer) {
	c := rig.NewCluster(t, size, tcp, func(c *engine.Config) {
		rig.SmallSnapshots(c)
		c.NewStateMachine, c.Lease = func(wire.GroupID) engine.StateMachine { return newViewer() }, 40*time.Millisecond
	})
	return c, func(n *engine.Node) *viewer { return rig.Stages(n.Group(1)).Applier.Machine().(*viewer) }
}

// later starts a query, and returns a function that waits for its answer or its error's text.
func later(ctx context.Context, ask func(context.Context, []byte) ([]byte, error), req string) func() string {
	done := make(chan string, 1)
	go func() {
		p, err := ask(ctx, []byte(req))
		if err != nil {
			p = []byte(err.Error())
		}
		done <- string(p)
	}()
	time.Sleep(10 * time.Millisecond) // virtual time, so the query gets as far as it can
	return func() string { return <-done }
}

// A slow query must hold up neither commands nor other queries. It must see the writes before it, and none after its
// view. Queries beyond the limit must wait without a view, and must not run once their caller has gone.
func TestConcurrentQueries(t *testing.T) {
	for _, mode := range []string{"linearizable", "lease", "stale", "follower"} {
		t.Run(mode, rig.Virtual(func(t *testing.T) {
			c, machine := viewerCluster(t, 3, false)
			c.Propose("a")
			n := c.Leader()
			if mode == "follower" {
				n = c.Followers(n)[0]
			}
			g, m := n.Group(1), machine(n)
			ask := map[string]func(context.Context, []byte) ([]byte, error){
				"linearizable": g.Query, "lease": g.QueryLease, "stale": g.QueryStale, "follower": g.Read}[mode]
			first := later(t.Context(), ask, "slow a")
			c.Propose("a")
			second := later(t.Context(), ask, "slow a")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			gone, third := later(ctx, ask, "slow a"), later(t.Context(), ask, "slow a")
			c.Propose("a")
			if got := later(t.Context(), ask, "a")(); got != "3" {
				t.Errorf("a quick query beside them: %s", got)
			}
			if got := gone(); got != context.DeadlineExceeded.Error() || m.begun.Load() != 2 {
				t.Errorf("beyond the limit: %s, with %d views", got, m.begun.Load())
			}
			close(m.gate)
			if got := first() + second() + third(); got != "123" || m.begun.Load() != 3 {
				t.Errorf("answers %s, from %d views", got, m.begun.Load())
			}
			if leased := g.Metrics().LeaseReads; (leased > 0) != (mode == "lease") {
				t.Errorf("%d lease reads", leased)
			}
		}))
	}
}

// Calls that arrive together share a block. Its slow queries must overlap, and its quick ones must not wait for them.
func TestQueriesOfOneBlockOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, machine := viewerCluster(t, 3, false)
		c.Propose("a")
		n := c.Leader()
		g, m := n.Group(1), machine(n)
		var answers atomic.Int32
		count := fake.CommandDone(func(r *engine.CommandResult) {
			if string(r.Result) == "1" {
				answers.Add(1)
			}
		})
		// The applier cannot take the block while it runs this function.
		c.Must(g.GoQuery([]byte("a"), wire.QueryStale, fake.CommandDone(func(*engine.CommandResult) {
			for _, req := range []string{"slow a", "slow a", "a", "slow a", "a"} {
				if err := g.GoQuery([]byte(req), wire.QueryStale, count); err != nil {
					t.Error(err)
				}
			}
		})))
		synctest.Wait()
		if answers.Load() != 2 || m.begun.Load() != 2 {
			t.Errorf("%d quick answers, beside %d slow queries", answers.Load(), m.begun.Load())
		}
		close(m.gate)
		synctest.Wait()
		if answers.Load() != 5 || rig.Stages(g).Requests.Bytes() != 0 {
			t.Errorf("%d answers, and %d bytes still charged", answers.Load(), rig.Stages(g).Requests.Bytes())
		}
	})
}

// The same must hold for a remote client's list, and for more single calls than its pipeline holds.
func TestQueriesOfRemoteClientOverlap(t *testing.T) {
	c, machine := viewerCluster(t, 1, true)
	c.Propose("a")
	n := c.Leader()
	m := machine(n)
	release := sync.OnceFunc(func() { close(m.gate) })
	defer release()
	remote, err := client.Dial(t.Context(), client.Config{Cluster: 77, Addrs: []string{c.Members[1]}, Timeout: time.Minute})
	c.Must(err)
	defer remote.Close()

	const calls = 40
	answers := make(chan string, calls+1)
	list := remote.NewQueries(wire.QueryLinearizable)
	for _, req := range []string{"slow a", "b", "slow b", "a"} {
		list.Add([]byte(req))
	}
	c.Must(remote.Ask(list, client.QueriesDoneFunc(func(r *client.QueriesResult) {
		all := ""
		for one, ok := r.Next(); ok; one, ok = r.Next() {
			all += string(one.Reply)
		}
		answers <- all
	})))
	testcluster.Eventually(t, "both slow queries of the list run", func() bool { return m.begun.Load() == 2 })
	for range calls {
		c.Must(remote.GoQuery([]byte("slow a"), wire.QueryLinearizable,
			client.DoneFunc(func(r *client.Result) { answers <- string(r.Reply) })))
	}
	for range 2 { // the first may share a block with slow queries, and the second follows them
		if p, err := remote.Query(t.Context(), []byte("a"), wire.QueryLinearizable); string(p) != "1" {
			t.Fatalf("a quick query: %q, %v", p, err)
		}
	}
	release()
	got := map[string]int{}
	for range calls + 1 {
		got[<-answers]++
	}
	if got["1001"] != 1 || got["1"] != calls {
		t.Errorf("answers: %v", got)
	}
}

// A node that serves a client in the leader's place must skip slow queries too.
func TestFollowerSkipsSlowQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := viewerCluster(t, 3, false)
		c.Propose("a")
		c.Equal(1)
		n, replies := c.Followers(c.Leader())[0], make(chan []byte, 1)
		port := rig.Parts(n).Server.Open(rig.TrustedConn(func(f *wire.Buffer) bool {
			defer f.Release()
			replies <- slices.Clone(f.Bytes())
			return true
		}))
		hello, queries := wire.Get(256), wire.Get(256)
		wire.AppendControl(hello, 77, 1, 0, &wire.Control{Kind: wire.KindHello, Text: []byte(wire.HelloForward)})
		wire.AppendQueries(queries, 77, 1, &wire.Queries{Count: 2, Body: []byte("\x06slow a\x01a"), SkipSlow: true})
		port.Frame(hello)
		if welcome := string(<-replies); !strings.Contains(welcome, `"slow_queries":true`) {
			t.Errorf("welcome: %q", welcome)
		}
		port.Frame(queries)
		var a wire.Answers
		c.Must(wire.DecodeAnswers(<-replies, &a))
		want := wire.AppendAnswered(wire.AppendAnswered(nil, wire.StatusBusy, nil), wire.StatusOK, []byte("1"))
		if !slices.Equal(a.Body, want) {
			t.Errorf("answers: %+v", a)
		}
	})
}

// A leader that is cut off must not answer a slow query from its old state, with or without a lease.
func TestConcurrentQueryOnDeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, machine := viewerCluster(t, 3, false)
		c.Propose("a")
		old := c.Leader()
		close(machine(old).gate)
		c.Net.Isolate(rig.ID(old), true)
		time.Sleep(45 * time.Millisecond) // the lease has ended, but the node still leads
		for _, got := range []func() string{
			later(t.Context(), old.Group(1).QueryLease, "slow a"), later(t.Context(), old.Group(1).Query, "slow a"),
		} {
			if got := got(); got == "1" || machine(old).begun.Load() != 0 {
				t.Errorf("answer %s", got)
			}
		}
	})
}

// In a block of slow and quick queries, each caller must get its own answer or error, locally and over TCP. A panic
// must fail only its query, and must not use up the limit.
func TestConcurrentQueriesInBlocks(t *testing.T) {
	c, machine := viewerCluster(t, 1, true)
	c.Propose("a")
	n := c.Leader()
	close(machine(n).gate)
	remote, err := client.Dial(t.Context(), client.Config{Cluster: 77, Addrs: []string{c.Members[1]}})
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	cases := [][2]string{{"slow a", "1"}, {"a", "1"}, {"slow b", "0"}, {"slow panic", "in the background"}, {"b", "0"},
		{"slow panic early", "in BeginQuery"}, {"panic at once", "in QueryConcurrency"}, {"slow error", "no such page"}}
	done := make(chan struct{})
	for _, ask := range []func(context.Context, []byte) ([]byte, error){
		n.Group(1).Query,
		func(ctx context.Context, req []byte) ([]byte, error) {
			return remote.Query(ctx, req, wire.QueryLinearizable)
		},
	} {
		for _, x := range slices.Repeat(cases, 10) {
			go func() {
				defer func() { done <- struct{}{} }()
				p, err := ask(t.Context(), []byte(x[0]))
				if len(x[1]) == 1 && string(p) != x[1] || len(x[1]) > 1 && !strings.Contains(fmt.Sprint(err), x[1]) {
					t.Errorf("%s: %q, %v", x[0], p, err)
				}
			}()
		}
	}
	for range 2 * 10 * len(cases) {
		<-done
	}
	if _, err := n.Group(1).Query(t.Context(), []byte("slow error")); !errors.Is(err, errFaulty) {
		t.Errorf("the state machine's error: %v", err)
	}
	raw := rig.DialRaw(t, c.Members[1])
	for _, reqs := range [][]string{{"a", "slow a", "a"}, {"slow a", "a"}} {
		if _, told := raw.Queries(1, wire.Queries{}, reqs...); len(told) != 1 || !strings.HasSuffix(told[0], " 1") {
			t.Errorf("%q: answers %q, want only the first", reqs, told)
		}
	}
}

// Restore and Close must wait for a running query, which may still use the old state. They wait for a mutex, which would
// stop virtual time.
func TestConcurrentQueryDelaysRestoreAndClose(t *testing.T) {
	f := laterSnapshot(t)
	for _, restore := range []bool{true, false} {
		c, machine := viewerCluster(t, 1, true)
		c.Propose("a")
		n := c.Leader()
		g, m, done := n.Group(1), machine(n), make(chan error, 1)
		answer := later(t.Context(), g.QueryStale, "slow a")
		testcluster.Eventually(t, "the query runs", func() bool { return m.begun.Load() == 1 })
		if restore {
			go func() { done <- <-rig.Stages(g).Applier.Restore(f) }()
		} else {
			go func() { done <- n.Close() }()
		}
		testcluster.Eventually(t, "the applier waits", func() bool {
			return rig.Stages(g).Applier.BusyWith() == "StateMachine.Query"
		})
		if len(done) > 0 {
			t.Errorf("restore %v: it did not wait", restore)
		}
		close(m.gate)
		if err, got := <-done, answer(); err != nil || got != "1" {
			t.Errorf("restore %v: %v, and the answer %s", restore, err, got)
		}
		c.Stop(1)
	}
}

// laterSnapshot returns a snapshot of a cluster that has executed 20 commands.
func laterSnapshot(t *testing.T) *snapshot.File {
	c, _ := viewerCluster(t, 1, true)
	for range 20 {
		c.Propose("a")
	}
	g := c.Leader().Group(1)
	if _, err := g.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(1)
	f, err := rig.Stages(g).Snapshots.Latest()
	if err != nil {
		t.Fatal(err)
	}
	return f
}
