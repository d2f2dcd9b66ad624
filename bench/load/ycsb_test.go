package load

import (
	"errors"
	"math"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/wire"
)

// storeTarget executes everything at once on a real store.
type storeTarget struct {
	store *kv.KV
	slot  wire.Slot
	asked int
}

func (s *storeTarget) NewBlock() Block { return &discardBlock{} }
func (s *storeTarget) Close() error    { return nil }

func (s *storeTarget) Submit(block Block, done Completion) error {
	b := block.(*discardBlock)
	batch := wire.Run(append(wire.AppendBlockHeader(nil, 1, 1, 0, b.count, len(b.bytes)), b.bytes...), 1, b.count)
	var out engine.Replies
	out.Reset(batch)
	s.slot++
	s.store.Apply(s.slot, batch, &out)
	done.Complete(&Reply{Slot: s.slot, Results: wire.Questions(out.Block(0))})
	return nil
}

func (s *storeTarget) Call(cmd []byte, done Completion) error {
	return s.Submit(&discardBlock{wire.AppendCommand(nil, cmd), 1}, done)
}

func (s *storeTarget) Query(req []byte, _ ReadMode, done Completion) error {
	s.asked++
	answer, err := s.store.Query(nil, req)
	if err == nil {
		done.Complete(&Reply{Result: answer})
	}
	return err
}

// runYCSB fills a store except for one key, runs 2,000 operations, and audits the store.
func runYCSB(t *testing.T, name string, api API, missing uint32) (*Result, *storeTarget) {
	s := &storeTarget{store: kv.New()}
	c := Config{YCSB: name, API: api, Clients: 2, Workers: 1, Inflight: 16, Keys: 200, Ops: 2000, Seed: 1}
	filled, err := Fill(t.Context(), c, []Target{s}, func(key uint32) bool { return key == missing })
	if err != nil {
		t.Fatal(err)
	}
	r, err := Run(t.Context(), c, []Target{s, s})
	if err != nil {
		t.Fatal(err)
	}
	if err := filled.Merge(r.Ledger); err != nil {
		t.Fatal(err)
	}
	f, err := filled.Audit(func(req []byte) ([]byte, error) { return s.store.Query(nil, req) })
	if err != nil || !f.OK() || f.Foreign > 0 {
		t.Errorf("%s: %+v, %v", name, f, err)
	}
	return r, s
}

// TestYCSB checks each workload's mix against what the store received, and that the audit covers its writes.
func TestYCSB(t *testing.T) {
	for name, want := range map[string]struct {
		read                      string
		queries, updates, inserts float64
	}{
		"ycsb-a": {"read", 1000, 1000, 0}, "ycsb-b": {"read", 1900, 100, 0}, "ycsb-c": {"read", 2000, 0, 0},
		"ycsb-d": {"read", 1900, 0, 100}, "ycsb-e": {"scan", 1900, 0, 100}, "ycsb-f": {"read", 2000, 1000, 0},
	} {
		for _, api := range []API{APIBlock, APICall} {
			r, s := runYCSB(t, name, api, noKey)
			near := func(got uint64, want float64) bool { return math.Abs(float64(got)-want) <= 3*math.Sqrt(want) }
			if w := r.Streams[0]; name == "ycsb-f" && w.AfterRead != w.Ops || name != "ycsb-f" && w.AfterRead != 0 {
				t.Errorf("%s: %d of %d writes continued a read", name, w.AfterRead, w.Ops)
			}
			k, reads := r.Lookups, r.Classes[Class{Name: want.read}].TotalCount()
			if !near(uint64(s.asked), want.queries) || !near(k.Updates, want.updates) || !near(k.Inserts, want.inserts) ||
				uint64(reads)+k.Updates+k.Inserts != 2000 || k.Misses+r.Ledger.Rejected > 0 {
				t.Errorf("%s, %s: %d queries, %d reads, %+v, %q", name, api, s.asked, reads, k, r.Ledger.Rejections)
			}
		}
	}
	for _, missing := range []uint32{50, 199} {
		if r, _ := runYCSB(t, "ycsb-e", APICall, missing); r.Ledger.Rejected == 0 {
			t.Errorf("no scan missed key %d", missing)
		}
	}
}

// TestWorkloadContinues checks that a later slice repeats neither the inserts nor the numbers of an earlier one.
func TestWorkloadContinues(t *testing.T) {
	first, s := runYCSB(t, "ycsb-d", APICall, noKey)
	c := first.Config
	c.Series, c.From = 1, first.Reached
	r, err := Run(t.Context(), c, []Target{s, s})
	if err != nil {
		t.Fatal(err)
	}
	if r.Lookups.Updates != 0 || r.Lookups.Inserts == 0 || r.Reached.Seq < 2000 {
		t.Errorf("%+v, %+v", r.Lookups, r.Reached)
	}
}

// TestWorkloadMistake checks that a mistake in Check is an error, and not a safety violation of the cluster.
func TestWorkloadMistake(t *testing.T) {
	c := Config{SM: Null, Clients: 1, Inflight: 1, Ops: 10, Workload: &workload.Workload{
		Next:  func(_ *workload.Client, op *workload.Op) { op.Request = kv.AppendPut(op.Request, []byte("k"), nil) },
		Check: func(op *workload.Op, _ []byte) error { op.Again = true; return nil },
	}}
	if _, err := Run(t.Context(), c, []Target{&storeTarget{store: kv.New()}}); !errors.Is(err, workload.ErrInvalidOp) {
		t.Errorf("got %v", err)
	}
}
