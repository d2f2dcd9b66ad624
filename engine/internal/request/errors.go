package request

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// Package engine exports and documents these errors.
var (
	ErrBusy               = errors.New("engine: busy")
	ErrLogFull      error = &narrowError{"engine: the log is full", ErrBusy}
	ErrDiskFull           = errors.New("engine: disk full")
	ErrTooManyFiles       = errors.New("engine: too many files are open")
	ErrExpired            = errors.New("engine: expired: the request timed out in the queue")
	ErrNotLeader          = errors.New("engine: not the leader")
	ErrClosed             = errors.New("engine: node closed")
	ErrAbandoned          = errors.New("engine: closed without waiting for an application call that has not returned")
	ErrSessionGone        = errors.New("engine: session gone")
	ErrInvalid            = errors.New("engine: invalid block")
	ErrTooLarge           = errors.New("engine: too large")
	ErrAuxiliary          = errors.New("engine: an auxiliary node keeps no state: use another node")
	ErrQueryPanic         = errors.New("engine: the state machine panicked")
	ErrRemoved            = errors.New("engine: the node was removed from the cluster: use another node")
	ErrUnknown            = errors.New("engine: outcome unknown")
	ErrResultLost   error = &narrowError{"engine: executed, but the result is lost: it exceeded the size limit for results", ErrUnknown}
	ErrMembers            = errors.New("engine: membership not changed")
	ErrTransfer           = errors.New("engine: leadership not transferred")
)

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
