package engine

import (
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/replica"
)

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

// ErrDiverged stops a node that disagrees with other members about a chosen value. The usual cause is a fault that the
// engine cannot tolerate, such as a member that voted from an outdated copy of its data directory (see
// docs/reference/faults.md).
var ErrDiverged = replica.ErrDiverged
