package apply

import (
	"io"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// StateMachine is the application state that a group replicates. Package engine declares the same interfaces for its
// users, and documents the rules that their methods must follow.
type StateMachine interface {
	Apply(s wire.Slot, b wire.Batch, out *Replies)
	Query(dst, req []byte) ([]byte, error)
	Snapshot() (Snapshot, error)
	Restore(src io.Reader) error
}

// DiskStateMachine is a StateMachine that stores its own state. Here and in package engine it is an alias, which makes
// the two types identical.
type DiskStateMachine = interface {
	StateMachine
	Open(dir string) (mark string, err error)
	Commit(mark string) (durable string, err error)
	Close() error
}

// Snapshot is a point-in-time view of a state machine. WriteTo runs concurrently with Apply. Release is called exactly
// once when the view is no longer needed, even if WriteTo failed.
type Snapshot interface {
	WriteTo(w io.Writer) (int64, error)
	Release()
}

// Hasher is a StateMachine that can hash its state.
type Hasher interface {
	StateHash() uint64
}

// Clocked is a StateMachine that needs the replicated time.
type Clocked interface {
	SetTime(now time.Time)
}

// Foreseer is a StateMachine that can prefetch data for queries.
type Foreseer interface {
	Foresee(reqs [][]byte)
}
