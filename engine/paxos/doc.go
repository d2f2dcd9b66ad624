// Package paxos is the pure core of the engine: one replica of one group of Paxos, as a function of its inputs.
//
// # What it is
//
// A Replica is acceptor, proposer and learner over one log of slots. It has no clock, no goroutine, no lock, no socket and
// no file: time comes in as Tick, messages as Step, finished writes as Durable, and what is to be done goes out as Output.
// Two replicas fed the same calls do the same things, which is what lets a test or a simulator try any schedule and
// replay it from a seed. It is not safe for concurrent use: one goroutine owns it. Every call is bounded work.
//
// docs/protocol.md explains the protocol: how a slot is chosen, how a leader is made, the three modes, changes of the members, leases
// and auxiliary nodes, each with its argument. docs/glossary.md explains the words.
//
// # What keeps it safe
//
//   - An answer names the ballot of the moment when its record was made, and leaves when that record is durable (Outgoing.Gate).
//   - A tally belongs to one ballot, and is a set of nodes.
//   - A vote raises the promise. A record of a vote is also a record of the promise.
//   - A follower learns from an announcement only what it voted for at the announcer's ballot.
//   - A candidate that finds a vote in a slot too far up to hold gives up. Leaving the vote out could lose a chosen value.
//   - A replica that may have forgotten something is passive until others have healed it. Its earlier promises and
//     votes no longer count (suspect.go).
//   - A replica that starts on a log first asks the others whether they have seen more of it (back.go).
//   - Only members count, each once. Whose messages reach a replica, and whether its own votes may be trusted after a start, is decided
//     before this package sees anything (engine/internal/identity).
//   - A replica that has learned other values than a majority stops (chain.go, dispute.go).
//   - Two values in a chosen slot, or at one ballot in a slot, stop the node.
//
// # Where to look
//
// Begin with the three roles of Paxos Made Simple. Each is a type with its own state and rules.
//
//	proposer   proposer.go: phase 1; promises.go: the value to propose; leader.go: phase 2
//	acceptor   acceptor.go: promises and votes; seat.go: the rules for one slot; ack.go: telling the learners
//	learner    learner.go: counting votes, the chosen prefix; fetch.go: catching up
//
// Replica puts the roles together (replica.go), and routes messages to them (step.go, follower.go). A mode directs them
// (mode.go), and its step function lists its messages.
//
//	multi   multi.go: Multi-Paxos
//	basic   basic.go: both phases in every slot; beacon.go: who proposes, holes
//	fast    fast.go: Fast Paxos; fastvote.go: votes by value; recovery.go: the coordinator
//	        slots.go: what basic and fast share
//
// The other parts are what a running system needs beyond the paper.
//
//	election      election.go: who leads; silence.go: timeouts; spread.go: hand-overs; rest.go: idle groups
//	membership    members.go: who decides which slot; change.go: the leader's part in a change
//	healing       suspect.go: damaged disks; back.go: older copies of a directory; incarnation.go
//	audit         chain.go: sums of the learned values; dispute.go: whose sum is right
//	reads         read.go: linearizable reads
//	eviction      evict.go: older values stay only on the disk
//	grantor       lease.go: the leader's lease, on both sides
//	auxiliaries   auxiliary.go: acceptors without a state machine, and what they mean to each role
//
// All of them build on env.go (time, peers, output), log.go, ballot.go and quorum.go. state.go recovers a replica from
// its records, and salvage.go a group that has lost its quorum.
//
//	single/       one decree: the roles as small types
//	conform/      a suite for any implementation; conform/toy/: one with every classic mistake
//	lease/        PaxosLease
//	testdata/     the protocols' stories, message by message
//
// TestTraces tells the stories; TestRandomSchedules tries thousands of random schedules with crashes, loss, repetition and
// reordering against agreement, durability, linearizability of reads, and progress once the faults stop. TestRandomRounds draws whole
// exchanges between some of five nodes, and finds bugs that need several leaderships.
package paxos
