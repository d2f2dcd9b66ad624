package kv

import (
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// KV is the key-value state machine. It implements engine.StateMachine and engine.Hasher. Like every state machine it
// is used by one goroutine, while another goroutine may write out a snapshot.
type KV struct {
	executor
	memory
}

var (
	_ engine.StateMachine = (*KV)(nil)
	_ engine.Hasher       = (*KV)(nil)
	_ engine.Foreseer     = (*KV)(nil)
)

// New returns an empty store.
func New() *KV {
	m := &KV{memory: *newMemory()}
	m.store, m.inMemory = &m.memory, &m.memory
	return m
}

// Apply implements engine.StateMachine.
func (m *KV) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	m.records.reuseSwept()
	m.applyBatch(s, b, out, m.applyBlock)
}

// plantNondeterminism implements the planted bugs that make a result depend on more than the command and the state.
func plantNondeterminism(result []byte) []byte {
	if plant.Is(plant.RandomInApply) && plant.OneIn(100) {
		return append(result, 0)
	}
	if plant.Is(plant.ClockInApply) && time.Now().UnixNano()/100%100 == 0 {
		return append(result, 0)
	}
	if plant.Is(plant.MapOrderInApply) {
		for k := range map[int]bool{0: true, 1: true, 2: true, 3: true} {
			if k == 0 {
				result = append(result, 0)
			}
			break
		}
	}
	return result
}
