package requests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// pages is a stateless state machine that returns the same large result for every command.
type pages struct {
	fake.Null
	page []byte
}

func (m *pages) Apply(_ wire.Slot, b wire.Batch, out *engine.Replies) {
	for range b.Commands() {
		out.Append(m.page)
	}
}

func (m *pages) Restore(io.Reader) error { return nil }

func withPages(size int) func(*engine.Config) {
	return func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return &pages{page: make([]byte, size)} }
	}
}

// TestLargeResultsArrive checks that no result is dropped when many Group.Go commands return large results. The engine
// must put few enough commands in each slot, including the first, to stay within ResultsBytesMax.
func TestLargeResultsArrive(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testLargeResultsArrive)
}

func testLargeResultsArrive(t *testing.T) {
	const count, size = 1000, 256 << 10 // 250 MiB
	c := rig.NewCluster(t, 1, false, withPages(size))
	g := c.Leader().Group(1)
	var wg sync.WaitGroup
	var mu sync.Mutex
	bad := map[string]int{}
	wg.Add(count)
	for range count {
		if err := g.Go([]byte("get"), fake.CommandDone(func(r *engine.CommandResult) {
			if r.Err != nil || len(r.Result) != size {
				mu.Lock()
				bad[errors.Join(r.Err).Error()]++
				mu.Unlock()
			}
			wg.Done()
		})); err != nil {
			t.Fatal(err)
		}
	}
	wg.Wait()
	if len(bad) > 0 {
		t.Errorf("of %d results were lost: %v", count, bad)
	}
	synctest.Wait() // the applier may free its buffers after the last result
	if held := rig.Stages(g).Applier.Steps(nil).ResultBytes(); held > 2*engine.ResultsBytesMax {
		t.Errorf("%d bytes are held for results", held)
	}
}

// TestResultsBeyondTheBound checks that a replica survives a block with huge results, both when first applying it and
// after a restart, and that the client gets ErrResultLost.
func TestResultsBeyondTheBound(t *testing.T) {
	testutil.Long(t)
	synctest.Test(t, testResultsBeyondTheBound)
}

func testResultsBeyondTheBound(t *testing.T) {
	const count, size = 600, 1 << 20
	c := rig.NewCluster(t, 1, false, withPages(size))
	id := c.OpenSession()
	cmds := make([]string, count)
	for _, session := range []wire.SessionID{0, id} {
		f := fake.EncodeBlock(session, 1, 0, cmds...)
		done := make(chan error, 1)
		if err := c.Leader().Group(1).ProposeBlock(f,
			engine.CompletionFunc(func(r *engine.Result) { done <- r.Err() })); err != nil {
			t.Fatal(err)
		}
		if err := <-done; !errors.Is(err, engine.ErrResultLost) || !errors.Is(err, engine.ErrUnknown) {
			t.Errorf("session %d: %v", session, err)
		}
	}
	check := func() {
		a := rig.Stages(c.Nodes[1].Group(1)).Applier
		synctest.Wait() // the applier may free its buffers after the last result
		if held := a.Steps(nil).ResultBytes(); held > 2*engine.ResultsBytesMax {
			t.Errorf("%d bytes are held for results", held)
		}
	}
	check()
	c.Stop(1)
	g := c.Start(1).Group(1)
	testcluster.Eventually(t, "it has caught up", func() bool { return g.Status().Commands == 2*count })
	check()
	if o := rig.ProposeBlock(t, c.Leader().Group(1), id, 1, 0, cmds...); o.Status != wire.StatusUnknown || o.Slot == 0 {
		t.Errorf("the block again: %v", o)
	}
}

// TestLargeResultsOfSessions checks that every session gets its result, even if the results together exceed
// ResultsBytesMax.
func TestLargeResultsOfSessions(t *testing.T) {
	testutil.Long(t)
	synctest.Test(t, testLargeResultsOfSessions)
}

func testLargeResultsOfSessions(t *testing.T) {
	const size = 7 << 20
	c := rig.NewCluster(t, 1, false, withPages(size))
	g := c.Leader().Group(1)
	var ids []wire.SessionID
	for range 20 {
		ids = append(ids, c.OpenSession())
	}
	done := make(chan error, len(ids))
	for _, id := range ids {
		if err := g.ProposeBlock(fake.EncodeBlock(id, 1, 0, "get"), engine.CompletionFunc(func(r *engine.Result) {
			if it := r.Iter(); r.Err() == nil {
				if p, _ := it.Next(); len(p) != size {
					done <- errors.New("another result")
					return
				}
			}
			done <- r.Err()
		})); err != nil {
			t.Fatal(err)
		}
	}
	for range ids {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if _, err := g.Propose(context.Background(), []byte("get")); err != nil {
		t.Error(err)
	}
}

// Concurrent calls share a block. One result that is too large must not cost the other callers theirs.
func TestLargeResultCostsOthersNothing(t *testing.T) {
	testutil.Long(t)
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) { store(c); c.Window = 1 })
		c.Net.SetFault(transport.Fault{DelayMin: time.Millisecond, DelayMax: time.Millisecond})
		leader, follower := c.Leader().Group(1), c.Followers(c.Leader())[0].Group(1)
		for _, x := range []struct {
			name   string
			write  func(context.Context, []byte) ([]byte, error)
			lost   int   // size in MiB of the result that is lost
			beside []int // sizes of large results that must arrive
		}{
			{"Do on the leader", leader.Do, 9, []int{5, 5}},
			{"Do on a follower", follower.Do, 9, []int{1}},
			{"Do beyond the slot's limit", follower.Do, 97, []int{1}},
			{"Propose", leader.Propose, 97, []int{9}},
		} {
			var wg sync.WaitGroup
			write := func(cmd string, size int, want error) {
				wg.Go(func() {
					if got, err := x.write(t.Context(), []byte(cmd)); err != want || len(got) != size {
						t.Errorf("%s: %q has a result of %d bytes and error %v", x.name, cmd, len(got), err)
					}
				})
				synctest.Wait()
			}
			for i := range 6 { // the first is in flight while the others wait for the next block
				write(fmt.Sprint(x.name, i), len(x.name)+len("0:1"), nil)
				if i == 2 {
					write(fmt.Sprint("large ", x.lost), 0, engine.ErrResultLost)
					for _, mib := range x.beside {
						write(fmt.Sprint("large ", mib), mib<<20, nil)
					}
				}
			}
			wg.Wait()
		}
	})
}

// The small results of a block must also survive a lost reply and a new leader, whether the large result is in the same
// block or displaces that block from the session's cache.
func TestSmallResultsSurviveARetry(t *testing.T) {
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		c := rig.NewCluster(t, 3, false, store)
		id := c.OpenSession()
		blocks := [][]string{{"a", "large 9", "b"}, {"c", "large 5", "d"}, {"e", "large 5", "f"}}
		for i, cmds := range blocks {
			rig.ProposeBlock(t, c.Leader().Group(1), id, wire.Seq(1+3*i), 0, cmds...)
		}
		c.Equal(1)
		c.Stop(rig.ID(c.Leader()))
		for i, cmds := range blocks[:2] {
			got := make(chan string, 1)
			if err := c.Leader().Group(1).ProposeBlock(fake.EncodeBlock(id, wire.Seq(1+3*i), 0, cmds...),
				engine.CompletionFunc(func(r *engine.Result) {
					it := r.Iter()
					first, _ := it.Next()
					large, _ := it.Next()
					last, _ := it.Next()
					got <- fmt.Sprintf("%s %v %s %v", first, large == nil, last, r.Err() == engine.ErrResultLost)
				})); err != nil {
				t.Fatal(err)
			}
			if got, want := <-got, cmds[0]+":1 true "+cmds[2]+":1 true"; got != want {
				t.Errorf("the retry of %v returns %q, want %q", cmds, got, want)
			}
		}
	})
}

// The limit on results must not count their length prefixes. Results of exactly that size must arrive on every path, and
// again when the client retries at a new leader.
func TestResultsOfExactlyTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 3, false, nil)
		leader, follower := c.Leader().Group(1), c.Followers(c.Leader())[0].Group(1)
		for i, write := range []func(context.Context, []byte) ([]byte, error){leader.Propose, leader.Do, follower.Do} {
			if got, err := write(t.Context(), []byte("large 8")); len(got) != wire.SessionReplyBytesMax {
				t.Errorf("call %d returns %d bytes: %v", i, len(got), err)
			}
		}
		id := c.OpenSession()
		send := func(first wire.Seq, cmds ...string) {
			done := make(chan struct{})
			if err := c.Leader().Group(1).ProposeBlock(fake.EncodeBlock(id, first, 0, cmds...),
				engine.CompletionFunc(func(r *engine.Result) {
					if r.Err() != nil || len(r.Results) <= wire.SessionReplyBytesMax {
						t.Errorf("%q returns %d bytes: %v", cmds, len(r.Results), r.Err())
					}
					close(done)
				})); err != nil {
				t.Fatal(err)
			}
			<-done
		}
		send(1, "large 8")
		send(2, "large 3", "large 5")
		c.Equal(1)
		c.Stop(rig.ID(c.Leader()))
		send(1, "large 8")
		send(2, "large 3", "large 5")
	})
}
