package request

import (
	"sync"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// Inflight tracks a proposed batch until all its clients have been answered. The group's event loop owns it until the
// slot is chosen, and the applier owns it after that.
type Inflight struct {
	Slot     wire.Slot
	Ballot   wire.Ballot
	Waiters  []api.Completion // one per block, in block order
	Blocked  []wire.SessionID // the clients that send nothing until they are answered
	Commands int              // number of commands that have arrived since the batch before
	Arrived  int64            // mean arrival time of the commands
	Proposed int64            // in nanotime
	Learned  int64
	Full     bool // more blocks were waiting than fit in the batch
}

// inflightPool recycles Inflight values. The loop takes them out and the applier returns them.
var inflightPool = sync.Pool{New: func() any { return new(Inflight) }}

// GetInflight returns an empty Inflight.
func GetInflight() *Inflight { return inflightPool.Get().(*Inflight) }

// PutInflight recycles f once all its clients have been answered.
func PutInflight(f *Inflight) {
	clear(f.Waiters)
	*f = Inflight{Waiters: f.Waiters[:0], Blocked: f.Blocked[:0]}
	inflightPool.Put(f)
}

// InProcess marks a Completion whose results need not fit in a frame.
type InProcess interface{ InProcess() }
