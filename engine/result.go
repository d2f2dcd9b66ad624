package engine

import "github.com/paxbench/paxbench/engine/internal/request"

// Result is the outcome of a block. Its fields are:
//
//	wire.Reply  // all fields are set except Request, which the receiver may use
//	Addr string // the address of Leader, if the status is StatusNotLeader and the address is known
//
// Results is valid only until Complete returns. The method Err returns the error that corresponds to the status, or nil
// for StatusOK.
type Result = request.Result

// Completion receives the outcome of a block passed to ProposeBlock. It is an interface with one method:
//
//	Complete(r *Result)
//
// Complete is called exactly once, on one of the engine's goroutines, and must not block. The result and everything
// that it points to are valid only during the call.
type Completion = request.Completion

// CompletionFunc adapts an ordinary func(r *Result) to the Completion interface.
type CompletionFunc = request.CompletionFunc

// CommandResult is the outcome of a call to Group.Go, GoQuery or GoBarrier. Its fields are:
//
//	Err    error       // nil if the command was executed
//	Result []byte      // the state machine's result
//	Slot   wire.Slot   // the slot in which the command was chosen
//	Epoch  wire.Ballot // the ballot of the leader that replied; see wire.Reply
//	Index  int         // position in a series of results that are delivered without a pause, starting at 0
//
// ErrUnknown means that the command may have been executed, and any other error that it was not. A caller that measures
// latency can read the clock once, when Index is 0, and reuse that time for the series. The struct and its Result bytes
// are valid only until CommandDone returns.
type CommandResult = request.CommandResult

// CommandDone receives the outcome of a call to Group.Go, GoQuery or GoBarrier. It is an interface with one method:
//
//	CommandDone(r *CommandResult)
//
// The method is called exactly once, on one of the engine's goroutines, and must not block. It may call Go.
type CommandDone = request.CommandDone
