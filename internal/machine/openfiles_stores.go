package machine

import (
	"go.uber.org/atomic"
)

// This file divides the limit between the stores on disk and everything that accepts clients.

const (
	tablesMax     = 2000
	filesPerStore = 2 // open for as long as the store is: its directory and its manifest

	// TableWriters is how many tables all stores together may be writing beyond TableFiles.
	TableWriters = 16
)

var stores atomic.Int32

// ReserveForStores notes that n stores were opened, or closed if n is negative.
func ReserveForStores(n int32) { stores.Add(n) }

// TableFiles returns how many tables all stores together may keep open.
func TableFiles() int {
	return max(0, min(tablesMax, (FileLimit()-filesPerStore*int(stores.Load()))/3))
}

// FilesReserved returns how many descriptors clients must leave to the stores. It includes the tables that are open already,
// because a client could take each one's descriptor when a compaction replaces it.
func FilesReserved() int {
	n := int(stores.Load())
	if n == 0 {
		return 0
	}
	return TableFiles() + min(6*n, 2*TableWriters) // a flush and two compactions each write one file and briefly open another
}

// FilesAvailable returns the limit without the descriptors that are reserved for the stores.
func FilesAvailable() int { return FileLimit() - FilesReserved() }
