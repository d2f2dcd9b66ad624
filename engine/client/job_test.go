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

// lateContext is a context that its parent's cancellation has not reached yet.
type lateContext struct {
	context.Context
	done chan struct{}
}

func (c lateContext) Done() <-chan struct{} { return c.done }
func (c lateContext) Err() error            { return nil }

// A leader's job may write through a client. That must work only during its leadership, and must not affect a client of
// another cluster with the same ID. Both must hold even if the client has not learned the cluster's UUID yet.
// A nested job must not hide the deposed one, and a detached context must work.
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
			jobs <- job{lateContext{ctx, make(chan struct{})}, id, epoch}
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
	done := errors.New("done")
	if err := other.Nodes[1].Group(1).WhileLeading(first.ctx, func(ctx context.Context, _ wire.Ballot) error {
		if _, err := cl.Do(ctx, kv.AppendIncr(nil, key, 1)); err == nil {
			t.Error("the command of a job inside the deposed one was executed")
		}
		return done
	}); err != done {
		t.Error(err)
	}
	if _, err := cl.Do(context.WithoutCancel(first.ctx), kv.AppendIncr(nil, key, 1)); err != nil {
		t.Errorf("with a detached context: %v", err)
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
