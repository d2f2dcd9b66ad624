package engine

import (
	"io"
	"time"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/wire"
)

// StateMachine is the application state that a group replicates. For an easier start, see [Simple], which builds one
// from plain functions. It must be empty when the node opens, because the node rebuilds it from a snapshot and the log.
// To keep the state in your own database, implement [DiskStateMachine].
//
// The engine calls one method at a time, and passes the same commands in the same order on every
// replica. Apply must be deterministic: it must not depend on the time, random numbers or map iteration order.
//
// A panic in Query fails only that query, with ErrQueryPanic, and the node keeps running. Query must therefore leave
// the state usable, for example by unlocking with defer. The same applies to Hasher.StateHash, where a panic leaves the
// status without a hash.
//
// A panic in any other method, including Snapshot.WriteTo, crashes the process, because the state may be inconsistent.
// A command that makes Apply panic stays in the log. It crashes every replica, again on each restart, until you deploy
// a build that handles the command. A panic in Restore also recurs on each restart.
type StateMachine interface {
	// Apply executes the commands of b in order and appends exactly one result per command to out:
	//
	//	for cmd := range b.All() {
	//		out.Append(execute(cmd))
	//	}
	//
	// b holds consecutive blocks of slot s and is valid only until Apply returns. The engine filters out duplicates, so
	// Apply may be called several times for one slot, or not at all. Report an invalid command in its result,
	// and a failure of this replica with Replies.Fail. The total size of results is bounded; see [Replies].
	Apply(s wire.Slot, b wire.Batch, out *Replies)

	// Query answers a read-only request from the applied state. It appends the answer to dst and returns the extended
	// slice. If it returns an error, a local caller gets an error that wraps it, and a remote client gets its text in a
	// client.QueryError.
	Query(dst, req []byte) ([]byte, error)

	// Snapshot returns a point-in-time view of the state, which another goroutine writes out while Apply continues.
	// Apply is blocked during the call itself, so Snapshot should return within a few milliseconds.
	Snapshot() (Snapshot, error)

	// Restore replaces the entire state with the data written by Snapshot.WriteTo. If it returns an error, the node
	// stops and does not use the state again.
	Restore(src io.Reader) error
}

// Snapshot is a point-in-time view of a state machine. It is an interface with two methods:
//
//	WriteTo(w io.Writer) (int64, error)
//	Release()
//
// WriteTo runs concurrently with Apply. Release is called exactly once when the view is no longer needed, even if
// WriteTo failed.
type Snapshot = apply.Snapshot

// ResultsBytesMax is the limit on the total size of a slot's results that are buffered for clients. Results beyond it
// are dropped, and their clients get ErrResultLost. Package kv never exceeds it.
const ResultsBytesMax = apply.ResultsBytesMax

// Replies collects the results of one StateMachine.Apply call, in command order. It belongs to the engine and must not
// be used after Apply returns. Apply uses these methods:
//
//	Append(result []byte) // adds the result of the next command; the bytes are copied
//	AppendEmpty(n int)    // adds an empty result for each of the next n commands
//	Len() int             // returns the number of results added so far
//	Fail(err error)       // stops the node, for example after an error of the disk; Apply should then return
//
// Apply must add exactly one result per command. Append panics if there are too many, and the engine panics after Apply
// if there are too few. The total size of the results is limited to [ResultsBytesMax].
//
// A test of a state machine can start from the zero value and use three more methods:
//
//	Reset(b wire.Batch)                      // prepares for the results of b
//	Block(i int) (results []byte, count int) // returns the results of block i, each a uvarint length and the bytes
//	Err() error                              // returns the error that was passed to Fail
type Replies = apply.Replies

// Hasher is an optional interface for a StateMachine. StateHash returns a hash of everything applied so far. It must be
// cheap, and must be equal on replicas that have applied the same slots. Status reports it, so that replicas can be
// checked for divergence.
type Hasher interface {
	StateHash() uint64
}

// Clocked is an optional interface for a state machine that needs the time, for example to expire keys. The engine
// calls SetTime before each Apply. now is the leader's clock when it proposed the batch. It is the same on every
// replica and in every replay, and it never goes backwards: if a leader's clock is behind, the time does not advance
// until that clock has caught up. It also advances only with commands.
//
// SetTime is not called after Restore, so a state machine that uses the time in Query must save it with its state.
// Older builds of the engine cannot read such a group's snapshots: upgrade every node before you add SetTime.
type Clocked interface {
	SetTime(now time.Time)
}

// Foreseer is an optional interface that lets a StateMachine prefetch data for queries. When many queries arrive
// together, the engine passes several of them to Foresee before calling Query for each. A large state can use this to
// overlap its cache misses. Foresee must have no visible effect. An element of reqs is nil if the client's query was
// malformed.
type Foreseer interface {
	Foresee(reqs [][]byte)
}
