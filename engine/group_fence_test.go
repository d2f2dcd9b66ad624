package engine

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// Callers that give up must not delay the others, which would then time out too.
func TestCancelledDoDelaysNoOtherCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trip = 20 * time.Millisecond
		c := newCluster(t, 3, false, nil)
		c.propose("a")
		leader := c.leader()
		c.Net.SetFault(transport.Fault{DelayMin: trip / 2, DelayMax: trip / 2})
		for i, n := range []*Node{leader, c.followers(leader)[0]} {
			g, latency := n.Group(1), time.Duration(i+1)*trip
			eventually(t, "the level rises", sessionHost{runner{n}, g}.Fences)
			_, err := g.Do(t.Context(), []byte("a"))
			c.must(err)
			var calls sync.WaitGroup
			for call := range 30 {
				calls.Go(func() {
					limit, want := latency*3/2, error(nil)
					if call%10 == 5 {
						limit, want = latency/4, context.DeadlineExceeded
					}
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					if _, err := g.Do(ctx, []byte("a")); !errors.Is(err, want) {
						t.Errorf("call %d on node %d: %v", call, n.c.Node, err)
					}
				})
				time.Sleep(latency / 10)
			}
			calls.Wait()
		}
	})
}

// An application's fence could reach a member whose build cannot read it.
func TestOnlyTheEngineProposesFences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, false, nil)
		n := c.leader()
		block := encodeBlock(c.openSession(), 2, 1, "a")
		wire.PutBlockFence(block.Bytes(), 2)
		f := wire.NewPropose(block.Len())
		f.Append(block.Bytes())
		wire.SealPropose(f, n.c.Cluster, 1, 1, 0)
		if err := n.Group(1).ProposeBlock(block, CompletionFunc(func(*Result) {})); !errors.Is(err, ErrInvalid) {
			t.Errorf("ProposeBlock: %v", err)
		}
		var reply wire.Reply
		n.server.Open(trustedConn(func(f *wire.Buffer) bool {
			defer f.Release()
			return wire.DecodeReply(f.Bytes(), &reply) == nil
		})).Frame(f)
		if reply.Status != wire.StatusInvalid {
			t.Errorf("a client gets %v", reply.Status)
		}
	})
}
