// Package lease implements PaxosLease (Trencseni, Gazso, Reinhardt, PaxosLease: diskless
// Paxos for leases, 2012). A majority grants a lease to at most one node at a time, without disks or synchronized
// clocks. The leader's lease in package paxos reuses Grant, End, Until and Drift.
//
// # The algorithm
//
// The algorithm runs the two phases of single-decree Paxos. An acceptor forgets an accepted lease when it expires, and
// forgets everything when it restarts.
//
//   - The proposer sends Prepare(b).
//   - An acceptor that has promised a higher ballot sends Reject. Otherwise it sends Promise(b), with the current owner
//     if it knows of one.
//   - Once a majority reports no owner other than the proposer, the proposer starts its timer and sends Propose(b,
//     owner, span).
//   - An acceptor that has promised a higher ballot sends Reject. Otherwise it sends Accepted(b), and remembers the
//     lease for span by its own clock.
//   - Once a majority has accepted, the proposer owns the lease. The lease ends span minus drift after Propose was
//     sent.
//
// A node may propose only itself as the owner. An owner renews its lease by running a new round before the lease
// expires; its own existing grants do not block it. Release ends the acceptors' grants early.
//
// Like the consensus core, a Member is a deterministic function of its inputs. Tick reports the time, Step delivers a
// message, and Output returns the messages to send. They are wire.KindLease messages, so any of the engine's transports
// can carry them. A Member is not safe for concurrent use.
//
// # Why there is only one owner
//
// Suppose that P owns the lease at ballot b, and Q at a higher ballot q. The majority that accepted b and the majority
// that promised q share a node Z. If Z promised q first, it rejected b. If Z accepted b first, it reported P to Q
// unless its grant had expired. In that case P's lease had expired too, because P starts its timer earlier and
// subtracts the drift (see End). This argument requires Z to remember its promise and its grant for as long as P may
// rely on them.
//
// # Restarts, and a flaw in the published algorithm
//
// A restarted acceptor has lost its state. In the paper (section 4), it waits for a time M, longer than any lease,
// before it takes part again. That wait covers the leases it had accepted, but not its promises:
//
//  1. P sends Prepare(7). A and B promise and report no owner. Their replies are delayed.
//
//  2. A restarts, waits for M and takes part again.
//
//  3. Q sends Prepare(5). A and C promise and accept, so Q owns the lease.
//
//  4. P receives the promises and proposes at ballot 7. A and B accept, so P also owns the lease.
//
// The published proposer starts its timer only at Propose, so it may count arbitrarily old promises. In this package, a
// proposer abandons a round that lacks a majority of promises one lease period after Prepare, by its own clock. A
// restarted node waits for two lease periods: one for its promise, and one for a lease won with that promise. If clock
// rates are off by at most r, the round and its lease last at most 2(span-drift)/(1-r) in real time, and the wait lasts
// at least 2*span/(1+r). Drift chooses the drift so that the wait is never the shorter of the two.
//
// # Late messages
//
// A late Prepare or Propose makes an acceptor promise or grant something that no node relies on. This is safe, but may
// delay other nodes by one span. A late Promise or Accepted is ignored because its round is over. Ballot counters are
// not persisted, so a restarted proposer may reuse a ballot. Messages therefore carry a random run ID (Config.Life),
// and replies to an earlier run are ignored. A Release names its ballot, so a late one cannot end a newer lease.
//
// # Relation to the leader's lease
//
// The leader's lease does not run this algorithm. A leader already has a durably prepared ballot, so its lease needs
// only phase 2, which is piggybacked on heartbeats and adds no messages. The two leases share the acceptor's side
// (Grant) and the clock arithmetic (End, Drift). The flaw above cannot affect the leader's lease, because its promises
// are on disk. A restarted follower therefore waits for only one lease period.
package lease
