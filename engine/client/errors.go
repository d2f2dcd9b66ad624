package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// Errors of commands and queries. They are the same values as in package engine, and package [api] says what each one
// means. Unless errors.Is(err, ErrUnknown) is true, the command was not executed and never will be.
var (
	ErrUnknown      = api.ErrUnknown
	ErrResultLost   = api.ErrResultLost
	ErrBusy         = api.ErrBusy
	ErrClosed       = api.ErrClosed
	ErrDiskFull     = api.ErrDiskFull
	ErrTooManyFiles = api.ErrTooManyFiles
	ErrLogFull      = api.ErrLogFull
	ErrDiverged     = api.ErrDiverged
	ErrSessionGone  = api.ErrSessionGone
	ErrInvalid      = api.ErrInvalid
	ErrTooLarge     = api.ErrTooLarge
	ErrRemoved      = api.ErrRemoved   // only from a Node; a Client finds another node instead
	ErrNotLeader    = api.ErrNotLeader // only from a Node; a Client finds another node instead
)

// Errors that only a client returns.
var (
	// ErrFoundedAnew means that the cluster UUID has changed since Dial. Either the cluster was recovered as a new
	// cluster, or a different cluster now uses its addresses. The client reports it only when the old cluster has no
	// majority left. The new cluster may lack commands that were acknowledged earlier. Call Dial again to connect to
	// it. A client behind a load balancer may get ErrTimeout instead.
	ErrFoundedAnew = errors.New("client: the cluster UUID has changed since Dial: " +
		"the cluster was recovered as a new cluster, or a different cluster uses its addresses; dial again")

	// ErrTimeout means that, within the timeout, the client found no leader or every leader refused the request.
	ErrTimeout = errors.New("client: timeout")

	// ErrNoLeader means that the client found no leader, usually because no majority of the nodes can communicate. It
	// is returned together with ErrTimeout, because the client searches until the timeout.
	ErrNoLeader = errors.New("client: no leader found")

	// ErrWrongCluster means that the nodes at the configured addresses have a different cluster ID.
	ErrWrongCluster = errors.New("client: another cluster is at this address")

	// ErrVersion means that the nodes use a different protocol version.
	ErrVersion = errors.New("client: the cluster uses a different protocol version")

	// ErrCertificate means that the nodes require a certificate, and the client's is missing or was rejected. The error
	// text gives the reason.
	ErrCertificate = errors.New("client: the cluster does not accept this client's certificate")

	// ErrForbidden means that the client's certificate does not allow the request.
	ErrForbidden = errors.New("client: the certificate does not allow this")
)

// logFullError is a node's reason for ErrLogFull. It does not match ErrBusy, because the client has retried.
type logFullError string

func (e logFullError) Error() string        { return ErrLogFull.Error() + ": " + string(e) }
func (e logFullError) Is(target error) bool { return target == ErrLogFull }

// QueryError is an error that the state machine returned for a query. Only the error's text crosses the network. A
// QueryError matches ErrInvalid in errors.Is. It also matches any error with the same text, so a service and its
// clients can share sentinel errors.
type QueryError struct {
	Text string // at most 4 KiB
}

// queryErrorBytes is the maximum length of QueryError.Text.
const queryErrorBytes = 4 << 10

func newQueryError(text []byte) error {
	if len(text) == 0 {
		return ErrInvalid // the node itself refused the query because the group does not exist
	}
	why := string(text[:min(len(text), queryErrorBytes)])
	if rest, ok := strings.CutPrefix(why, ErrDiverged.Error()); ok { // clients of v0.9.0 would reject a status of its own
		return fmt.Errorf("%w%s", ErrDiverged, rest)
	}
	return &QueryError{why}
}

func (e *QueryError) Error() string { return fmt.Sprintf("%v: %.200s", ErrInvalid, e.Text) }

// Is reports whether target is ErrInvalid or has the same text as the state machine's error. A panic in Query matches
// engine.ErrQueryPanic. The errors that say why a request has failed never match by text, or a state machine's own "busy"
// would make the caller retry.
func (e *QueryError) Is(target error) bool {
	switch target {
	case ErrUnknown, ErrBusy, ErrClosed, ErrDiskFull, ErrTooManyFiles, ErrLogFull, ErrSessionGone, ErrTooLarge, ErrNotLeader:
		return false
	}
	return target == ErrInvalid || target.Error() == e.Text ||
		target == api.ErrQueryPanic && strings.HasPrefix(e.Text, target.Error())
}

// MayBeDone reports whether a command that ended with err may have been executed: err is nil or matches ErrUnknown. It
// is the same function as engine.MayBeDone.
func MayBeDone(err error) bool { return api.MayBeDone(err) }

// statusError returns the error for a reply status, or nil for StatusOK.
func statusError(s wire.Status) error {
	switch s {
	case wire.StatusOK:
		return nil
	case wire.StatusNotLeader:
		return ErrNotLeader
	case wire.StatusBusy:
		return ErrBusy
	case wire.StatusDiskFull:
		return ErrDiskFull
	case wire.StatusExpired:
		return errLateQueued
	case wire.StatusClosed:
		return fmt.Errorf("%w: the node is stopping", ErrNotLeader)
	case wire.StatusSessionGone:
		return ErrSessionGone
	case wire.StatusInvalid:
		return ErrInvalid
	case wire.StatusTooLarge:
		return ErrTooLarge
	case wire.StatusForbidden:
		return ErrForbidden
	}
	return ErrUnknown
}

// These errors are created once, because every command of a failed block receives one.
var (
	errLateUnsent         = fmt.Errorf("%w: not sent in time", ErrTimeout)
	errLateNoLeader       = fmt.Errorf("%w: not sent in time: %w", ErrTimeout, ErrNoLeader)
	errLateQueued         = fmt.Errorf("%w: %w", ErrTimeout, api.ErrExpired)
	errLateRefused        = fmt.Errorf("%w: refused on every attempt", ErrTimeout)
	errLateFull           = fmt.Errorf("%w: not executed: the cluster's disks are full: %w", ErrTimeout, ErrDiskFull)
	errLateFiles          = fmt.Errorf("%w: not executed: %w on the nodes", ErrTimeout, ErrTooManyFiles)
	errLateSent           = fmt.Errorf("%w: sent, no answer in time", ErrUnknown)
	errLateSentFull       = fmt.Errorf("%w: sent, no answer in time: the cluster's disks are full", ErrUnknown)
	errLateSentFiles      = fmt.Errorf("%w: sent, no answer in time: %v on the nodes", ErrUnknown, ErrTooManyFiles)
	errClosedSent         = fmt.Errorf("%w: the request was in flight: %w", ErrUnknown, ErrClosed)
	errClusterChangedSent = fmt.Errorf("%w: sent to the previous cluster: %w", ErrUnknown, ErrFoundedAnew)
	errGoneSent           = fmt.Errorf("%w: sent, and the session is gone: %w", ErrUnknown, ErrSessionGone)
	errInvalidSent        = fmt.Errorf("%w: sent before, and refused as invalid: %w", ErrUnknown, ErrInvalid)
	errTooLargeSent       = fmt.Errorf("%w: sent before, and refused as too large: %w", ErrUnknown, ErrTooLarge)
	errBlockEmpty         = fmt.Errorf("%w: block without commands", ErrInvalid)
	errBlockTooLarge      = fmt.Errorf("%w: more than %d bytes", ErrTooLarge, wire.CommandBytesMax)
)

// errOldNode is the reason for leaving a node that lacks a part of the protocol.
var errOldNode = errors.New("the node runs a release before v0.9.0: upgrade its cluster, or use a client of its release")

// denial maps a permanent rejection of a connection to an exported error. It returns nil for any other err.
func denial(err error) error {
	if errors.Is(err, errOldNode) {
		return ErrVersion
	}
	if d, ok := errors.AsType[*transport.DeniedError](err); ok {
		switch d.Reason {
		case transport.RejectCluster:
			return ErrWrongCluster
		case transport.RejectVersion:
			return ErrVersion
		case transport.RejectPlain, transport.RejectNoCert, transport.RejectExpired, transport.RejectAuthority,
			transport.RejectIdentity:
			return ErrCertificate
		}
	}
	return nil
}
