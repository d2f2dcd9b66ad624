package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// A leader's job may write through a client. That must work only during its leadership, and must not affect a client of
// another cluster with the same ID. Both must hold even if the client has not learned the cluster's UUID yet.
func TestDeposedJobCannotWrite(t *testing.T) {
	t.Parallel()
	c, other := newCluster(t, 3, false), newCluster(t, 1, false)
	type job struct {
		ctx   context.Context
		node  wire.NodeID
		epoch wire.Ballot
	}
	jobs := make(chan job, 100)
	for id, n := range c.Nodes {
		go n.Group(1).WhileLeading(t.Context(), func(ctx context.Context, epoch wire.Ballot) error {
			jobs <- job{context.WithoutCancel(ctx), id, epoch}
			return nil
		})
	}
	cl, foreign, key := c.dial(), other.dial(), []byte("n")
	first := <-jobs
	for ; ; first = <-jobs { // a busy machine may cause an election
		if _, err := cl.Do(first.ctx, kv.AppendPut(nil, []byte("k"), nil)); err == nil {
			break
		}
	}
	// The leader refuses until the target has answered. Any other error means that there was an election meanwhile.
	for errors.Is(c.Nodes[first.node].Group(1).Transfer(t.Context(), first.node%3+1), engine.ErrTransfer) {
		time.Sleep(time.Millisecond)
	}
	for (<-jobs).epoch <= first.epoch {
	}
	for _, when := range []string{"after Dial", "without the UUID"} {
		if _, err := cl.Do(first.ctx, kv.AppendIncr(nil, key, 1)); err == nil {
			t.Errorf("%s, the deposed job's command was executed", when)
		}
		if _, err := foreign.Do(first.ctx, kv.AppendIncr(nil, key, 1)); err != nil {
			t.Errorf("%s, its command to another cluster: %v", when, err)
		}
		cl.ForgetClusterUUID()
		foreign.ForgetClusterUUID()
	}
}
