// Package paxos implements the consensus core, one replica of one Paxos group, as a deterministic function of its
// inputs.
//
// A program that embeds the engine imports it for [Change], which describes a membership change, and for the settings
// [Mode], [Quorums], [Backoff] and [Learn] of engine.Config. Only the engine needs to run a [Replica].
//
// # Overview
//
// A Replica is the acceptor, proposer and learner for one log of slots. It has no clock, goroutine, lock, socket or
// file. The caller reports time with Tick, messages with Step and completed writes with Durable, and collects the
// resulting work with Output. Two replicas that receive the same calls behave identically, so a test or simulator can
// try any schedule and replay it from a seed. A Replica is not safe for concurrent use. Every call does a bounded
// amount of work.
//
// docs/internals/protocol.md explains the protocol and why it is safe: choosing a value, elections, the three modes,
// membership changes, leases and auxiliary nodes. docs/reference/glossary.md defines the terms. For readers who know
// Raft: a ballot corresponds to a term, a slot to a log index, and the chosen prefix to the commit index. Labels such
// as P1a and P2c refer to the invariants in Lamport's Paxos Made Simple.
//
// Some exported names and message kinds use other words than the comments do:
//
//	Probe               pre-vote
//	Suspect, Heal       a replica that may have lost votes; its recovery
//	Back, Seen          request and reply of the startup check for a rolled-back data directory
//	Chain, Sum          log checksum
//	Dispute, Astray     divergence check; a replica whose log has diverged
//	Restful, Rested     quiescence of an idle group
//	Spread, Favourite   leader balancing; the preferred leader
//	Silence             adaptive election timeout
//	Founding, Founded   the initial membership
//	Seat                acceptor state of a single Paxos instance
//
// # Safety rules
//
//   - A reply carries the ballot that was current when its record was created, and is sent only when that record is
//     durable (Outgoing.Gate).
//   - A tally belongs to one ballot and counts each node once.
//   - A vote raises the promise, so the record of a vote also records the promise.
//   - From a leader's announcement of the chosen prefix, a follower learns only the slots in which it voted at that
//     leader's ballot. A leader steps down before it learns a value that it did not propose (learner.go).
//   - A candidate gives up if it finds a vote in a slot too far ahead to store. Ignoring the vote could lose a chosen
//     value.
//   - A replica that may have lost votes is passive until it has recovered them from its peers. Its earlier promises
//     and votes no longer count (vote_recovery.go).
//   - A restarted replica first asks its peers whether they received promises or votes that its log lacks (startup.go).
//   - Only members count, and each counts once (senders.go). Package engine/internal/identity decides who may connect,
//     and whether the replica's own votes can be trusted after a start.
//   - A replica stops if it has learned different values than a majority (checksum.go, divergence.go).
//   - A replica stops if it sees two values in a chosen slot, or two values at one ballot in the same slot.
//
// # Where to look
//
// Begin with the three roles of Paxos Made Simple. Each is a type with its own state and rules.
//
//	proposer  proposer.go: phase 1; promises.go: picking the value to propose; leader.go: phase 2
//	acceptor  acceptor.go: promises and votes; instance.go: the rules for one slot; ack.go: notifying learners
//	learner   learner.go: counting votes, the chosen prefix; fetch.go: catching up
//
// Replica combines the roles (replica.go) and routes messages to them (step.go, follower.go). A mode drives the roles
// (mode.go), and each mode's step function lists the messages it handles.
//
//	multi  multi.go: Multi-Paxos
//	basic  basic.go: both phases in every slot; beacon.go: deciding who proposes, finishing holes
//	fast   fast.go: Fast Paxos; fastvote.go: counting votes by value; coordinator.go: slot recovery
//	       slots.go: code shared by basic and fast
//
// The remaining parts add what a production system needs beyond the paper.
//
//	election     election.go: tracking the leader; timeout.go: adaptive election timeout;
//	             resign.go: leadership transfer; balance.go: preferred leaders; quiesce.go: idle groups;
//	             applying.go: state machines that hang or lag; disk.go: slow or hung disks;
//	             heartbeat.go: when a leader sends heartbeats; slack.go: ticks that the caller may postpone
//	membership   members.go: which nodes decide which slot; change.go: the leader's part in a change;
//	             catchup.go: waiting for the future members; change_joiner.go: the caller's consent to a new voter
//	recovery     vote_recovery.go: lost votes; startup.go: rolled-back directories; incarnation.go;
//	             doubts.go: evidence of lost votes; recovery_poll.go: the poll before a request;
//	             recovery_reply.go: helping a peer; recovery_quorum.go: whose replies count;
//	             torn_tail.go: unfinished writes and copies
//	audit        checksum.go: log checksums; divergence.go: resolving a mismatch
//	reads        read.go: linearizable reads; read_index.go: reads on followers
//	flow         link.go: resending and timeouts on slow or long links; lag.go: followers that lag
//	eviction     evict.go: keeping older values only on disk; index.go, log_indexed.go: what remains of them in memory;
//	             replay.go: starting without them
//	memory       memory.go: sharing a node's memory; promises_shared.go: holding the peers' equal votes once
//	grantor      lease.go: both sides of the leader's lease
//	auxiliaries  auxiliary.go: acceptors without a state machine
//
// All parts build on config.go, env.go (time, peers), output.go, log.go, ballot.go and quorum.go. state.go and retain.go
// rebuild a replica from its records, with old_logs.go for those of early releases. salvage.go
// rebuilds a group that has lost its quorum.
//
//	single/    single-decree Paxos, with each role as a small type
//	testdata/  protocol traces, message by message
//
// TestTraces runs the traces. TestRandomSchedules ("make search") gives replicas random inputs of every kind, with
// messages that arrive many elections late. It checks the invariants in oracle_test.go, and progress once faults stop.
// TestRandomRounds picks random complete exchanges among five nodes, which finds bugs that take several leader changes
// to appear.
package paxos
