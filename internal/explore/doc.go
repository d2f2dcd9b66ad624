// Package explore is a model checker that visits every reachable state of a small
// cluster.
//
// It runs the real paxos.Replica, not a model. A scope bounds the search to 3 nodes and a few elections, values, slots
// and crashes. The network may drop, duplicate and reorder any message.
//
//	paxbench sim --explore list       # list the scopes
//	paxbench sim --explore takeover   # explore one scope
//	make explore                      # explore the large scopes
//
// # What is enumerated
//
//   - Messages: any sent message can be delivered at any time, in any order, any number of times, or never.
//   - Disks: any prefix of the unsynced records can become durable at any time. Messages wait for the disk when the
//     core requires it.
//   - Crashes: a node can crash at any time and restart with any prefix of its unsynced records.
//   - Elections: any node that the scope allows can start one at any time, even if it leads or a healthy leader exists.
//   - Values: any leader can propose its next value at any time.
//   - Fast mode: any node can send values to the acceptors in an open round, and the coordinator can recover open slots
//     at any time.
//   - Optionally: several messages per loop iteration, heartbeats at any time, Fetches (also of open slots), pre-votes
//     and reads.
//
// After each step, the search checks S1, S2, S3, S4, S5, S7 and S10 from docs/reference/guarantees.md, and also these
// properties:
//
//   - T: every promise or vote that a node has tallied is durable on the voter's disk.
//   - S15: no node enters recovery unless its disk has lost durable data.
//   - L: a leader leaves no hole in the log.
//   - BUG: the core does not panic.
//   - END: from a terminal state, with ticks and no further losses, a new value is chosen and learned on every node.
//
// # How it works
//
// Each step belongs to one node, and depends only on that node's state and input. So the search numbers the states of
// each node, and computes each step once with a real replica. A cluster state is three such numbers in an exact 64-bit
// key, which cannot collide. The network needs no state of its own, because each node's state includes the messages
// that it has sent.
//
// To put a replica into a given state, the search replays the inputs that first led there on a new replica
// (space.materialize explains why it does not copy). Two replicas are in the same state if all of their fields are
// equal, apart from those that encode.go lists. The search is breadth-first, so each counterexample is as short as
// possible. It is printed in the format of the trace files in engine/paxos/testdata.
//
// # Size of the scopes
//
// These figures come from "paxbench sim --explore SCOPE --explore-ends 300" (1000 for full), with GOMAXPROCS=1 on a
// busy 2-core machine. All six scopes were exhausted. The memory column covers only the set of cluster states; the
// states of individual nodes take additional, unbounded memory.
//
//	scope          states  transitions  depth   time     memory
//	takeover       64,453      244,765     24  1.7 s
//	one           376,430    1,848,541     28  3.2 s
//	watermark     445,260    1,334,742     35  6.9 s
//	full       53,426,521  314,325,143     37  319 s  1,124 MiB
//	collide       463,332    2,469,796     30  2.0 s
//	fast       15,954,039   98,512,979     33   64 s    320 MiB
//
// The counts are the same on every machine but change with the core, so treat them as orders of magnitude. The last two
// rows come from a later version of the core, in which takeover has 113,246 states. The scopes contest and
// rival do not fit in memory, and exist because they find planted bugs early. "make explore" runs contest up to a bound
// (Options.StatesMax). It runs rival only on request, and exhausts the other large scopes.
//
// # What is not enumerated
//
//   - More than 3 nodes, recovery of lost votes, and snapshots. TestRandomRounds in engine/paxos covers these at random
//     with five nodes.
//   - Basic mode.
//   - Reads in fast mode, and fast mode with more than three nodes, where the fast rule differs from a majority.
//   - Log trimming, and promises that are split into several parts.
//   - Retransmission after RetransmitTicks. The network duplicates messages anyway.
//   - Stalled disks, and damage to durable data.
//   - The engine around the core.
//   - Slots above the scope's bound. Accepts for them are dropped.
//
// There is no symmetry reduction, because ballots order the nodes and the proposers differ from the other node.
//
// # Files
//
//	scope.go     bounds of a search
//	setup.go     initial state of a scope
//	node.go      a replica and its disk
//	input.go     steps that a node can take
//	message.go   numbering of messages, records and values
//	encode.go    canonical encoding of a replica's state
//	space.go     states of individual nodes
//	search.go    breadth-first search over cluster states
//	set.go       set of visited states
//	check.go     safety properties
//	liveness.go  the END property
//	fast.go      differences in fast mode
//	trace.go     printing of counterexamples
package explore
