package engine

import (
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/request"
)

// Errors returned by proposals and queries. ErrUnknown means that the commands may have been executed, or may still be
// executed later. Every other error means that they were not and never will be. Use errors.Is to test for them.
var (
	// ErrBusy is returned when a queue is full. Try again later.
	ErrBusy = request.ErrBusy

	// ErrLogFull is returned when the log has reached its size limit because snapshots are failing or too slow. The
	// error text gives the reason. No command is accepted until a snapshot succeeds, so try again later. It also
	// matches ErrBusy.
	ErrLogFull = request.ErrLogFull

	// ErrDiskFull is returned when this node's disk is full or over quota and the node knows of no other leader. Try
	// again later.
	ErrDiskFull = request.ErrDiskFull

	// ErrTooManyFiles is returned when this node cannot open its next log file for lack of file descriptors and knows
	// of no other leader. Try again later.
	ErrTooManyFiles = request.ErrTooManyFiles

	// ErrExpired is returned when a request's timeout passed before its block was proposed or its query was run.
	ErrExpired = request.ErrExpired

	// ErrNotLeader is returned when this node is not the group's leader. The error is a *NotLeaderError, which names
	// the leader if it is known.
	ErrNotLeader = request.ErrNotLeader

	// ErrClosed is returned when the node has been closed or has failed.
	ErrClosed = request.ErrClosed

	// ErrAbandoned is returned by Node.Close when it gave up waiting for a state machine method or a callback. The
	// error names the call. The node is closed and has released its address and data directory, but the state machine
	// may be in use until that call returns.
	ErrAbandoned = request.ErrAbandoned

	// ErrSessionGone is returned when the session was closed, evicted or never opened.
	ErrSessionGone = request.ErrSessionGone

	// ErrInvalid is returned when a block is malformed, or its sequence numbers conflict with earlier blocks of its
	// session.
	ErrInvalid = request.ErrInvalid

	// ErrTooLarge is returned when a command or query exceeds a size limit defined in package wire.
	ErrTooLarge = request.ErrTooLarge

	// ErrAuxiliary is returned by an auxiliary node, which has no state machine (see Config.Auxiliary).
	ErrAuxiliary = request.ErrAuxiliary

	// ErrQueryPanic is returned when StateMachine.Query panicked. The error contains the panic value, and the node logs
	// the stack trace. Other queries are not affected.
	ErrQueryPanic = request.ErrQueryPanic

	// ErrRemoved is returned when the node has been removed from the group and receives no new slots.
	ErrRemoved = request.ErrRemoved

	// ErrUnknown is returned when the outcome of the commands is unknown: while they were in flight, this node lost
	// leadership or stopped, or the caller stopped waiting.
	ErrUnknown = request.ErrUnknown

	// ErrResultLost is returned when the command was executed but its result was dropped. Results are limited to
	// ResultsBytesMax per slot, and to wire.SessionReplyBytesMax per session or per block passed to ProposeBlock. The
	// engine sizes slots according to recent results, so this happens only when results grow suddenly. It also matches
	// ErrUnknown.
	ErrResultLost = request.ErrResultLost
)

// NotLeaderError is returned by a node that is not the group's leader. It matches ErrNotLeader. Its fields are:
//
//	Leader wire.NodeID // the last known leader, or 0 if unknown
//	Addr   string      // the leader's address, or empty if unknown
type NotLeaderError = request.NotLeaderError

// ErrDiverged stops a node that disagrees with other members about a chosen value. The usual cause is a fault that the
// engine cannot tolerate, such as a member that voted from an outdated copy of its data directory (see docs/faults.md).
var ErrDiverged = replica.ErrDiverged
