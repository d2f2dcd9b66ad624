package host

import (
	"errors"
	"time"
)

// This file delays the syncs of child processes, whatever their language, and without privileges.
//
// A seccomp filter suspends each system call that makes data durable, and reports it to a supervisor, which lets it
// continue after the delay. The child makes the real call itself, so its process ID, CPU time and errors are as usual.
// This needs Linux 5.19.
//
// A filter cannot see the flags of a descriptor, and suspending every write would slow the sockets too. So for a file
// with O_SYNC or O_DSYNC, the open is delayed. That is exact if the file is written once and closed. SyncFiles finds
// the files that stay open, whose writes escape.

// ErrSlowDiskRefused means that this system cannot delay syncs.
var ErrSlowDiskRefused = errors.New("seccomp's user notification is not available")

// SyncCounts describes the calls that a SlowDisk has delayed.
type SyncCounts struct {
	Calls int64
	Held  time.Duration // in total, from the supervisor's receipt of each call to its release
}
