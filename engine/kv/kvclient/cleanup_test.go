package kvclient

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// fill writes about n keys under "k" to one group.
func fill(t *testing.T, g group, n int, o PutOptions) {
	for i := 0; i < n; {
		var puts [][]byte
		for ; i < n && len(puts) < kv.MultiMax; i++ {
			puts = append(puts, kv.AppendPutIf(nil, fmt.Append(nil, "k", i), nil, o))
		}
		must(execute(t.Context(), g, kv.AppendMulti(nil, nil, puts, nil)))
	}
}

// A lock that expires behind many other keys must reach its waiter on a follower before those are deleted.
func TestLockExpiresOutOfTurn(t *testing.T) {
	testutil.Long(t)
	const keys, ttl = 80_000, 5 * time.Second
	acquire := func(ctx context.Context, c *Client) { must(0, must(c.Lock(ctx, "l", time.Minute)).Unlock(ctx)) }
	watch := func(ctx context.Context, c *Client) {
		for e, err := range c.Watch(ctx, "l") {
			if must(e, err).Deleted {
				return
			}
		}
	}
	for name, x := range map[string]struct {
		failed []string // the holder, and the waiters that are ahead
		wait   func(context.Context, *Client)
	}{
		"queue":         {[]string{"a"}, acquire},
		"failed waiter": {[]string{"a", "b"}, acquire},
		"watch":         {[]string{"a"}, watch},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
				g := must(Local(cluster.Nodes[1]).groupOf("l")).(local)
				fill(t, g, keys, PutOptions{TTL: ttl})
				for _, owner := range x.failed {
					r := protocol.LockRequest{Name: []byte("l"), Owner: []byte(owner), TTL: protocol.Millis(ttl), EntryTTL: protocol.Millis(ttl)}
					must(do(t.Context(), g, r.Encode(protocol.OpAcquire)))
				}
				began := time.Now()
				follower := cluster.Nodes[g.g.Status().Leader%3+1]
				cluster.Net.SetFault(transport.Fault{DelayMin: roundTrip / 2, DelayMax: roundTrip / 2})
				x.wait(t.Context(), Local(follower))
				if left := g.g.StateSize().Keys; left < keys/4 || time.Since(began) < ttl {
					t.Errorf("the waiter was served after %v, with %d keys left", time.Since(began), left)
				}
			})
		})
	}
}

// A prefix deletion with an idempotency key must resume after a failure, and change nothing when it is repeated.
func TestDeletePrefixOnceInSteps(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		const keys = 3000
		c := Local(cluster.Nodes[1])
		fill(t, c.groups[0], keys, PutOptions{})
		steps := 0
		failing := withHook(Local(cluster.Nodes[1]), func(ctx context.Context, g group, cmd []byte) ([]byte, error) {
			if steps++; steps > 2 {
				return nil, engine.ErrBusy
			}
			return g.do(ctx, cmd)
		})
		if n, err := failing.Once("id").DeletePrefix(t.Context(), "k"); n == 0 || n == keys || !engine.MayBeDone(err) {
			t.Fatalf("two steps have deleted %d keys: %v", n, err)
		}
		for live := range uint64(2) {
			n := must(c.Once("id").DeletePrefix(t.Context(), "k"))
			stats := must(kv.DecodeStats(must(c.groups[0].read(t.Context(), kv.AppendQueryStats(nil)))))
			if n != keys || stats.Live != live {
				t.Errorf("%d keys were deleted: %+v", n, stats)
			}
			fill(t, c.groups[0], 1, PutOptions{})
		}
	})
}

// After a few quiet seconds, every replica must answer its first listing without sorting, also one that has restarted.
func TestFirstListingIsReady(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *testcluster.Cluster[*engine.Node]) {
		fill(t, Local(cluster.Nodes[1]).groups[0], 20_000, PutOptions{})
		cluster.Stop(3)
		cluster.Start(3)
		synctest.Sleep(10 * time.Second)
		for id, node := range cluster.Nodes {
			p := must(node.Group(1).QueryStale(t.Context(), kv.AppendQueryLive(nil, []byte("k1999"), nil, 0, 0)))
			if page := must(kv.DecodeRangePage(p)); len(page.Rows) != 11 {
				t.Errorf("node %d answers %+v", id, page)
			}
		}
	})
}
