package kvclient

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/testcluster"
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
