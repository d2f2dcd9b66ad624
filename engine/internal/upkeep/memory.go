package upkeep

import (
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
)

// Budgeted is a store on disk whose caches and write buffers draw on the node's memory budget.
type Budgeted interface {
	// UseMemory is called before Open. All stores of a node get the same value.
	UseMemory(*StoreMemory)
}

// Wakeable is a store that may have to commit or free memory while it is idle, because other stores need the memory.
type Wakeable interface {
	// UseWakeup is called before the first write. wake does not block, and makes the applier call WriteBufferFull soon.
	UseWakeup(wake func())
}

// StoreMemory is the part of a node's memory budget that its stores share.
type StoreMemory struct {
	Limit  int64 // bytes for all stores together, inside and outside Go's heap
	Stores int   // the number of stores that share them

	Used aligned.Int64 // the bytes in use, which the stores keep current
}

// StoreBytes is the memory that an open store needs even if it is idle. The stores keep to their Limit only if these
// bytes add up to at most three quarters of it.
const StoreBytes = 256 << 10

// Watched is a store that keeps recent changes for its watches.
type Watched interface {
	// UseWatchMemory is called before any other method. All stores of a node share the part.
	UseWatchMemory(*budget.Part)
}
