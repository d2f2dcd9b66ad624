package kvclient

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
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// A lock must stay with its holder for many times its time to live. A holder that is cut off must be told before the next
// one gets the lock, with a higher token.
func TestLock(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		const ttl = 5 * time.Second
		ctx, second := t.Context(), Local(cluster.Nodes[2])
		a := must(Local(cluster.Nodes[1]).Lock(ctx, "l", ttl))
		short, cancel := context.WithTimeout(ctx, 10*ttl)
		defer cancel()
		if _, err := second.Lock(short, "l", ttl); !errors.Is(err, context.DeadlineExceeded) || a.Context().Err() != nil {
			t.Fatalf("the second caller: %v; the holder: %v", err, context.Cause(a.Context()))
		}
		var told time.Time
		lost := make(chan struct{})
		context.AfterFunc(a.Context(), func() { told = time.Now(); close(lost) })
		cluster.Stop(1)
		b := must(second.Lock(ctx, "l", ttl))
		if <-lost; time.Since(told) < LockGrace(ttl) || b.Token <= a.Token {
			t.Errorf("token %d follows %d, %v after its holder was told", b.Token, a.Token, time.Since(told))
		}
		if err := a.Unlock(ctx); !errors.Is(err, ErrLockLost) {
			t.Errorf("the first holder's Unlock: %v", err)
		}
		if err := b.Unlock(ctx); err != nil {
			t.Error(err)
		}

		must(second.Compact(ctx))
		began := time.Now()
		c := must(second.Lock(ctx, "l", ttl))
		if c.Token <= b.Token || time.Since(began) > ttl/4 {
			t.Errorf("token %d follows %d after %v", c.Token, b.Token, time.Since(began))
		}
		must(second.Put(ctx, "l", []byte("taken by an operator")))
		<-c.Context().Done()
		if err := c.Unlock(ctx); !errors.Is(err, ErrLockLost) || string(must(second.Get(ctx, "l")).Value[:5]) != "taken" {
			t.Errorf("Unlock of a key that was overwritten: %v", err)
		}
	})
}

// intercepted passes a group's writes through a function.
type intercepted struct {
	group
	hook func(ctx context.Context, g group, cmd []byte) ([]byte, error)
}

func (h intercepted) do(ctx context.Context, cmd []byte) ([]byte, error) {
	return h.hook(ctx, h.group, cmd)
}

func withHook(c *Client, hook func(context.Context, group, []byte) ([]byte, error)) *Client {
	for i, g := range c.groups {
		c.groups[i] = intercepted{g, hook}
	}
	return c
}

// Waiters must get the lock one at a time, in order and for a few commands each, although one of them gives up, one is
// killed, a node fails and the first holder comes back for more. Only the holder's guard may admit a write.
func TestLockQueue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		const ttl, waiters, quitter, killed = time.Minute, 12, 3, 6
		var commands aligned.Int64
		ctx, c := t.Context(), withHook(Local(cluster.Nodes[2]), func(ctx context.Context, g group, cmd []byte) ([]byte, error) {
			commands.Add(1)
			return g.do(ctx, cmd)
		})
		guarded := func(l *Lock) bool { return must(c.Txn(ctx, Txn{If: []kv.Guard{l.Guard()}})).Succeeded }
		first, doomed := must(c.TryLock(ctx, "l", ttl)), Local(cluster.Nodes[3])
		quitting, quit := context.WithCancel(ctx)
		var all sync.WaitGroup
		var mu sync.Mutex
		var order []int
		last := first
		take := func(ctx context.Context, c *Client, i int) {
			l, err := c.Lock(ctx, "l", ttl)
			if err != nil {
				return
			}
			mu.Lock()
			if l.Token <= last.Token || last.Context().Err() == nil {
				t.Errorf("token %d follows %d, whose holder has seen %v", l.Token, last.Token, last.Context().Err())
			}
			order, last = append(order, i), l
			mu.Unlock()
			time.Sleep(time.Millisecond)
			if err := l.Unlock(ctx); err != nil {
				t.Error(err)
			}
		}
		for i := range waiters {
			switch i {
			case quitter:
				all.Go(func() { take(quitting, c, i) })
			case killed:
				all.Go(func() { take(ctx, doomed, i) })
			default:
				all.Go(func() { take(ctx, c, i) })
			}
			time.Sleep(100 * time.Millisecond)
		}
		if _, err := c.TryLock(ctx, "l", ttl); !errors.Is(err, ErrLocked) {
			t.Errorf("TryLock of a lock that is taken: %v", err)
		}
		quit()
		doomed.Close()
		cluster.Stop(1)
		time.Sleep(ttl / 3)
		for e := range c.Scan(ctx, "", "") {
			if e.Key != "l" {
				t.Errorf("a scan shows %q", e.Key)
			}
		}
		if !guarded(first) {
			t.Error("the holder's guard fails after a renewal")
		}
		commands.Store(0)
		if err := first.Unlock(ctx); err != nil {
			t.Fatal(err)
		}
		take(ctx, c, waiters)
		all.Wait()
		if n := commands.Load(); len(order) != waiters-1 || !slices.IsSorted(order) || n > 4*waiters || guarded(first) {
			t.Errorf("%d commands served the waiters %v; the first guard holds: %v", n, order, guarded(first))
		}
	})
}

// A caller that gives up while its write is in flight must not hold the lock, whether that write is executed before
// Lock returns or afterwards.
func TestLockGivenUp(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		for _, late := range []bool{false, true} {
			ctx, cancel := context.WithCancel(t.Context())
			var deliver func()
			c := withHook(Local(cluster.Nodes[1]), func(ctx context.Context, g group, cmd []byte) ([]byte, error) {
				if deliver != nil {
					return g.do(ctx, cmd)
				}
				if deliver = sync.OnceFunc(func() { must(g.do(t.Context(), cmd)) }); !late {
					deliver()
				}
				cancel()
				return nil, fmt.Errorf("%w: %w", engine.ErrUnknown, ctx.Err())
			})
			if _, err := c.Lock(ctx, "l", time.Hour); !errors.Is(err, context.Canceled) || engine.MayBeDone(err) {
				t.Errorf("late %v: %v", late, err)
			}
			deliver()
			synctest.Wait()
			if err := must(c.TryLock(t.Context(), "l", time.Hour)).Unlock(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}

// A deferred Unlock often has a context that has ended, or ends meanwhile. The lock must not stay taken for that.
func TestUnlockWithEndedContext(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		c := withHook(Local(cluster.Nodes[1]), func(ctx context.Context, g group, cmd []byte) ([]byte, error) {
			time.Sleep(100 * time.Millisecond)
			return g.do(ctx, cmd)
		})
		for _, limit := range []time.Duration{0, time.Millisecond} {
			l := must(c.TryLock(t.Context(), "l", time.Hour))
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			if err := l.Unlock(ctx); (err == nil) != (limit == 0) {
				t.Errorf("with %v left: %v", limit, err)
			}
			cancel()
			time.Sleep(time.Second)
		}
		l := must(c.TryLock(t.Context(), "l", time.Hour))
		if err := l.Unlock(l.Context()); err != nil {
			t.Errorf("with the lock's own context: %v", err)
		}
	})
}

// roundTrip is the distance between the nodes after a call of distant.
const roundTrip = 50 * time.Millisecond

// distant moves the nodes apart, and returns the leader of the lock "l".
func distant(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) *engine.Node {
	cluster.Net.SetFault(transport.Fault{DelayMin: roundTrip / 2, DelayMax: roundTrip / 2})
	time.Sleep(5 * time.Second)
	leader := cluster.Nodes[cluster.Nodes[1].Group(kv.GroupOf([]byte("l"), 2)).Status().Leader]
	must(Local(leader).PutWith(t.Context(), "l", nil, PutOptions{TTL: 1})) // opens the node's session
	time.Sleep(time.Second)
	return leader
}

// A free lock and a hand-over must each take one command, and no read that waits for the other nodes.
func TestLockCost(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		const waiters = 20
		var commands aligned.Int64
		c := withHook(Local(distant(t, cluster)), func(ctx context.Context, g group, cmd []byte) ([]byte, error) {
			commands.Add(1)
			return g.do(ctx, cmd)
		})
		ctx, began := t.Context(), time.Now()
		first := must(c.Lock(ctx, "l", entryTTLMax))
		if took := time.Since(began); commands.Load() != 1 || took >= 2*roundTrip {
			t.Errorf("a free lock takes %d commands and %v", commands.Load(), took)
		}
		var all sync.WaitGroup
		for range waiters {
			all.Go(func() { must(0, must(c.Lock(ctx, "l", entryTTLMax)).Unlock(ctx)) })
		}
		time.Sleep(10 * roundTrip)
		commands.Store(0)
		began = time.Now()
		must(0, first.Unlock(ctx))
		all.Wait()
		if took := time.Since(began); commands.Load() != 1+waiters || took >= 2*waiters*roundTrip {
			t.Errorf("%d releases take %d commands and %v", 1+waiters, commands.Load(), took)
		}
	})
}

// Under overload, the first waiter is always about to give up, which it need not announce with a deadline. The lock must
// keep serving callers.
func TestLockUnderOverload(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		c := Local(distant(t, cluster))
		for _, ttl := range []time.Duration{entryTTLMax, time.Hour} {
			var all sync.WaitGroup
			var served aligned.Int64
			for i := range 300 {
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(time.Second, cancel)
				all.Go(func() {
					if l, err := c.Lock(ctx, "l", ttl); err == nil {
						must(0, l.Unlock(t.Context()))
						if i >= 100 && i < 250 {
							served.Add(1)
						}
					}
				})
				time.Sleep(25 * time.Millisecond)
			}
			all.Wait()
			if served.Load() < 8 {
				t.Errorf("with a time to live of %v, %d of 150 callers got the lock", ttl, served.Load())
			}
		}
	})
}

// Waiters that fail must hold up the queue only briefly, whatever their number and their time to live. The waiter behind
// them must get its whole time to live.
func TestLockPassesFailedWaiters(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		ctx, c, doomed := t.Context(), Local(cluster.Nodes[1]), Local(cluster.Nodes[2])
		first := must(c.Lock(ctx, "l", time.Hour))
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() { _, _ = doomed.Lock(ctx, "l", time.Hour) })
		}
		time.Sleep(time.Second)
		doomed.Close()
		all.Wait()
		began := time.Now()
		must(0, first.Unlock(ctx))
		second := must(c.Lock(ctx, "l", time.Hour))
		if took := time.Since(began); took > entryTTLMax+time.Second {
			t.Errorf("the next waiter got the lock after %v", took)
		}
		all.Go(func() {
			time.Sleep(time.Second)
			must(0, second.Unlock(ctx))
		})
		third := must(c.Lock(ctx, "l", time.Hour))
		time.Sleep(entryTTLMax + time.Second)
		if err := third.Unlock(ctx); err != nil {
			t.Error(err)
		}
		all.Wait()
	})
}

// A client that watches the key and writes it if it is absent, as HTTP clients do, must get the lock although the queue is
// never empty, and exclude its waiters.
func TestLockAdmitsClientsWithoutQueue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		c := Local(distant(t, cluster))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		var all sync.WaitGroup
		defer all.Wait()
		defer cancel()
		var grants aligned.Int64
		for range 5 {
			all.Go(func() {
				for l, err := c.Lock(ctx, "l", entryTTLMax); err == nil; l, err = c.Lock(ctx, "l", entryTTLMax) {
					grants.Add(1)
					time.Sleep(10 * time.Millisecond)
					must(0, l.Unlock(t.Context()))
				}
			})
		}
		time.Sleep(time.Second)
		for e, err := range c.Watch(ctx, "l") {
			if err != nil {
				t.Fatal(err)
			}
			if !e.Deleted {
				continue
			}
			if _, err := c.PutWith(ctx, "l", []byte("plain"), PutOptions{IfAbsent: true, TTL: time.Minute}); err == nil {
				break
			}
		}
		before := grants.Load()
		time.Sleep(time.Second)
		if after := grants.Load(); before == 0 || after != before {
			t.Errorf("%d waiters got the lock before the plain holder, and %d while it held the lock", before, after-before)
		}
	})
}
