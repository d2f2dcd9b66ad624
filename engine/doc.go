// Package engine replicates state machines across a cluster with Multi-Paxos.
//
// A [Node] is one process of a cluster. It hosts one or more groups. A [Group] is a replicated log together with a
// [StateMachine] that you supply. A cluster of 2f+1 nodes keeps working as long as f+1 of them can reach each other.
// The engine includes the write-ahead log, the network transport, snapshots and client sessions.
//
// # Getting started
//
// A program needs four calls: [Open] starts a node, [Node.Group] returns a group, [Group.Do] writes to it, and
// [Node.Close] stops the node.
//
// Package engine/typed makes a state machine from functions on your own types. To work with bytes, fill in a [Simple] or
// implement [StateMachine]. To keep the state in your own database, implement [DiskStateMachine].
// Then call [Open] on every node:
//
//	node, err := engine.Open(engine.Config{
//		Node:    1,
//		Cluster: 42,
//		Members: map[wire.NodeID]string{1: "a:7000", 2: "b:7000", 3: "c:7000"},
//		Dir:     "/var/lib/app",
//		TLS:     certificate, // from package transport/certs; optional on loopback
//		NewStateMachine: func(wire.GroupID) engine.StateMachine {
//			return engine.Simple{Do: apply, Read: read, Save: save, Load: load}
//		},
//	})
//	if err != nil {
//		return err
//	}
//	defer node.Close()
//	result, err := node.Group(1).Do(ctx, cmd)
//	answer, err := node.Group(1).Read(ctx, query)
//
// Write with [Group.Do] and read with [Group.Read]. Both work on any node and wait through elections. Do executes its
// command exactly once; after an error, call it again only if [MayBeDone] is false. Other processes use package
// engine/client. The other methods pay only in these cases:
//
//	Go, GoQuery, GoBarrier   many calls in flight without a goroutine for each; leader only
//	ProposeBlock             commands that already come in batches; leader only
//	Propose, Query, Barrier  to fail at once on a follower, for example to redirect a client
//	ReadBarrier              reading your state directly, from many goroutines
//	QueryLease               reads without a round trip, if you trust the clocks; leader only
//	QueryStale               reads without a round trip, if they may be stale
//
// Package [api] documents the interfaces, results and errors. docs/embed/ has longer guides.
//
// # Starting a node
//
// A node that has lost its data must not vote, because it could contradict its earlier votes. A node with an empty data
// directory therefore asks its peers, and recovers from them. If they are empty too, the cluster may be new, or may have
// lost all its volumes. Only you know which, so the nodes wait until you call [Node.Bootstrap] on one of them, or run
// "paxbench init". Use the same Config at every start.
//
// # Guarantees
//
// docs/reference/guarantees.md states what you can rely on: durability, one order on all replicas, execution exactly
// once, linearizable reads and rising epochs. It also says when a full or failing disk makes a node wait, and when it
// stops the node. [Node.Wait] returns the error that stopped it.
//
// [ErrUnknown] means that a command may or may not have been executed. A command whose result is too large is executed,
// but returns [ErrResultLost]; the smaller results of concurrent calls still arrive. Any other error means that the
// command was not executed.
//
// # Commands, blocks and slots
//
// A command is a byte string that only the state machine interprets. A block (wire.Block) holds commands from one
// client with consecutive sequence numbers. The leader concatenates blocks into a batch and proposes the batch for a
// slot, which is a position in the log (an index, in Raft). The slot is chosen (committed) once a quorum has written it
// to disk. Every node applies chosen slots in order, and the leader replies to each block. Nothing between the client
// and Apply handles individual commands.
//
// # Concurrency
//
// The methods of Node and Group are safe for concurrent use. A few workers run the protocol of all groups, and a pool of
// goroutines calls the state machines. docs/internals/architecture.md lists every goroutine.
//
// State machine methods and callbacks such as [Completion] must not block, and must not call Status, Close, or a
// blocking Propose or Query on the same node. A slow state machine stalls only its group, and delays Status by at most
// one second and Close by at most five. A callback that reports an error may run on a worker, and then stalls all of
// that worker's groups.
//
// # The other names
//
//   - Monitoring: [Node.Ready], [Group.Status] and [Node.Measurements].
//   - Members and leaders: [Group.EnsureMembers], [Group.Transfer] and [Group.WhileLeading].
//   - Backups and repairs: [Node.Backup], [Restore], [Examine], [CheckStores] and [PlanRefounding].
//
// # Plumbing
//
// These names are exported for other parts of this module. An application does not need them.
//
//   - For the simulator: [Limits].
//   - For the benchmark, as parts of [Metrics]: [Activity], [ApplierTimes], [BatchWaits], [CommandStages], [Instances],
//     [Takeovers] and [Tuning].
//   - For the client and the command: [Welcome], [GroupsStatus], [GroupsMembers], [CheckStanding], [HasJoined],
//     [PatientLogger] and [SnapshotMembers].
//
// The protocol itself is in engine/paxos, the log in engine/wal, the network in engine/transport and the snapshot
// format in engine/snapshot. docs/internals/architecture.md follows a command through the code.
package engine
