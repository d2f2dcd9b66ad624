package engine

import "github.com/paxbench/paxbench/engine/internal/snapshotter"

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
type DiskStateMachine = interface {
	StateMachine

	// Open opens or creates the store in dir, a directory under Config.Dir that belongs to it alone. It returns the mark
	// of the last durable commit. If there is none, it returns "", and the state must be empty.
	Open(dir string) (mark string, err error)

	// Commit stores mark and everything applied so far, atomically and durably, and returns mark. The mark is a short
	// line of text that identifies the slot. The engine commits about every 16,000 commands, 8 MiB of log or 10
	// seconds, and in Node.Close. It trims the log only behind a mark that Commit has returned.
	//
	// Commands wait during the call. To avoid that, Commit may instead wait for the previous commit, return that one's
	// mark, and continue in the background. When the engine needs the commit finished, it calls again with the same mark.
	Commit(mark string) (durable string, err error)

	// Close closes the store and discards the uncommitted writes. The node calls it when it stops, if Open succeeded.
	Close() error
}

// ErrStoreFailed lets a DiskStateMachine stop its node from Query or from a snapshot's WriteTo, whose errors otherwise
// fail only that call. Return an error that wraps it if the store is damaged or unreadable.
var ErrStoreFailed = snapshotter.ErrStoreFailed
