package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// failingKV is a store whose queries return a custom error or panic.
type failingKV struct {
	*kv.KV
	asked func()
}

var errCustom = errors.New("shop: closed on sundays")

func (p failingKV) Query(dst, req []byte) ([]byte, error) {
	p.asked()
	if string(req) == "sunday" {
		return nil, errCustom
	}
	return append(dst, req[99]), nil
}

// TestQueryFaults checks that a query that panics in the state machine is neither retried nor fatal to a node. It also
// checks that the caller can match the state machine's error with errors.Is, although only the error's text crosses the
// network.
func TestQueryFaults(t *testing.T) {
	asked := make(chan struct{}, 1000)
	c := newClusterWith(t, 3, false, func(cfg *engine.Config) {
		cfg.NewStateMachine = func(wire.GroupID) engine.StateMachine {
			return failingKV{kv.New(), func() { asked <- struct{}{} }}
		}
	})
	cl, ctx := c.dial(), context.Background()
	_, err := cl.Query(ctx, []byte("abc"), wire.QueryLinearizable)
	if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "panic") {
		t.Errorf("a query that panics: %v", err)
	}
	if n := len(asked); n != 1 {
		t.Errorf("it was asked %d times", n)
	}
	if _, err := cl.Query(ctx, []byte("sunday"), wire.QueryLinearizable); !errors.Is(err, errCustom) ||
		!errors.Is(err, client.ErrInvalid) {
		t.Errorf("a query that fails: %v", err)
	}
	for id, n := range c.Nodes {
		if err := n.Err(); err != nil {
			t.Errorf("node %d: %v", id, err)
		}
	}
}
