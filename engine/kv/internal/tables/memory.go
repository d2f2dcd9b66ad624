package tables

import (
	"sync/atomic"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// DefaultMemory is shared by the stores of a process that were given no budget.
var DefaultMemory = &upkeep.StoreMemory{Limit: 256 << 20}

// Buffers is the part of a budget that the write buffers of its stores share.
type Buffers struct {
	Limit int64

	Stores  atomic.Int64 // how many share Limit
	Used    atomic.Int64
	Flushes atomic.Int32 // buffers that are being written
}
