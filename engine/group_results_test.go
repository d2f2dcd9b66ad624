package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// pages is a stateless state machine that returns the same large result for every command.
type pages struct {
	null
	page []byte
}

func (m *pages) Apply(_ wire.Slot, b wire.Batch, out *Replies) {
	for range b.Commands() {
		out.Append(m.page)
	}
}

func (m *pages) Restore(io.Reader) error { return nil }

func withPages(size int) func(*Config) {
	return func(c *Config) {
		c.NewStateMachine = func(wire.GroupID) StateMachine { return &pages{page: make([]byte, size)} }
	}
}

// TestLargeResultsArrive checks that no result is dropped when many Group.Go commands return large results. The engine
// must put few enough commands in each slot, including the first, to stay within ResultsBytesMax.
func TestLargeResultsArrive(t *testing.T) {
	testlong.Slow(t)
	synctest.Test(t, testLargeResultsArrive)
}

func testLargeResultsArrive(t *testing.T) {
	const count, size = 1000, 256 << 10 // 250 MiB
	c := newCluster(t, 1, false, withPages(size))
	g := c.leader().Group(1)
	var wg sync.WaitGroup
	var mu sync.Mutex
	bad := map[string]int{}
	wg.Add(count)
	for range count {
		if err := g.Go([]byte("get"), commandDone(func(r *CommandResult) {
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
	if held := g.applier.Steps(nil).ResultBytes(); held > 2*ResultsBytesMax {
		t.Errorf("%d bytes are held for results", held)
	}
}

type commandDone func(*CommandResult)

func (f commandDone) CommandDone(r *CommandResult) { f(r) }

// TestResultsBeyondTheBound checks that a replica survives a block with huge results, both when first applying it and
// after a restart, and that the client gets ErrResultLost.
func TestResultsBeyondTheBound(t *testing.T) {
	testlong.Only(t)
	synctest.Test(t, testResultsBeyondTheBound)
}

func testResultsBeyondTheBound(t *testing.T) {
	const count, size = 600, 1 << 20
	c := newCluster(t, 1, false, withPages(size))
	id := c.openSession()
	cmds := make([]string, count)
	for _, session := range []wire.SessionID{0, id} {
		f := encodeBlock(session, 1, 0, cmds...)
		done := make(chan error, 1)
		if err := c.leader().Group(1).ProposeBlock(f, CompletionFunc(func(r *Result) { done <- r.Err() })); err != nil {
			t.Fatal(err)
		}
		if err := <-done; !errors.Is(err, ErrResultLost) || !errors.Is(err, ErrUnknown) {
			t.Errorf("session %d: %v", session, err)
		}
	}
	check := func() {
		a := c.Nodes[1].Group(1).applier
		synctest.Wait() // the applier may free its buffers after the last result
		if held := a.Steps(nil).ResultBytes(); held > 2*ResultsBytesMax {
			t.Errorf("%d bytes are held for results", held)
		}
	}
	check()
	c.Stop(1)
	g := c.Start(1).Group(1)
	eventually(t, "it has caught up", func() bool { return g.Status().Commands == 2*count })
	check()
	if o := proposeBlock(t, c.leader().Group(1), id, 1, 0, cmds...); o.Status != wire.StatusUnknown || o.Slot == 0 {
		t.Errorf("the block again: %v", o)
	}
}

// TestLargeResultsOfSessions checks that every session gets its result, even if the results together exceed
// ResultsBytesMax.
func TestLargeResultsOfSessions(t *testing.T) {
	testlong.Slow(t)
	synctest.Test(t, testLargeResultsOfSessions)
}

func testLargeResultsOfSessions(t *testing.T) {
	const size = 7 << 20
	c := newCluster(t, 1, false, withPages(size))
	g := c.leader().Group(1)
	var ids []wire.SessionID
	for range 20 {
		ids = append(ids, c.openSession())
	}
	done := make(chan error, len(ids))
	for _, id := range ids {
		if err := g.ProposeBlock(encodeBlock(id, 1, 0, "get"), CompletionFunc(func(r *Result) {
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
	withBothStores(t, func(t *testing.T, store func(*Config)) {
		c := newCluster(t, 3, false, func(c *Config) { store(c); c.Window = 1 })
		c.Net.SetFault(transport.Fault{DelayMin: time.Millisecond, DelayMax: time.Millisecond})
		leader, follower := c.leader().Group(1), c.followers(c.leader())[0].Group(1)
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
					write(fmt.Sprint("large ", x.lost), 0, ErrResultLost)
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
	withBothStores(t, func(t *testing.T, store func(*Config)) {
		c := newCluster(t, 3, false, store)
		id := c.openSession()
		blocks := [][]string{{"a", "large 9", "b"}, {"c", "large 5", "d"}, {"e", "large 5", "f"}}
		for i, cmds := range blocks {
			proposeBlock(t, c.leader().Group(1), id, wire.Seq(1+3*i), 0, cmds...)
		}
		c.equal(1)
		c.Stop(c.leader().c.Node)
		for i, cmds := range blocks[:2] {
			got := make(chan string, 1)
			if err := c.leader().Group(1).ProposeBlock(encodeBlock(id, wire.Seq(1+3*i), 0, cmds...),
				CompletionFunc(func(r *Result) {
					it := r.Iter()
					first, _ := it.Next()
					large, _ := it.Next()
					last, _ := it.Next()
					got <- fmt.Sprintf("%s %v %s %v", first, large == nil, last, r.Err() == ErrResultLost)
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
		c := newCluster(t, 3, false, nil)
		leader, follower := c.leader().Group(1), c.followers(c.leader())[0].Group(1)
		for i, write := range []func(context.Context, []byte) ([]byte, error){leader.Propose, leader.Do, follower.Do} {
			if got, err := write(t.Context(), []byte("large 8")); len(got) != wire.SessionReplyBytesMax {
				t.Errorf("call %d returns %d bytes: %v", i, len(got), err)
			}
		}
		id := c.openSession()
		send := func(first wire.Seq, cmds ...string) {
			done := make(chan struct{})
			if err := c.leader().Group(1).ProposeBlock(encodeBlock(id, first, 0, cmds...), CompletionFunc(func(r *Result) {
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
		c.equal(1)
		c.Stop(c.leader().c.Node)
		send(1, "large 8")
		send(2, "large 3", "large 5")
	})
}
