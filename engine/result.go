package engine

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// Result is the outcome of a block. All fields of the embedded Reply are set except Request, which the receiver may
// use. Results is valid only until Complete returns.
type Result struct {
	wire.Reply

	// Addr is the address of Leader if the status is StatusNotLeader and the address is known.
	Addr string
}

// Err returns the error that corresponds to the status, or nil for StatusOK.
func (r *Result) Err() error {
	if r.Status == wire.StatusUnknown && r.Slot != 0 {
		return ErrResultLost // a slot is set, so the block was chosen and executed
	}
	if r.Status == wire.StatusDiskFull && r.Index == wire.MissingFiles {
		return ErrTooManyFiles
	}
	if r.Status == wire.StatusBusy && len(r.Results) > 0 {
		return fmt.Errorf("%w: %s", ErrLogFull, r.Results)
	}
	return statusError(r.Status, r.Leader, r.Addr)
}

func statusError(s wire.Status, leader wire.NodeID, addr string) error {
	switch s {
	case wire.StatusOK:
		return nil
	case wire.StatusNotLeader:
		return &NotLeaderError{Leader: leader, Addr: addr}
	case wire.StatusBusy:
		return ErrBusy
	case wire.StatusDiskFull:
		return ErrDiskFull
	case wire.StatusExpired:
		return ErrExpired
	case wire.StatusClosed:
		return ErrClosed
	case wire.StatusSessionGone:
		return ErrSessionGone
	case wire.StatusInvalid:
		return ErrInvalid
	case wire.StatusTooLarge:
		return ErrTooLarge
	case wire.StatusUnknown:
		return ErrUnknown
	}
	return fmt.Errorf("engine: status %d: %w", s, ErrUnknown)
}

// Completion receives the outcome of a block passed to ProposeBlock. Complete is called exactly once, on one of the
// engine's goroutines, and must not block. The result and everything that it points to are valid only during the call.
type Completion interface {
	Complete(r *Result)
}

// CompletionFunc adapts an ordinary function to the Completion interface.
type CompletionFunc func(r *Result)

// Complete calls f.
func (f CompletionFunc) Complete(r *Result) { f(r) }
