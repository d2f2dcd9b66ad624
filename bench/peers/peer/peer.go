// Package peer is plumbing for the benchmark: it holds what all compared engines share. That is the interface that each
// adapter implements, a minimal state machine, and the load generator.
package peer

import (
	"time"

	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/internal/await"
	"go.uber.org/atomic"
)

// Config describes the replica to open.
type Config struct {
	ID    int      // from 1 to len(Addrs)
	Addrs []string // host:port of every replica; this one listens on Addrs[ID-1]
	Dir   string   // an empty directory for this replica alone
	Fsync bool     // may be false only if Engine.NoFsync is set
	// Fast selects an election timeout between FastElection and twice that, and a heartbeat every FastHeartbeat.
	Fast bool
	// Groups is the number of replicated logs, all of which replica 1 must come to lead. It is 0 outside
	// the cells with groups.
	Groups int
}

// These are the timeouts that every engine uses when Config.Fast is set.
const (
	FastTick      = peerstable.FastTick
	FastElection  = peerstable.FastElection
	FastHeartbeat = peerstable.FastHeartbeat
)

// GroupsElection is the election timeout of every engine if there is more than one group. It is long because an election
// under full load would invalidate the session.
const GroupsElection = 3 * time.Second

// Engine is one contestant in the comparison: a library with a particular configuration.
type Engine struct {
	Name     string // the name used in tables and flags
	Module   string // the Go module whose version is recorded
	Settings string // a one-line description of the configuration
	NoFsync  bool   // the engine can run without fsync
	Bare     bool   // the replica is a Loader, with no single operations and no state to verify

	// ShareCores divides the cores among the replica processes by setting GOMAXPROCS, for engines that perform better
	// that way. Otherwise each process uses all cores.
	ShareCores bool

	// Files, if set, returns file names and contents, given Config.Groups. They are written to the process's working directory before it starts, for
	// engines that read their configuration during package initialization.
	Files func(groups int) map[string]string

	Open func(Config) (Replica, error)

	// GroupsMax is the largest Config.Groups that Open supports.
	GroupsMax int
	// Dial opens n client connections to a cluster. It is nil for an engine that has no client protocol. If DialOnly is
	// set, the engine takes no other load.
	Dial     func(addrs []string, n int) (Proposer, error)
	DialOnly bool

	// Program returns the path of the program that runs the nodes. If it is nil, the running program is used.
	Program func() (string, error)
}

// Replica is a replica in this process. Its methods may be called from any goroutine, but calls to Propose must not be
// concurrent.
type Replica interface {
	Proposer

	// Leads reports whether this replica is the leader and accepts proposals.
	Leads() bool

	// State returns this replica's applied state.
	State() (State, error)
}

// Proposer is the target of a load: a replica, or a set of clients.
type Proposer interface {
	// Propose proposes an operation on the leader. It may block while a queue is full, but must not wait for the
	// outcome. The replica must call op.Complete exactly once and must not use op.Payload after that.
	Propose(op *Op)

	// Close stops the replica or the clients.
	Close() error
}

// Loader is a replica that generates its own load.
type Loader interface {
	Load(l Load) (Result, error)
}

// State summarizes a replica's applied state. Replicas that applied the same commands in the same order have equal
// States.
type State struct {
	Commands uint64 `json:"commands"` // number of applied commands
	Digest   string `json:"digest"`   // order-dependent digest of the applied entries
}

// Op is one operation: a command, or a block of commands that are proposed together.
type Op struct {
	Payload []byte // the concatenation of Count commands of equal size
	Count   int
	Adapter any    // for the adapter's use; preserved when the Op is reused
	Caller  int    // in a load with Callers, the number of the goroutine that owns the Op
	Buffer  []byte // the answer after Callee.Read; an adapter may reuse its memory in any call

	sent, done int64
	err        error
	next       *Op
	inbox      *inbox
}

// Size returns the size of one command in bytes.
func (o *Op) Size() int { return len(o.Payload) / o.Count }

// Complete finishes the operation. A nil err means that the operation is durable on a quorum and has been applied on
// this replica. now is a value from Now; operations that complete together may share one. Complete never blocks, and
// the caller must not use the operation afterwards.
func (o *Op) Complete(now int64, err error) {
	o.done, o.err = now, err
	o.inbox.put(o)
}

// Wait waits for Complete and returns its error. It lets a Callee build a blocking call from an asynchronous one.
func (o *Op) Wait() error {
	<-o.inbox.wake
	return o.inbox.drain().err
}

var started = time.Now()

// Now returns the monotonic time since the process started, in nanoseconds. It is the clock for Complete.
func Now() int64 { return int64(time.Since(started)) }

// inbox passes completed operations to the load's goroutine. It is a lock-free stack, so a completion costs one
// compare-and-swap, plus a wake-up if the inbox was empty.
type inbox struct {
	head atomic.Pointer[Op]
	wake chan struct{}
}

func (b *inbox) put(o *Op) {
	for {
		head := b.head.Load()
		o.next = head
		if b.head.CompareAndSwap(head, o) {
			if head == nil {
				await.Offer(b.wake, struct{}{})
			}
			return
		}
	}
}

// drain removes and returns all completed operations, oldest first.
func (b *inbox) drain() *Op {
	var list *Op
	for o := b.head.Swap(nil); o != nil; {
		next := o.next
		o.next = list
		list, o = o, next
	}
	return list
}
