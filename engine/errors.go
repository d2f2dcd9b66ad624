package engine

import "github.com/paxbench/paxbench/engine/api"

// Errors of commands and queries. Package [api] says what each one means.
var (
	ErrBusy         = api.ErrBusy
	ErrLogFull      = api.ErrLogFull
	ErrDiskFull     = api.ErrDiskFull
	ErrTooManyFiles = api.ErrTooManyFiles
	ErrExpired      = api.ErrExpired
	ErrNotUpgraded  = api.ErrNotUpgraded
	ErrNotLeader    = api.ErrNotLeader
	ErrClosed       = api.ErrClosed
	ErrAbandoned    = api.ErrAbandoned
	ErrSessionGone  = api.ErrSessionGone
	ErrInvalid      = api.ErrInvalid
	ErrTooLarge     = api.ErrTooLarge
	ErrAuxiliary    = api.ErrAuxiliary
	ErrQueryPanic   = api.ErrQueryPanic
	ErrRemoved      = api.ErrRemoved
	ErrUnknown      = api.ErrUnknown
	ErrResultLost   = api.ErrResultLost
	ErrTransfer     = api.ErrTransfer
	ErrMembers      = api.ErrMembers
)

// MayBeDone reports whether a command that ended with err may have been executed: err is nil or matches ErrUnknown. If
// it returns false, it is safe to send the command again.
func MayBeDone(err error) bool { return api.MayBeDone(err) }

// ErrVersionRetired says that data is older than Config.StateMachineVersionMin; see [api.ErrVersionRetired].
var ErrVersionRetired = api.ErrVersionRetired

// ErrStoreFailed lets a DiskStateMachine stop its node; see [api.ErrStoreFailed].
var ErrStoreFailed = api.ErrStoreFailed

// ErrStoreLocked says that a DiskStateMachine's store is in use, and not damaged; see [api.ErrStoreLocked].
var ErrStoreLocked = api.ErrStoreLocked

// ErrDiverged says that the replicas of a group differ. It stops a node whose state is outvoted by a majority, or that
// disagrees with its peers about a chosen value. Reads, writes and backups return it while no majority has the same state.
// Its text gives the remedy.
var ErrDiverged = api.ErrDiverged
