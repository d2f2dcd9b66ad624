package request

import (
	"errors"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// testHost records the routed queries, and redirects clients to node 2.
type testHost struct{ routed []*Query }

func (*testHost) Leader() wire.NodeID                { return 2 }
func (*testHost) Epoch() wire.Ballot                 { return 9 }
func (*testHost) Addr(wire.NodeID) string            { return "b:1" }
func (*testHost) Missing() uint32                    { return wire.MissingFiles }
func (h *testHost) Resume(*ReadBatch)                {}
func (h *testHost) Route(q *Query, _ wire.QueryMode) { h.routed = append(h.routed, q) }

type errorList []error

func (l *errorList) CommandDone(r *api.CommandResult) { *l = append(*l, r.Err) }

// TestQueriesShareABlockUntilSealed checks that no query joins a block after its read index may have been taken, which
// would make the query stale. It also checks the limit, and that failed queries give their charge back.
func TestQueriesShareABlockUntilSealed(t *testing.T) {
	h := &testHost{}
	tracker := NewTracker(h, 2*ItemBytes, nil)
	var outcomes errorList
	ask := func() error { return tracker.GoQuery([]byte("k"), wire.QueryLinearizable, &outcomes) }
	if err := errors.Join(ask(), ask()); err != nil || len(h.routed) != 1 {
		t.Fatalf("two queries: %d blocks, %v", len(h.routed), err)
	}
	h.routed[0].Seal()
	if err := ask(); err != nil || len(h.routed) != 2 || h.routed[0].Count != 2 {
		t.Fatalf("after sealing: %d blocks, %v", len(h.routed), err)
	}
	h.routed[1].Seal()
	if err := ask(); err != api.ErrBusy {
		t.Errorf("beyond the limit: %v", err)
	}
	for _, q := range h.routed {
		q.Fail(tracker, wire.StatusNotLeader)
	}
	var redirect *api.NotLeaderError
	if len(outcomes) != 3 || !errors.As(outcomes[2], &redirect) ||
		*redirect != (api.NotLeaderError{Leader: 2, Addr: "b:1"}) {
		t.Errorf("outcomes: %v", outcomes)
	}
	if n := tracker.Bytes(); n != 0 {
		t.Errorf("%d bytes still count as pending", n)
	}
}
