package api

import (
	"io"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// StateMachine is the application state that a group replicates. For an easier start, engine.Simple builds one
// from plain functions. It must be empty when the node opens, because the node rebuilds it from a snapshot and the log.
// To keep the state in your own database, implement [DiskStateMachine].
//
// The engine calls one method at a time, and passes the same commands in the same order on every
// replica. Apply must be deterministic: it must not depend on the time, random numbers or map iteration order. To keep
// slow queries from holding up the commands, implement [ConcurrentQuerier].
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
	// slice. It may instead return a slice of its own, such as a stored value, which the engine only reads. It must not
	// keep dst or req, because the engine reuses them. If it returns an error, a local caller gets an error that wraps
	// it, and a remote client gets its text in a client.QueryError.
	Query(dst, req []byte) ([]byte, error)

	// Snapshot returns a point-in-time view of the state, which another goroutine writes out while Apply continues.
	// Apply is blocked during the call itself, so Snapshot should return within a few milliseconds.
	Snapshot() (Snapshot, error)

	// Restore replaces the entire state with the data written by Snapshot.WriteTo. If it returns an error, the node
	// stops and does not use the state again.
	Restore(src io.Reader) error
}

// DiskStateMachine is a StateMachine that stores its own state, which may be larger than the memory. The node takes no
// periodic snapshots of it, and a restart replays only the commands since the last commit. Every command is still
// executed exactly once, with the same result: the engine stores the sessions and the membership for each commit.
//
// There is one rule: the writes of Apply must not become durable until Commit, which makes all of them durable
// atomically. Keep one transaction or write batch open between commits, and let Query read through it. If the store
// fails during Apply, call Replies.Fail. That, or an error from Open, Commit or Restore, stops the node.
//
// Snapshot is called only when a peer or a backup needs one, and only while there are no uncommitted writes. Restore
// need not be atomic: if a crash interrupts it, Open must still succeed, and the engine then calls Restore again. A
// Commit follows every Restore.
//
// The open transaction holds acknowledged commands, so no command may roll it back, and none may make its commit fail.
// docs/embed/disk-state.md says what that means for SQL.
//
// engine.Open refuses a type that has such methods with a wrong signature. The compiler names the cause:
//
//	var _ engine.DiskStateMachine = (*store)(nil)
type DiskStateMachine interface {
	StateMachine

	// Open opens or creates the store in dir, a directory under Config.Dir that belongs to it alone. It returns the mark
	// of the last durable commit. If there is none, it returns "", and the state must be empty.
	Open(dir string) (mark string, err error)

	// Commit stores mark and everything applied so far, atomically and durably, and returns mark. The mark is a short
	// line of text that identifies the slot. The engine commits about every 16,000 commands, 8 MiB of log or 10
	// seconds, for a barrier, and in Node.Close. It trims the log only behind a mark that Commit has returned.
	//
	// Commands wait during the call. To avoid that, Commit may instead wait for the previous commit, return that one's
	// mark, and continue in the background. When the engine needs the commit finished, it repeats the same mark.
	Commit(mark string) (durable string, err error)

	// Close closes the store and discards the uncommitted writes. The node calls it when it stops, if Open succeeded.
	Close() error
}

// Checker is an optional interface that lets the engine look for damage in an open DiskStateMachine. A running node
// scrubs its store slowly, between commands. The store of a stopped node is opened, checked at full speed and closed.
// That check ends by writing a snapshot to nowhere. Without Checker, it does only that, and the store is not scrubbed.
type Checker interface {
	// Check verifies a small part of the store, about a megabyte, because commands wait meanwhile. It returns the position
	// of the next part, or nil after the last. Commits and restores may happen between two calls.
	//
	// If from is nil, Check only verifies that none of the store's files is missing, and returns the first position. A
	// running node calls that every few seconds. After such an error it tries to save the state in a snapshot, so keep
	// serving from the files that are still open.
	//
	// An error means that the store is damaged, unless it is transient, such as a lack of file descriptors.
	Check(from []byte) (next []byte, err error)
}

// Sizer is an optional interface for a StateMachine. The node reports the size in its metrics and its status, and
// warns if its disk has no room for a snapshot. StateSize must be cheap.
type Sizer interface {
	StateSize() StateSize
}

// StateSize describes the size of a state. A field that does not apply is 0.
type StateSize struct {
	Bytes       uint64 // about the size of a snapshot before compression
	Quota       uint64 // the value of Bytes from which on the state machine refuses to grow
	Keys        uint64 // keys that have a value
	DeletedKeys uint64 // deleted keys that still take space
}

// Snapshot is a point-in-time view of a state machine. WriteTo runs concurrently with Apply. Release is called exactly
// once when the view is no longer needed, even if WriteTo failed.
type Snapshot interface {
	WriteTo(w io.Writer) (int64, error)
	Release()
}

// Hasher is an optional interface for a StateMachine. StateHash returns a hash of everything applied so far. It must be
// cheap, and must be equal on replicas that have applied the same slots. The nodes compare it every few seconds, and
// one that differs from a majority stops with ErrDiverged. A new build must give the same hash for the same state.
type Hasher interface {
	StateHash() uint64
}

// Digester is an optional interface for a Hasher whose snapshots of equal states may differ in their bytes. Before
// 'paxbench backup' copies a replica, it compares the content of the replicas' snapshots, because damage can leave the
// running hash unchanged. Without Digester it compares their bytes, and ignores the result unless a majority agrees.
type Digester interface {
	// Digest returns a hash of the state in a snapshot. It runs on another goroutine, and must not use the current state.
	Digest(snapshot io.Reader) ([]byte, error)
}

// Clocked is an optional interface for a state machine that needs the time, for example to expire keys. The engine
// calls SetTime before each Apply. now is the time that a majority of the voters' clocks had reached, within 250 ms, when
// the leader proposed the batch. It is the same on every replica and in every replay, never goes backwards, and advances
// only with commands. Only Group.ResetTime moves it back, after a majority's clocks were far ahead.
//
// Any method SetTime(time.Time) makes a state machine Clocked, so don't use that name for anything else. It is not
// called for the commands that the group executed before it had a Clocked state machine.
//
// SetTime is not called after Restore, so a state machine that uses the time in Query must save it with its state.
type Clocked interface {
	SetTime(now time.Time)
}

// Migrator is an optional interface for a StateMachine that changes its state when its version rises; see
// Config.StateMachineVersion.
type Migrator interface {
	// MigrateVersion converts the state of version from to version to, which may be several versions later. It is like a
	// command: every replica calls it at the same position of the log, it takes effect exactly once, and it must be
	// deterministic. SetTime precedes it. A DiskStateMachine writes to its open transaction. An error stops the node.
	//
	// An empty state has version 0, so a new group migrates from 0, whatever Config.StateMachineVersionMin says. Every later
	// build must get the same state from that call.
	MigrateVersion(from, to int) error
}

// ConcurrentQuerier is an optional interface for a StateMachine whose slow queries should not hold up commands and other
// queries. The engine calls these two methods one at a time like all others, so both should return quickly. Such a query
// has the same guarantees as any other, and a panic in any part of it fails only that query.
type ConcurrentQuerier interface {
	// QueryConcurrency returns 0 if Query should answer req. Otherwise req waits its turn until fewer than that many
	// queries of the group, and fewer than 16, run in the background. The engine then calls BeginQuery instead of Query,
	// unless the caller has gone. It may ask about one query several times.
	QueryConcurrency(req []byte) int

	// BeginQuery captures a point-in-time view of what req needs, and returns a function that answers from that view as
	// Query would have. The engine calls finish exactly once, so it can release the view. req is valid until then.
	//
	// finish runs on another goroutine, concurrently with other such functions and with every method except Restore and
	// DiskStateMachine.Close, which wait for it. If it returns a slice of its own, that slice must never change.
	BeginQuery(req []byte) (finish func(dst []byte) ([]byte, error))
}

// Foreseer is an optional interface that lets a StateMachine prefetch data for queries. When many queries arrive
// together, the engine passes several of them to Foresee before calling Query for each. A large state can use this to
// overlap its cache misses. Foresee must have no visible effect. An element of reqs is nil if the client's query was
// malformed.
type Foreseer interface {
	Foresee(reqs [][]byte)
}
