package apply

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// testHost is the surroundings of an applier under test. The embedded interface covers the calls that must not happen.
type testHost struct {
	Host
	leaseHolds bool
	confirmed  []*request.Query
}

func (*testHost) Now() int64                    { return 1 }
func (*testHost) Schedule()                     {}
func (*testHost) Record(int64)                  {}
func (*testHost) Epoch() wire.Ballot            { return 0 }
func (*testHost) LeaseFrom() wire.Slot          { return 0 }
func (h *testHost) LeaseHolds(wire.Ballot) bool { return h.leaseHolds }
func (h *testHost) Confirm(q *request.Query)    { h.confirmed = append(h.confirmed, q) }

// requestHost puts every query on the testHost's list of queries to confirm.
type requestHost struct{ *testHost }

func (requestHost) Leader() wire.NodeID                        { return 0 }
func (requestHost) Addr(wire.NodeID) string                    { return "" }
func (requestHost) Missing() uint32                            { return 0 }
func (h requestHost) Resume(*request.ReadBatch)                {}
func (h requestHost) Route(q *request.Query, _ wire.QueryMode) { h.Confirm(q) }

type keeperHost struct{ snapshotter.Host }

func (keeperHost) Now() int64                { return 1 }
func (keeperHost) LogBytes() int64           { return 0 }
func (keeperHost) Stopping() <-chan struct{} { return nil }

// counter is a state machine whose results and answers are the number of commands that it has executed.
type counter struct {
	api.StateMachine
	n    byte
	gate func() // if set, called at the start of Apply
}

func (m *counter) Apply(_ wire.Slot, b wire.Batch, out *api.Replies) {
	if m.gate != nil {
		m.gate()
	}
	for range b.Commands() {
		m.n++
		out.Append([]byte{m.n})
	}
}

func (m *counter) Query(dst, _ []byte) ([]byte, error) { return append(dst, m.n), nil }

func newTestApplier(h *testHost, sm api.StateMachine) *Applier {
	log := slog.New(slog.DiscardHandler)
	return New(Config{
		Requests: request.NewTracker(requestHost{h}, 1<<20, nil), Log: log, Latency: h,
		Snapshots: snapshotter.New(snapshotter.Config{First: 1 << 30, Every: 1 << 30, EveryMax: 1 << 30, Log: log}, keeperHost{}),
	}, h, sm)
}

// chosen returns slot s, which holds one block with the given number of commands.
func chosen(t *testing.T, s wire.Slot, id wire.SessionID, commands int) paxos.Chosen {
	blk := wire.AppendBlockHeader(nil, id, 1, 0, commands, commands)
	blk = append(blk, make([]byte, commands)...)
	enc := make([]byte, wire.BatchHeaderSize)
	wire.PutBatchHeader(enc, wire.BatchBlocks, wire.CompressNone, 1, commands, len(blk), len(blk))
	frame := wire.GetCopy(append(enc, blk...))
	value, err := wire.ParseBatch(frame.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	return paxos.Chosen{Slot: s, Value: value, Frame: frame}
}

// choose queues such a slot, with a client that waits for it. The reply is stored in the result.
func choose(t *testing.T, a *Applier, s wire.Slot, id wire.SessionID, commands int) *wire.Reply {
	reply, f := new(wire.Reply), request.GetInflight()
	f.Waiters = append(f.Waiters, api.CompletionFunc(func(r *api.Result) {
		*reply = r.Reply
		reply.Results = bytes.Clone(r.Results)
	}))
	a.Chosen(chosen(t, s, id, commands), f)
	return reply
}

// answers records the answers to queries.
type answers []byte

func (l *answers) Answered(a *wire.Answer, _ string) { *l = append(*l, a.Body...) }

// TestRetryIsExecutedOnce checks that a block that is chosen twice runs once, and that both clients get its result.
func TestRetryIsExecutedOnce(t *testing.T) {
	sm := &counter{}
	a := newTestApplier(&testHost{}, sm)
	opened := choose(t, a, 1, 0, 0)
	a.Step()
	first, retry := choose(t, a, 2, opened.Session, 1), choose(t, a, 3, opened.Session, 1)
	a.Step()
	if sm.n != 1 || !bytes.Equal(first.Results, []byte{1, 1}) || !bytes.Equal(retry.Results, first.Results) {
		t.Errorf("%d commands executed; replies %+v and %+v", sm.n, first, retry)
	}
	if skipped, _ := a.Skips.Of(2, 2); a.Applied() != 3 || a.Backlog() != 0 || len(skipped[3]) != 1 {
		t.Errorf("slot %d applied, backlog %d, skipped %v", a.Applied(), a.Backlog(), skipped)
	}
	got := []uint64{a.Count.Slots.Load(), a.Count.Blocks.Load(), a.Count.Commands.Load(), a.Count.Repeats.Load()}
	if !slices.Equal(got, []uint64{3, 3, 1, 1}) {
		t.Errorf("slots, blocks, commands and repeats: %v", got)
	}
	a.Skips.Trim(3)
	if skipped, _ := a.Skips.Of(2, 2); skipped != nil {
		t.Errorf("the table of skipped blocks outlives the log: %v", skipped)
	}
}

// TestLeaseQuery checks that a lease read waits for its slot, and goes to a quorum if the lease has ended.
func TestLeaseQuery(t *testing.T) {
	for _, holds := range []bool{true, false} {
		h := &testHost{leaseHolds: holds}
		a := newTestApplier(h, &counter{})
		var got answers
		a.LeaseQuery(&request.Query{To: &got, From: 1})
		a.Step()
		choose(t, a, 1, 0, 7)
		a.Step()
		if holds != slices.Equal(got, answers{7}) || holds != (len(h.confirmed) == 0) || !holds && len(got) > 0 {
			t.Errorf("lease holds: %v; answers %v, %d sent to a quorum", holds, got, len(h.confirmed))
		}
	}
}

// emptyFails is a counter whose queries fail until it has executed a command.
type emptyFails struct{ counter }

func (m *emptyFails) Query(dst, req []byte) ([]byte, error) {
	if m.n == 0 {
		return nil, errors.New("not found")
	}
	return m.counter.Query(dst, req)
}

type commandResult struct{ api.CommandResult }

func (r *commandResult) CommandDone(got *api.CommandResult) { r.CommandResult = *got }

// TestLapsedLeaseLeavesNoTrace checks that a query that was read under a lease that had ended gets the answer of its
// second reading. The error of the first is as stale as its result would be.
func TestLapsedLeaseLeavesNoTrace(t *testing.T) {
	h, got := &testHost{}, &commandResult{}
	a := newTestApplier(h, &emptyFails{})
	if err := a.requests.GoQuery(nil, wire.QueryLinearizable, got); err != nil {
		t.Fatal(err)
	}
	h.confirmed[0].Seal()
	a.LeaseQuery(h.confirmed[0])
	choose(t, a, 1, 0, 1)
	a.Step()
	a.Reads(&request.ReadBatch{Queries: h.confirmed[1:], Slot: 1})
	if a.Step(); got.Err != nil || got.Slot != 1 {
		t.Errorf("answered at slot %d with the error %v", got.Slot, got.Err)
	}
}

// TestStateSkipsTheBacklog checks that a request for the state is answered between two slots once it has waited for a
// while. An operator needs the status most when the state machine is far behind.
func TestStateSkipsTheBacklog(t *testing.T) {
	t.Parallel()
	sm := &counter{}
	a := newTestApplier(&testHost{}, sm)
	for s := range wire.Slot(10) {
		choose(t, a, s+1, 0, 1)
	}
	got := make(chan *State, 1)
	sm.gate = func() {
		sm.gate = nil
		a.Status.ReadState(func(st *State, _ string) { got <- st })
		for !a.Status.urgent.Load() && len(got) == 0 {
			time.Sleep(time.Millisecond)
		}
	}
	a.Step()
	if st := <-got; st == nil || st.Applied != 1 {
		t.Errorf("state %+v, want the one after slot 1", st)
	}
}
