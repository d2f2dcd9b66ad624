package api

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
	if r.Status == wire.StatusBusy && r.Index == wire.RefusedDiverged {
		return fmt.Errorf("%w: %s", ErrDiverged, r.Results)
	}
	if r.Status == wire.StatusBusy && len(r.Results) > 0 {
		return fmt.Errorf("%w: %s", ErrLogFull, r.Results)
	}
	switch r.Status {
	case wire.StatusOK:
		return nil
	case wire.StatusNotLeader:
		return &NotLeaderError{Leader: r.Leader, Addr: r.Addr}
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
	return fmt.Errorf("engine: status %d: %w", r.Status, ErrUnknown)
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

// CommandResult is the outcome of a call to Group.Go, GoQuery or GoBarrier. The struct and its Result bytes are valid
// only until CommandDone returns.
type CommandResult struct {
	// Err is nil if the command was executed. ErrUnknown means that it may have been executed, and any other error that
	// it was not.
	Err    error
	Result []byte      // the state machine's result
	Slot   wire.Slot   // the slot in which the command was chosen
	Epoch  wire.Ballot // the ballot of the leader that replied; see wire.Reply
	// Index is this result's position, starting at 0, within a series of results that the engine delivers without a
	// pause. A caller that measures latency can read the clock once, when Index is 0, and reuse that time for the
	// series.
	Index int
}

// CommandDone receives the outcome of a call to Group.Go, GoQuery or GoBarrier. Its method is called exactly once, on
// one of the engine's goroutines, and must not block. It may call Go.
type CommandDone interface {
	CommandDone(r *CommandResult)
}
