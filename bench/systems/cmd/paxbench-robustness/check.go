package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/kv"
)

// The model has one revision for the whole store, which a history does not have. Each key is therefore checked as a
// store of its own, in which the revision is the key's version plus one.
const modelKey = "key"

// operation is a put or a get.
type operation struct {
	history.Op
	invoke, end int64
	unknown     bool
}

// recorded holds the operations of a history file.
type recorded struct {
	keys      map[uint64][]operation
	versioned bool // the results include the keys' versions
	fresh     bool // the keys were unwritten at the start
	stale     int  // reads that were allowed to be stale
}

func read(src io.Reader) (*recorded, error) {
	r, err := history.NewReader(src)
	if err != nil {
		return nil, err
	}
	h := &recorded{keys: map[uint64][]operation{}, versioned: r.Head.SM != history.Registers, fresh: r.Head.Fresh}
	tail, err := r.All(func(c *history.Call) error {
		if c.Kind == history.Stale {
			h.stale += len(c.Ops)
			return nil
		}
		for _, o := range c.Ops {
			if o.Kind != kv.OpPut && o.Kind != kv.OpGet {
				return errors.New("the history has operations other than put and get")
			}
			h.keys[o.Key] = append(h.keys[o.Key], operation{o, c.Invoke, c.Return, c.Unknown})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for key, ops := range h.keys {
		// Operations sent after the cut may be missing, so a result that arrived after it proves nothing.
		for i := range ops {
			ops[i].unknown = ops[i].unknown || ops[i].end >= tail.Cut
		}
		h.keys[key] = slices.DeleteFunc(ops, func(o operation) bool {
			return o.invoke >= tail.Cut || o.unknown && o.Kind == kv.OpGet
		})
	}
	return h, nil
}

type verdict struct {
	ops, ok, undecided int
	violated           []uint64
}

func (h *recorded) check(limit time.Duration) (v verdict) {
	for _, key := range slices.Sorted(maps.Keys(h.keys)) {
		ops := h.keys[key]
		if !h.versioned {
			ops = withoutUnseen(ops)
		}
		v.ops += len(ops)
		switch porcupine.CheckOperationsTimeout(h.model(ops), translate(ops), limit) {
		case porcupine.Ok:
			v.ok++
		case porcupine.Illegal:
			v.violated = append(v.violated, key)
		default:
			v.undecided++
		}
	}
	return v
}

// withoutUnseen drops the writes with an unknown outcome that no read returned. Without versions they cannot change the
// verdict, and each one doubles the search.
func withoutUnseen(ops []operation) []operation {
	seen := map[history.Value]bool{}
	for _, o := range ops {
		seen[o.Value] = true
	}
	return slices.DeleteFunc(ops, func(o operation) bool { return o.unknown && !seen[o.Arg] })
}

// model returns etcd's deterministic model for one key. A write with an unknown outcome never returns, so the search
// can put it last if it did not take effect.
func (h *recorded) model(ops []operation) porcupine.Model {
	m := model.DeterministicModel([]string{modelKey})
	initial := m.Init().(model.EtcdState)
	if !h.fresh {
		initial = before(initial, ops)
	}
	m.Init = func() any { return initial }
	m.Step = func(state, request, response any) (bool, any) {
		next, expected := state.(model.EtcdState).Step(request.(model.EtcdRequest))
		if !h.versioned {
			expected = withoutRevisions(expected)
		}
		return model.Match(response.(model.MaybeEtcdResponse), expected), next
	}
	return m
}

// before returns the state in which a key was before the recording began. Its version is the lowest that the results
// imply, and its value is the one that reads of that version returned.
func before(s model.EtcdState, ops []operation) model.EtcdState {
	version, value := uint64(math.MaxUint64), history.None
	for _, o := range ops {
		switch {
		case o.unknown:
		case o.Kind == kv.OpGet && o.Version <= version:
			version, value = o.Version, o.Value
		case o.Kind == kv.OpPut && o.Version-1 < version:
			version, value = o.Version-1, history.None
		}
	}
	if version > 0 && version < math.MaxUint64 {
		s.Revision = int64(version) + 1
		s.KeyValues[0] = &model.ValueRevision{Value: valueOf(value), ModRevision: s.Revision, Version: int64(version)}
	}
	return s
}

func withoutRevisions(r model.MaybeEtcdResponse) model.MaybeEtcdResponse {
	if r.Revision = 1; r.Range != nil {
		for i := range r.Range.KVs {
			r.Range.KVs[i].ModRevision, r.Range.KVs[i].Version = 1, 0
		}
	}
	return r
}

func valueOf(v history.Value) model.ValueOrHash {
	return model.ValueOrHash{Value: fmt.Sprintf("%x/%d", v.Bits, v.Size)}
}

// translate converts operations to the model's requests and responses.
func translate(ops []operation) (out []porcupine.Operation) {
	for _, o := range ops {
		var request model.EtcdRequest
		response := model.MaybeEtcdResponse{EtcdResponse: model.EtcdResponse{Revision: int64(o.Version) + 1}}
		if o.Kind == kv.OpPut {
			request = model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{
				{Type: model.PutOperation, Put: model.PutOptions{Key: modelKey, Value: valueOf(o.Arg)}}}}}
			response.Txn = &model.TxnResponse{Results: []model.EtcdOperationResult{{}}}
		} else {
			request = model.EtcdRequest{Type: model.Range,
				Range: &model.RangeRequest{RangeOptions: model.RangeOptions{Start: modelKey}}}
			response.Range = &model.RangeResponse{KVs: []model.KeyValue{}}
			if o.Status == kv.StatusOK {
				response.Range.Count, response.Range.KVs = 1, []model.KeyValue{{Key: modelKey,
					ValueRevision: model.ValueRevision{Value: valueOf(o.Value), ModRevision: response.Revision,
						Version: int64(o.Version)}}}
			}
		}
		if o.unknown {
			o.end, response = math.MaxInt64, model.MaybeEtcdResponse{Persisted: true} // this matches any response
		}
		out = append(out, porcupine.Operation{Input: request, Output: response, Call: o.invoke, Return: o.end})
	}
	return out
}
