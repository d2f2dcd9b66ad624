package api

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// Errors of commands and queries. Packages engine, client and kvclient return these same values, so test for them with
// errors.Is under any of their names. ErrUnknown means that the commands may have been executed, or may still be
// executed later. An error that does not match it means that they were not and never will be.
var (
	// ErrUnknown is returned when the outcome of the commands is unknown: while they were in flight, the node lost
	// leadership or stopped, no reply came in time, or the caller stopped waiting.
	ErrUnknown = errors.New("outcome unknown")

	// ErrResultLost is returned when the command was executed but its result was too large. If the results of a block
	// exceed wire.SessionReplyBytesMax, or a slot's results exceed ResultsBytesMax, the large ones are dropped. It can
	// also follow a change of leader, if results have suddenly grown and those in flight exceed that limit together. A
	// caller that built the block itself gets this error for the entire block. It also matches ErrUnknown, so that the
	// caller does not repeat the command.
	ErrResultLost error = &narrowError{"executed, but the result is lost: it exceeded the size limit for results",
		ErrUnknown}

	// ErrBusy is returned when a queue is full. Try again later.
	ErrBusy = errors.New("busy")

	// ErrLogFull is returned when the log has reached its size limit because snapshots are failing or too slow. The
	// error text gives the reason. No command is accepted until a snapshot succeeds, so try again later. A node's error
	// also matches ErrBusy. A client retries by itself, so its error matches client.ErrTimeout instead.
	ErrLogFull error = &narrowError{"the log is full", ErrBusy}

	// ErrDiverged says that the replicas of a group differ, and its text gives the remedy. It stops a node whose state is
	// outvoted by a majority, or that disagrees with its peers about a chosen value. Reads, writes and backups return it
	// while no majority has the same state.
	ErrDiverged = remedy.NewSentinel(remedy.Diverged, "the replicas have diverged")

	// ErrDiskFull is returned when disks are full or over quota, and no node is known that can take the request. Try
	// again later.
	ErrDiskFull = errors.New("disk full")

	// ErrTooManyFiles is like ErrDiskFull, for nodes that are out of file descriptors.
	ErrTooManyFiles = errors.New("too many files are open")

	// ErrExpired is returned when a request's timeout passed before its block was proposed or its query was run.
	ErrExpired = errors.New("the request expired in the queue")

	// ErrNotLeader is returned by a method that only the group's leader serves. In package engine the error is a
	// *NotLeaderError, which names the leader if it is known.
	ErrNotLeader = errors.New("not the leader")

	// ErrClosed is returned when the node or the client that was called has been closed or has failed.
	ErrClosed = errors.New("the node or the client is closed")

	// ErrSessionGone is returned when the session was closed, evicted or never opened.
	ErrSessionGone = errors.New("session gone")

	// ErrInvalid is returned when a request is malformed, or a block's sequence numbers conflict with earlier blocks of
	// its session.
	ErrInvalid = errors.New("invalid request")

	// ErrTooLarge is returned when a command, a query or an answer exceeds a size limit defined in package wire.
	ErrTooLarge = errors.New("too large")

	// ErrRemoved is returned when the node has been removed from the group and receives no new slots.
	ErrRemoved = errors.New("the node was removed from the cluster: use another node")

	// ErrAuxiliary is returned by an auxiliary node, which has no state machine (see Config.Auxiliary).
	ErrAuxiliary = errors.New("engine: an auxiliary node keeps no state: use another node")

	// ErrQueryPanic is returned when StateMachine.Query panicked. The error contains the panic value, and the node logs
	// the stack trace. Other queries are not affected.
	ErrQueryPanic = errors.New("engine: the state machine panicked")

	// ErrAbandoned is returned by Node.Close when it gave up waiting for a state machine method or a callback. The
	// error names the call. The node is closed and has released its address and data directory, but the state machine
	// may be in use until that call returns.
	ErrAbandoned = errors.New("engine: closed without waiting for an application call that has not returned")
)

// MayBeDone reports whether a command that ended with err may have been executed: err is nil or matches ErrUnknown. If
// it returns false, it is safe to send the command again.
func MayBeDone(err error) bool { return err == nil || errors.Is(err, ErrUnknown) }

// ErrMembers is returned when a membership change was rejected or abandoned and will never take effect. The error is a
// *MembersError, which gives the reason.
var ErrMembers = errors.New("engine: membership not changed")

// ErrVersionRetired is returned for a log, a snapshot, a store or a backup of a state machine version below
// Config.StateMachineVersionMin. None of it was executed, and an earlier build can still use it.
var ErrVersionRetired = errors.New("the data is too old for this build")

// ErrNotUpgraded is returned for a request that an older build would execute differently, as long as a member may run one.
// The request was not executed.
var ErrNotUpgraded = errors.New("every member must run the current build for this: finish the upgrade first")

// ErrStoreFailed lets a DiskStateMachine stop its node from Query or from a snapshot's WriteTo, whose errors otherwise
// fail only that call. Return an error that wraps it if the store is damaged or unreadable.
var ErrStoreFailed = errors.New("engine: the store has failed")

// ErrStoreLocked is wrapped by the error of DiskStateMachine.Open if another process has the store open. The engine
// then leaves the store alone. It takes any other error of Open for damage, unless that error is transient or a denied
// permission.
var ErrStoreLocked = errors.New("engine: the store is in use by another process")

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
