package engine

import "github.com/paxbench/paxbench/engine/api"

// StateMachine is the application state that a group replicates. It is an interface with these methods:
//
//	// Apply executes the commands of b in order, and appends exactly one result per command to out.
//	Apply(s wire.Slot, b wire.Batch, out *Replies)
//
//	// Query answers a read-only request. It appends the answer to dst and returns the extended slice.
//	Query(dst, req []byte) ([]byte, error)
//
//	// Snapshot returns a point-in-time view of the state, which is written out while Apply continues.
//	Snapshot() (Snapshot, error)
//
//	// Restore replaces the entire state with the data written by Snapshot.WriteTo.
//	Restore(src io.Reader) error
//
// The engine calls one method at a time, and Apply must be deterministic. [api.StateMachine] has all the rules:
//
//	go doc github.com/paxbench/paxbench/engine/api StateMachine
//
// For an easier start, [Simple] builds a StateMachine from plain functions.
type StateMachine = api.StateMachine

// DiskStateMachine is a [StateMachine] that keeps its state in your own database. It adds these methods:
//
//	// Open opens or creates the store in dir, and returns the mark of the last durable commit.
//	Open(dir string) (mark string, err error)
//
//	// Commit stores mark and everything applied so far, atomically and durably.
//	Commit(mark string) (durable string, err error)
//
//	// Close closes the store and discards the uncommitted writes.
//	Close() error
//
// The writes of Apply must not become durable until Commit. [api.DiskStateMachine] has all the rules:
//
//	go doc github.com/paxbench/paxbench/engine/api DiskStateMachine
type DiskStateMachine = api.DiskStateMachine

// ResultsBytesMax limits the total size of a slot's results. See [api.ResultsBytesMax].
const ResultsBytesMax = api.ResultsBytesMax

// Snapshot is a point-in-time view of a [StateMachine]. It is an interface with these methods:
//
//	// WriteTo writes the state. It runs concurrently with Apply.
//	WriteTo(w io.Writer) (int64, error)
//
//	// Release is called exactly once when the view is no longer needed, even if WriteTo failed.
//	Release()
type Snapshot = api.Snapshot

// Package [api] documents these types, with their fields and methods. For example:
//
//	go doc github.com/paxbench/paxbench/engine/api Replies
type (
	Replies  = api.Replies
	Hasher   = api.Hasher
	Clocked  = api.Clocked
	Foreseer = api.Foreseer
	Migrator = api.Migrator

	ConcurrentQuerier = api.ConcurrentQuerier

	Checker   = api.Checker
	Digester  = api.Digester
	Sizer     = api.Sizer
	StateSize = api.StateSize

	CommandDone    = api.CommandDone
	CommandResult  = api.CommandResult
	Completion     = api.Completion
	CompletionFunc = api.CompletionFunc
	Result         = api.Result
	NotLeaderError = api.NotLeaderError
	MembersError   = api.MembersError

	Delivery         = api.Delivery
	Message          = api.Message
	TrimmedError     = api.TrimmedError
	Delivered        = api.Delivered
	DeliveredSlot    = api.DeliveredSlot
	DeliveredMessage = api.DeliveredMessage
	NotHeld          = api.NotHeld

	Situation      = api.Situation
	Backup         = api.Backup
	RefoundConfig  = api.RefoundConfig
	Refounding     = api.Refounding
	RefoundedGroup = api.RefoundedGroup
	MissingError   = api.MissingError
	GroupsError    = api.GroupsError
)
