package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// pager is a state machine whose result for each command has the size that the command specifies.
type pager struct{}

func (pager) Apply(_ wire.Slot, b wire.Batch, out *engine.Replies) {
	for blocks := b.Blocks(); ; {
		blk, ok := blocks.Next()
		if !ok {
			return
		}
		for cmds := blk.Commands(); ; {
			cmd, ok := cmds.Next()
			if !ok {
				break
			}
			out.Append(make([]byte, binary.LittleEndian.Uint32(cmd)))
		}
	}
}
func (pager) Query(dst, _ []byte) ([]byte, error) { return dst, nil }
func (pager) Snapshot() (engine.Snapshot, error)  { return pager{}, nil }
func (pager) WriteTo(io.Writer) (int64, error)    { return 0, nil }
func (pager) Release()                            {}
func (pager) Restore(io.Reader) error             { return nil }

func page(size int) []byte { return binary.LittleEndian.AppendUint32(nil, uint32(size)) }

// TestLargeResultsArrive checks that the client makes blocks small enough for their results to fit in a reply. This
// must also work when large results suddenly follow small ones.
func TestLargeResultsArrive(t *testing.T) {
	testutil.Slow(t)
	c := newClusterWith(t, 1, false, func(cfg *engine.Config) {
		cfg.NewStateMachine = func(wire.GroupID) engine.StateMachine { return pager{} }
	})
	cl, ctx := c.dial(), context.Background()
	for _, x := range []struct{ count, size int }{{1000, 16 << 10}, {20000, 0}, {1000, 16 << 10}, {20000, 1},
		{60, 512 << 10}, {2, 7 << 20}} {
		errs := make(chan error, x.count)
		for range x.count {
			go func() {
				p, err := cl.Do(ctx, page(x.size))
				if err == nil && len(p) != x.size {
					err = errors.New("another result")
				}
				errs <- err
			}()
		}
		bad := map[string]int{}
		for range x.count {
			if err := <-errs; err != nil {
				bad[err.Error()]++
			}
		}
		if len(bad) > 0 {
			t.Errorf("of %d results of %d bytes: %v", x.count, x.size, bad)
		}
	}
}

// TestResultTooLargeForAReply checks that a command whose result cannot fit in any reply fails with ErrResultLost
// instead of timing out.
func TestResultTooLargeForAReply(t *testing.T) {
	c := newClusterWith(t, 1, false, func(cfg *engine.Config) {
		cfg.NewStateMachine = func(wire.GroupID) engine.StateMachine { return pager{} }
	})
	cl := c.dial()
	if got, err := cl.Do(t.Context(), page(wire.SessionReplyBytesMax)); len(got) != wire.SessionReplyBytesMax {
		t.Errorf("the largest result arrives with %d bytes: %v", len(got), err)
	}
	_, err := cl.Do(context.Background(), page(wire.SessionReplyBytesMax+1))
	if !errors.Is(err, client.ErrResultLost) || !client.MayBeDone(err) {
		t.Errorf("%v", err)
	}
}

// A result that is too large, or a query of an unknown mode, must not fail other calls of the same client.
func TestOneCallCostsOthersNothing(t *testing.T) {
	c := newClusterWith(t, 1, false, func(cfg *engine.Config) {
		cfg.NewStateMachine = func(wire.GroupID) engine.StateMachine { return pager{} }
	})
	cl := c.dial()
	if _, err := cl.Query(t.Context(), nil, 3); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a query of mode 3: %v", err)
	}
	sizes := []int{3, 0, wire.SessionReplyBytesMax + 1, 1 << 20, 5}
	results := make(chan client.Result, len(sizes))
	if err := cl.Go(page(1), client.DoneFunc(func(*client.Result) { // a callback's commands share a block
		for _, size := range sizes {
			if err := cl.Go(page(size), client.DoneFunc(func(r *client.Result) {
				results <- client.Result{Err: r.Err, Reply: bytes.Clone(r.Reply), Slot: r.Slot}
			})); err != nil {
				results <- client.Result{Err: err}
			}
		}
	})); err != nil {
		t.Fatal(err)
	}
	for i, size := range sizes {
		if r := <-results; i == 2 && r.Err != client.ErrResultLost || i != 2 && (r.Err != nil || len(r.Reply) != size) {
			t.Errorf("a result of %d bytes arrives with %d: %v", size, len(r.Reply), r.Err)
		}
	}
}
