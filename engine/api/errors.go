package api

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// Errors returned by proposals and queries. ErrUnknown means that the commands may have been executed, or may still be
// executed later. Every other error means that they were not and never will be. Use errors.Is to test for them.
var (
	// ErrBusy is returned when a queue is full. Try again later.
	ErrBusy = errors.New("engine: busy")

	// ErrLogFull is returned when the log has reached its size limit because snapshots are failing or too slow. The
	// error text gives the reason. No command is accepted until a snapshot succeeds, so try again later. It also
	// matches ErrBusy.
	ErrLogFull error = &narrowError{"engine: the log is full", ErrBusy}

	// ErrDiskFull is returned when this node's disk is full or over quota and the node knows of no other leader. Try
	// again later.
	ErrDiskFull = errors.New("engine: disk full")

	// ErrTooManyFiles is returned when this node cannot open its next log file for lack of file descriptors and knows
	// of no other leader. Try again later.
	ErrTooManyFiles = errors.New("engine: too many files are open")

	// ErrExpired is returned when a request's timeout passed before its block was proposed or its query was run.
	ErrExpired = errors.New("engine: expired: the request timed out in the queue")

	// ErrNotLeader is returned when this node is not the group's leader. The error is a *NotLeaderError, which names
	// the leader if it is known.
	ErrNotLeader = errors.New("engine: not the leader")

	// ErrClosed is returned when the node has been closed or has failed.
	ErrClosed = errors.New("engine: node closed")

	// ErrAbandoned is returned by Node.Close when it gave up waiting for a state machine method or a callback. The
	// error names the call. The node is closed and has released its address and data directory, but the state machine
	// may be in use until that call returns.
	ErrAbandoned = errors.New("engine: closed without waiting for an application call that has not returned")

	// ErrSessionGone is returned when the session was closed, evicted or never opened.
	ErrSessionGone = errors.New("engine: session gone")

	// ErrInvalid is returned when a block is malformed, or its sequence numbers conflict with earlier blocks of its
	// session.
	ErrInvalid = errors.New("engine: invalid block")

	// ErrTooLarge is returned when a command or query exceeds a size limit defined in package wire.
	ErrTooLarge = errors.New("engine: too large")

	// ErrAuxiliary is returned by an auxiliary node, which has no state machine (see Config.Auxiliary).
	ErrAuxiliary = errors.New("engine: an auxiliary node keeps no state: use another node")

	// ErrQueryPanic is returned when StateMachine.Query panicked. The error contains the panic value, and the node logs
	// the stack trace. Other queries are not affected.
	ErrQueryPanic = errors.New("engine: the state machine panicked")

	// ErrRemoved is returned when the node has been removed from the group and receives no new slots.
	ErrRemoved = errors.New("engine: the node was removed from the cluster: use another node")

	// ErrUnknown is returned when the outcome of the commands is unknown: while they were in flight, this node lost
	// leadership or stopped, or the caller stopped waiting.
	ErrUnknown = errors.New("engine: outcome unknown")

	// ErrResultLost is returned when the command was executed but its result was dropped. Results are limited to
	// ResultsBytesMax per slot, and to wire.SessionReplyBytesMax per session or per block passed to ProposeBlock. The
	// engine sizes slots according to recent results, so this happens only when results grow suddenly. It also matches
	// ErrUnknown.
	ErrResultLost error = &narrowError{"engine: executed, but the result is lost: it exceeded the size limit for results", ErrUnknown}
)

// ErrMembers is returned when a membership change was rejected or abandoned and will never take effect. The error is a
// *MembersError, which gives the reason.
var ErrMembers = errors.New("engine: membership not changed")

// ErrTransfer is returned when leadership cannot be transferred to the given node. The error text gives the reason.
// Nothing has changed.
var ErrTransfer = errors.New("engine: leadership not transferred")

// narrowError is a special case of a more general error, which it wraps so that callers can test for either.
type narrowError struct {
	text string
	of   error
}

func (e *narrowError) Error() string { return e.text }

// Unwrap makes errors.Is find the general error.
func (e *narrowError) Unwrap() error { return e.of }

// NotLeaderError is returned by a node that is not the group's leader. It matches ErrNotLeader.
type NotLeaderError struct {
	Leader wire.NodeID // the last known leader, or 0 if unknown
	Addr   string      // the leader's address, or empty if unknown
}

func (e *NotLeaderError) Error() string {
	if e.Leader == 0 {
		return "engine: not the leader, the leader is not known"
	}
	return fmt.Sprintf("engine: not the leader, try node %d at %s", e.Leader, e.Addr)
}

// Is makes errors.Is(err, ErrNotLeader) true.
func (e *NotLeaderError) Is(target error) bool { return target == ErrNotLeader }

// MembersError explains why the membership was not changed. It matches ErrMembers.
type MembersError struct{ Reason string }

func (e *MembersError) Error() string { return ErrMembers.Error() + ": " + e.Reason }

// Is makes errors.Is(err, ErrMembers) true.
func (e *MembersError) Is(target error) bool { return target == ErrMembers }
