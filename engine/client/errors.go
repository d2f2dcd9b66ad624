package client

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// Errors of commands and queries. Unless errors.Is(err, ErrUnknown) is true, the command was not executed and never
// will be.
var (
	// ErrUnknown means that the command was sent but not answered in time. It may have been executed, or may still be
	// executed later.
	ErrUnknown = errors.New("client: outcome unknown")

	// ErrResultLost means that the command was executed but its result is lost. Either the results of its block
	// exceeded wire.SessionReplyBytesMax, or the client retried after the cluster had dropped them. The client sizes
	// blocks according to recent results, so this happens only when results suddenly become large, or with Submit,
	// where the caller chooses the size. The error also matches ErrUnknown.
	ErrResultLost error = resultLost{}

	// ErrBusy means that the client's queue is full. Try again after some requests have completed.
	ErrBusy = errors.New("client: busy")

	// ErrClosed means that the client has been closed.
	ErrClosed = errors.New("client: closed")

	// ErrFoundedAnew means that the cluster UUID has changed since Dial. Either the cluster was recovered as a new
	// cluster, or a different cluster now uses its addresses. The client reports it only when the old cluster has no
	// majority left. The new cluster may lack commands that were acknowledged earlier. Call Dial again to connect to
	// it.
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

	// ErrDiskFull means that the cluster cannot make progress because nodes are out of disk space or over their quota.
	ErrDiskFull = errors.New("client: the cluster's disks are full")

	// ErrTooManyFiles means that the cluster cannot make progress because nodes are out of file descriptors.
	ErrTooManyFiles = errors.New("client: the cluster's nodes have too many files open")

	// ErrLogFull means that the cluster's log has reached its size limit because snapshots are failing or slow. The
	// error text gives the reason. It is returned together with ErrTimeout, because the client retries until the
	// timeout.
	ErrLogFull = errors.New("client: the cluster's log is full")

	// ErrSessionGone means that the session no longer exists in the cluster.
	ErrSessionGone = errors.New("client: session gone")

	// ErrInvalid means that the request was rejected as invalid.
	ErrInvalid = errors.New("client: invalid request")

	// ErrForbidden means that the client's certificate does not allow the request.
	ErrForbidden = errors.New("client: the certificate does not allow this")

	// ErrTooLarge means that the request, or the answer to a query, exceeds a limit defined in package wire.
	ErrTooLarge = errors.New("client: too large")

	// ErrRemoved means that the node is no longer a member of the group and receives no new slots. Only Node.Subscribe
	// returns it.
	ErrRemoved = errors.New("client: the node was removed from the members")

	// ErrNotLeader means that the node is not the group's leader. Only the methods of Node return it, because a Client
	// searches for the leader instead.
	ErrNotLeader = errors.New("client: not the leader")
)

type resultLost struct{}

func (resultLost) Error() string {
	return "client: the command was executed, but its result did not fit in the session's reply cache and is lost"
}

// Is makes the error match ErrUnknown, so that callers that check for ErrUnknown do not repeat the command.
func (resultLost) Is(target error) bool { return target == ErrUnknown }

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
	return &QueryError{string(text[:min(len(text), queryErrorBytes)])}
}

func (e *QueryError) Error() string { return fmt.Sprintf("%v: %.200s", ErrInvalid, e.Text) }

// Is reports whether target is ErrInvalid or has the same text as the state machine's error.
func (e *QueryError) Is(target error) bool { return target == ErrInvalid || target.Error() == e.Text }

// MayBeDone reports whether a command that failed with err may have been executed all the same. It returns false for a
// nil error, after which the outcome is known.
func MayBeDone(err error) bool { return errors.Is(err, ErrUnknown) }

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
		return ErrTimeout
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
	errLateQueued         = fmt.Errorf("%w: the request expired in the leader's queue", ErrTimeout)
	errLateRefused        = fmt.Errorf("%w: refused on every attempt", ErrTimeout)
	errLateFull           = fmt.Errorf("%w: not executed: %w", ErrTimeout, ErrDiskFull)
	errLateFiles          = fmt.Errorf("%w: not executed: %w", ErrTimeout, ErrTooManyFiles)
	errLateSent           = fmt.Errorf("%w: sent, no answer in time", ErrUnknown)
	errLateSentFull       = fmt.Errorf("%w: sent, no answer in time: %v", ErrUnknown, ErrDiskFull)
	errLateSentFiles      = fmt.Errorf("%w: sent, no answer in time: %v", ErrUnknown, ErrTooManyFiles)
	errClosedSent         = fmt.Errorf("%w: the request was in flight: %w", ErrUnknown, ErrClosed)
	errClusterChangedSent = fmt.Errorf("%w: sent to the previous cluster: %w", ErrUnknown, ErrFoundedAnew)
	errGoneSent           = fmt.Errorf("%w: sent, and the session is gone: %w", ErrUnknown, ErrSessionGone)
	errInvalidSent        = fmt.Errorf("%w: sent before, and refused as invalid: %w", ErrUnknown, ErrInvalid)
	errTooLargeSent       = fmt.Errorf("%w: sent before, and refused as too large: %w", ErrUnknown, ErrTooLarge)
	errBlockEmpty         = fmt.Errorf("%w: block without commands", ErrInvalid)
	errBlockTooLarge      = fmt.Errorf("%w: more than %d bytes", ErrTooLarge, wire.CommandBytesMax)
)

// denial maps a node's permanent rejection of a connection to an exported error. It returns nil for any other err.
func denial(err error) error {
	var d *transport.DeniedError
	if errors.As(err, &d) {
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
