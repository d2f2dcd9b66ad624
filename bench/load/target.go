package load

import (
	"github.com/paxbench/paxbench/wire"
)

// Target is one client of one group in the system under test. It has its own session and usually its own connection.
// The generator calls all methods except Close from a single goroutine.
type Target interface {
	// NewBlock returns an empty block. The caller fills it and passes it to Submit, after which the target owns it
	// again.
	NewBlock() Block

	// Submit sends a block. It must not wait for the network. If it returns an error, none of the block's commands has
	// been or will be executed. Otherwise done.Complete is called exactly once, from any goroutine, possibly before
	// Submit returns.
	Submit(b Block, done Completion) error

	// Call is like Submit for a single log command. The caller may reuse cmd after Call returns.
	Call(cmd []byte, done Completion) error

	// Query sends a read that does not go through the log. It follows the same rules as Submit. The caller may reuse
	// req after Query returns.
	Query(req []byte, mode ReadMode, done Completion) error

	// Close stops waiting for replies. It must complete every operation in flight before it returns.
	Close() error
}

// ReadTarget is a Target that can also send queries in batches.
type ReadTarget interface {
	Target

	// NewQueries returns an empty query list. The caller fills it and passes it to Ask, after which the target owns it
	// again.
	NewQueries(mode ReadMode) Queries

	// Ask sends a list of queries. It follows the same rules as Submit.
	Ask(q Queries, done Completion) error
}

// Queries is a list of queries being built.
type Queries interface {
	// Add appends a copy of a query. If the list is full, Add leaves it unchanged and returns false. An empty list
	// accepts any query that is within the size limits.
	Add(req []byte) bool
}

// Answers iterates over the answers to a list of queries, in order.
type Answers interface {
	// Next returns the next answer and the last slot that had been applied when the query ran. answer is nil if that
	// query got no answer. ok is false after the last answer.
	Next() (answer []byte, slot wire.Slot, ok bool)
}

// Block is a block of commands being filled.
type Block interface {
	// Add appends a copy of a command. If the block is full, Add leaves it unchanged and returns false. An empty block
	// accepts any command that is within the size limits.
	Add(cmd []byte) bool
}

// Outcome indicates whether an operation was executed.
type Outcome uint8

const (
	Done    Outcome = iota // executed and acknowledged
	Failed                 // certainly not executed, and never will be
	Unknown                // may have been executed, or may be executed later
)

// Reply is the outcome of a block, a command or a query. It is valid only until Complete returns.
type Reply struct {
	Outcome Outcome
	Err     error // the cause, if Outcome is not Done

	Slot    wire.Slot        // the slot in which the block was chosen; set only for Done
	Index   uint32           // the block's index in its batch
	Session wire.SessionID   // the block's session, or 0 if not reported; set for Done and Unknown
	First   wire.Seq         // the first command's sequence number; set for Done and Unknown
	Results wire.CommandIter // a block's results, one per command; optional
	Result  []byte           // the result of a single command or query; optional
	Answers Answers          // the answers to a list of queries; optional
}

// Completion receives the outcome of one submission. Complete returns quickly and never blocks.
type Completion interface {
	Complete(r *Reply)
}
