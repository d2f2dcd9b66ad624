package client_test

import (
	"context"
	"testing"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// A leader's job may write through a client. That must work only during its leadership, and must not affect a client of
// another cluster with the same ID.
func TestDeposedJobCannotWrite(t *testing.T) {
	t.Parallel()
	c, other := newCluster(t, 3, false), newCluster(t, 1, false)
	type job struct {
		ctx  context.Context
		node wire.NodeID
	}
	jobs := make(chan job, 100)
	for id, n := range c.Nodes {
		go n.Group(1).WhileLeading(t.Context(), func(ctx context.Context, _ wire.Ballot) error {
			jobs <- job{context.WithoutCancel(ctx), id}
			return nil
		})
	}
	cl, key := c.dial(), []byte("n")
	first := <-jobs
	for ; ; first = <-jobs { // a busy machine may cause an election
		if _, err := cl.Do(first.ctx, kv.AppendPut(nil, []byte("k"), nil)); err == nil {
			break
		}
	}
	_ = c.Nodes[first.node].Group(1).Transfer(t.Context(), first.node%3+1)
	<-jobs
	if _, err := cl.Do(first.ctx, kv.AppendIncr(nil, key, 1)); err == nil {
		t.Errorf("the deposed job's command: %v", err)
	}
	if _, err := other.dial().Do(first.ctx, kv.AppendIncr(nil, key, 1)); err != nil {
		t.Errorf("its command to another cluster: %v", err)
	}
}
