// Package upkeep defines what the engine does for its key-value store and for package typed, beyond the public interfaces.
package upkeep

import (
	"errors"
	"time"
)

// ErrStoreDeleted is wrapped by the error of a commit that failed because files of the store are gone. The store promises
// that everything applied is still readable, and that Apply, Query and Snapshot keep working without a commit.
var ErrStoreDeleted = errors.New("files were deleted")

// Machine is a state machine whose commands depend on the cluster's level. Whenever that rises, the leader marks batches
// with it until one of them has reached Apply; see wire.Batch.Level. The state machine must make the highest level that
// it has seen part of its state.
type Machine interface {
	// Upkeep returns the job that the leader must run, or nil if there is nothing to do. The engine calls it after each
	// slot and each Restore, so it must be cheap.
	Upkeep() Job
}

// Job runs on its own goroutine until the host returns an error. It must not access the state machine. It can run on
// several nodes at once.
type Job func(Host) error

// Host is a Job's access to its group.
type Host interface {
	Propose(cmd []byte) ([]byte, error)
	// Sleep returns an error if the job is no longer needed on this node.
	Sleep(d time.Duration) error
	// Now reads a monotonic clock.
	Now() time.Duration
}

// Wrapper is a state machine of package enginetest. It has the method StateHash even if the one that it wraps has none.
type Wrapper interface{ WrapsHasher() bool }
