package inspect

import (
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// NewDriver starts a simulated node, loading its data directory as Open does. Package engine sets it. It takes an
// engine.Config with a Transport, and an engine.Limits. It returns the same errors as Open, and there is nothing to close
// after an error.
var NewDriver func(config, limits any, c DriverConfig) (Driver, error)

// Driver runs a node without goroutines or a real clock, for deterministic simulation. The
// caller executes the work of each goroutine one step at a time, in any order that it chooses. The steps run the same
// code as a real Node. Each goroutine in docs/internals/architecture.md has its own method:
//
//	loop              GroupDriver.Step          when TurnDue, and with tick set when TickDue
//	                  GroupDriver.Flush         when FlushDue
//	syncer            Driver.Write, then Sync   when WriteDue, SyncDue
//	applier           GroupDriver.Apply         when ApplyDue
//	receiver          GroupDriver.Receive       when ReceiveDue
//	snapshot writer   GroupDriver.Job           when JobDue
//	background query  GroupDriver.Query         while Queries is not 0
//	snapshot sender   GroupDriver.Transfer      when TransferDue, and with retry set every TransferRetry
//	monitor           Driver.Watch              on every tick
//	admission         Driver.Inquire            when InquireDue
//	background sync   Driver.Flush              periodically, with the interval fsync policy
//	connections       the handler passed to the Transport, and Driver.Connect
//	Do, WhileLeading  DriverConfig.Go and DriverConfig.Wait
//
// Any other step may run between Write and Sync, which models disk latency. A Driver is not safe for concurrent use.
type Driver interface {
	// Err returns the node's fatal error, or nil. A failed node ignores further steps and should be closed.
	Err() error
	// Groups returns the drivers of the node's groups, ordered by ID.
	Groups() []GroupDriver
	// Verdict returns the condition in which the log was found at startup.
	Verdict() wal.Verdict
	// WriteDue reports whether there is work for the disk and the disk is free.
	WriteDue() bool
	// SyncDue reports whether a Write is waiting for its Sync.
	SyncDue() bool
	// Write appends the queued records to the log. If the disk is full, WriteDue stays true.
	Write()
	// Sync makes the last Write durable and sends the messages that were waiting for it.
	Sync()
	// Flush runs the background sync of the interval fsync policy. If the sync fails, the node stops at its next log write.
	Flush()
	// Connect opens a client connection. The node passes its frames to reply, and the result takes the client's frames.
	Connect(reply func(*wire.Buffer) bool) (send func(*wire.Buffer))
	// Watch runs one tick of the node's monitor, which detects failed peers on behalf of idle groups. It also compares
	// the node's speed and clock with its peers' when that is due.
	Watch()
	// ReportCapacity takes the place of measuring the memory and the disk. bytes is the size to which the node's key-value
	// stores may grow, or math.MaxInt64.
	ReportCapacity(bytes int64)
	// Gone reports to the node that a peer's process has exited, as a transport would. The report may be false.
	Gone(id wire.NodeID)
	// Retire is the first step of Node.Close. Call it from a coroutine (see DriverConfig.Go).
	Retire()
	// Close stops the node in the same order as Node.Close. It fails all pending requests and releases all buffers. Nothing
	// is synced if the disk has failed.
	Close() error
	// Tell returns the identity that the node presents to a peer in the handshake (see transport.Config.Standing). The
	// node's transport must have a Life method, which returns a random ID for this run of the process.
	Tell(peer wire.NodeID, asker transport.Standing) transport.Standing
	// NeedsPeers reports whether AcceptTornTail would not end the node's recovery.
	NeedsPeers() bool
	// TakeCheckedReplays returns the number of groups whose replay has reached the confirmed hash since the last call.
	TakeCheckedReplays() (n int)
	// AwaitsWitnesses reports whether the node runs on a copy that its peers have not confirmed yet.
	AwaitsWitnesses() bool
	// Asks reports whether the node started on an empty directory and is still waiting for enough peers to confirm that it
	// has never voted.
	Asks() bool
	// Judge returns an error if the node must not exchange frames with the peer. It is the non-blocking form of
	// transport.Config.Admit.
	Judge(peer wire.NodeID, s transport.Standing) error
	// InquireDue reports whether Inquire has something to do.
	InquireDue() bool
	// Inquire runs one step of the goroutine that polls the peers' identities, raises the cluster's levels and compares the
	// replicas' hashes. The round is ignored, because DriverConfig.Clock decides what is due.
	Inquire(round int, ask func(wire.NodeID) (transport.Standing, error), part func(wire.NodeID))
	// Levels returns the cluster's level and state machine version, as this node has stored them.
	Levels() (level, version int)
	// Divergent returns the number of replicas on other nodes whose hashes differ from this node's.
	Divergent() int
	// Usage returns the current size and the maximum of each part of the node's memory budget. The slice is valid until the
	// next call. Max includes the amount by which a part may be overdrawn.
	Usage() []Usage
}

// GroupDriver runs the steps of one group of a Driver.
type GroupDriver interface {
	// Group returns the *engine.Group. Call its blocking methods only from a coroutine (see DriverConfig.Go).
	Group() any
	// Status returns the Paxos core's status, or the last one that was published if the node has stopped.
	Status() paxos.Status
	// Turn is Step followed by Flush.
	Turn(tick bool)
	// Step runs one loop iteration, whose frames and log records then wait for Flush. If tick is set, the iteration includes
	// a tick.
	Step(tick bool)
	// FlushDue reports whether the output of a Step is waiting.
	FlushDue() bool
	// Flush passes the loop's output to the network and the syncer, as a worker does at the end of a round.
	Flush()
	// TickDue reports whether a worker would now run an iteration with a tick. A healthy group needs few of those, and makes
	// up for the other ticks from DriverConfig.Now. Ticking a group more often is harmless.
	TickDue() bool
	// Rests reports whether the group is quiescent and so needs no ticks.
	Rests() bool
	// HandOver asks the group's leader to transfer leadership to another node. The request may be rejected.
	HandOver(to wire.NodeID)
	// Degrade is like HandOver, but the leader acts as a slow one does, and leaves proposals open rather than stay.
	Degrade(to wire.NodeID)
	// Verdict returns the name of the verdict on the replica's votes, as the node reports it to the status command.
	Verdict() string
	// Lease returns the published lease. Its Until field is a DriverConfig.Clock time.
	Lease() paxos.Lease
	// LeaseReads returns the number of queries answered under a lease.
	LeaseReads() uint64
	// TurnDue reports whether the loop has something to do.
	TurnDue() bool
	// Overlooked reports whether the event loop has missed a wakeup, which is a bug. In that state, commands are ready to
	// be proposed, but nothing will run the loop before the next tick.
	Overlooked() bool
	// Deadline returns the time at which a batch delay expires. Turn must be called then, even if no event has arrived.
	Deadline() (nanos int64, ok bool)
	// ApplyDue reports whether the applier has something to do.
	ApplyDue() bool
	// Apply handles the applier's next item.
	Apply()
	// Hang simulates the start or the end of a state machine call that hangs. The caller must not call Apply during the
	// hang.
	Hang(stuck bool)
	// ReceiveDue reports whether a snapshot chunk is ready to be handled. It is false while a local snapshot is being
	// written.
	ReceiveDue() bool
	// Receive handles the snapshot chunks that have arrived.
	Receive()
	// JobDue reports whether a snapshot waits to be written, or a background query to be run.
	JobDue() bool
	// Job writes the next pending snapshot, or runs the next query. Its state was captured when it became due.
	Job()
	// Queries returns the number of background queries that wait to be run.
	Queries() int
	// Query runs the pending background query with index i, if there is one.
	Query(i int)
	// Transfers returns the number of snapshots being sent.
	Transfers() int
	// TransferDue reports whether a snapshot transfer has work to do, not counting retries.
	TransferDue() bool
	// Transfer advances the outgoing snapshot transfers. If retry is set, it also does the periodic retransmission. The
	// caller should set retry once every TransferRetry nanoseconds.
	Transfer(retry bool)
	// Digest returns the digest of the applied state.
	Digest() Digest
	// Ask submits a query without blocking. fn is called exactly once, either immediately or by a later step. The answer is
	// valid only during that call.
	Ask(req []byte, mode wire.QueryMode, fn func(a *wire.Answer))
	// Read is the asynchronous form of Group.Read, without its retries.
	Read(req []byte, done api.CommandDone) error
	// ReadBarrier is the asynchronous form of Group.ReadBarrier, without its retries.
	ReadBarrier(done api.CommandDone) error
	// AskAll is like Ask, but submits reqs as one block of queries.
	AskAll(reqs [][]byte, mode wire.QueryMode, fn func(a *wire.Answers))
	// ChangeMembers is the non-blocking form of Group.ChangeMembers. Unless it returns an error, a later step calls done
	// exactly once.
	ChangeMembers(ch paxos.Change, done func(error)) error
	// Introduce tells a joining replica who the members are, as Config.JoinVia does.
	Introduce(members []wire.Member)
	// Memberships returns the configurations known to the replica.
	Memberships() paxos.Memberships
	// VersionUnsaved returns Status.VersionUnsaved.
	VersionUnsaved() bool
	// Usage returns the current size and the maximum of every queue, buffer and table of the group. The slice is valid
	// until the next call. Used never exceeds Max: if a configured limit may be overshot temporarily, Max includes that
	// overshoot.
	Usage() []Usage
}

// DriverConfig supplies a simulated node's clocks, randomness and hooks. The fields up to Chosen are required.
type DriverConfig struct {
	// Now returns the time in nanoseconds since an arbitrary origin. The time may jump.
	Now func() int64
	// Clock returns the monotonic time used for leases, in nanoseconds since an arbitrary origin.
	Clock  func() int64
	Salt   func() uint64                                                  // random numbers for log segments and IDs
	Core   func(*paxos.Config)                                            // may modify each core's configuration
	Event  func(wire.GroupID, paxos.Event)                                // called for every state transition
	Chosen func(g wire.GroupID, s wire.Slot, b wire.Ballot, v wire.Batch) // called for each slot before it is applied

	FirstSegment int64         // size of the log's first segment in bytes, or 0 for the default
	HashInterval time.Duration // how often the replicas compare their hashes, or 0 for the default

	// If Inline is set, connections may run a group's loop themselves, as they do over TCP. Inline is then called while a
	// frame is being delivered. It may call GroupDriver.Turn, or leave the loop due.
	Inline func(wire.GroupID)

	// Go and Wait let a simulator run Group.Do, Group.WhileLeading and forwarding as coroutines. Go starts one. Wait
	// suspends the current one until it has received from one of the channels, which it returns. If limit is not 0, Wait
	// returns nil after that long.
	Go   func(fn func())
	Wait func(limit time.Duration, channels ...<-chan struct{}) <-chan struct{}

	SpeedInterval time.Duration // how often the voters compare their speeds, or 0 for the default
	BatchInterval time.Duration // the one that the node has chosen under a CPU limit
	FirstLevel    int           // the level of a new data directory, or 0 for the highest
}

// TransferRetry is the interval, in nanoseconds, at which to call GroupDriver.Transfer with retry set.
const TransferRetry = int64(snapshotter.Retry)

// Digest summarizes the replicated state for simulators. Replicas that have applied the same slots have equal digests.
type Digest struct {
	Applied  wire.Slot
	State    uint64 // the state machine's hash, or 0 if it is not a Hasher
	Sessions uint64 // hash of the session table, including cached replies and the UUID in new session IDs
	Commands uint64
}

// Usage reports how full a bounded queue, buffer or table is. Name includes the unit, items or bytes.
type Usage struct {
	Name string
	Used int64
	Max  int64 // Invariant: Used <= Max
}
