package paxos

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Replica is one member of one group. It puts the roles together, and hands each input to the role or the mode that it
// is for. The package comment says where to find them.
type Replica struct {
	env

	// A part points only to parts above it in this list. It calls the others through a small interface of its own.
	log          slotLog
	ballots      ballots
	members      membership
	incarnations incarnations
	lease        grantor
	election     election
	audit        audit
	learner      learner
	acceptor     acceptor
	promises     promises
	reads        reads
	proposer     proposer
	healing      healing

	mode mode
}

// New makes a replica. st is what was recovered, and belongs to the replica from now on; nil is an empty disk. The
// first Output hands out the recovered chosen slots above the snapshot. New panics if the configuration is invalid: see
// Config.Validate.
func New(c Config, st *State) *Replica {
	if err := c.Validate(); err != nil {
		panic("BUG: " + err.Error())
	}
	c = c.WithDefaults()
	if st == nil {
		st = c.newState()
	}
	r := assemble(c, st)
	for i := range r.nodes {
		r.contactAdded(i)
	}
	r.members.start(st.memberships)
	r.incarnations.start()
	r.healing.start(st)
	for s := st.snapshot + 1; s <= st.chosen; s++ {
		r.learner.deliver(s)
	}
	r.election.restart()
	r.healing.startBack()
	r.mode.start()
	return r
}

// assemble gives each part its recovered state and the parts that it uses.
func assemble(c Config, st *State) *Replica {
	r := &Replica{log: st.log, lease: newGrantor(&c)}
	r.log.eviction.first = r.log.last() + 1
	r.env = env{
		c: c, rng: rng(c.Seed ^ uint64(c.Self)<<32 ^ uint64(c.Group)), prefix: &r.learner.chosen,
		self: slices.Index(c.Nodes, c.Self), nodes: slices.Clone(c.Nodes), peers: make([]peer, len(c.Nodes)), aux: newAuxiliaries(&c, st),
	}
	r.ballots = ballots{self: c.Self, counter: st.Promised().Counter(), jump: wire.BallotJumpMax}
	r.members = membership{env: &r.env, host: r}
	r.mode = newMode(r) // it adjusts ballots and members
	r.incarnations = incarnations{env: &r.env, remembered: st.incarnations}
	r.election = election{env: &r.env, members: &r.members, lease: &r.lease}
	r.audit = audit{env: &r.env, log: &r.log, members: &r.members, election: &r.election, host: r, sums: sums{on: c.Compares}}
	r.learner = learner{
		env: &r.env, log: &r.log, ballots: &r.ballots, members: &r.members, election: &r.election, audit: &r.audit, mode: r.mode,
		chosen: st.snapshot, applied: st.snapshot, trimmed: st.snapshot, told: st.told,
	}
	r.acceptor = acceptor{
		env: &r.env, log: &r.log, members: &r.members, incarnations: &r.incarnations, learner: &r.learner,
		promised: st.promised, highest: st.highest,
	}
	r.promises = promises{env: &r.env, log: &r.log, ballots: &r.ballots, members: &r.members, learner: &r.learner}
	r.reads = reads{env: &r.env, mode: r.mode}
	r.proposer = proposer{
		env: &r.env, log: &r.log, ballots: &r.ballots, members: &r.members, incarnations: &r.incarnations, lease: &r.lease,
		election: &r.election, audit: &r.audit, learner: &r.learner, acceptor: &r.acceptor, promises: &r.promises,
		reads: &r.reads, mode: r.mode,
	}
	r.healing = healing{
		env: &r.env, log: &r.log, ballots: &r.ballots, members: &r.members, incarnations: &r.incarnations,
		election: &r.election, learner: &r.learner, acceptor: &r.acceptor, promises: &r.promises, mode: r.mode, host: r,
	}
	return r
}

// Output returns what is to be done since the last call. Type Output says who owns what.
func (r *Replica) Output() *Output {
	r.begin()
	r.acceptor.endOutput()
	r.mode.output()
	r.reads.roundOpen = false
	r.handedOut = true
	r.out.LastLSN = r.disk.lsn
	return &r.out
}

// Propose puts a batch into the next slot. accept was made by wire.NewAccept and holds the batch. The replica keeps the
// reference only if the outcome is Taken. It doesn't check the batch: the caller vouches for it.
func (r *Replica) Propose(accept *wire.Buffer) (wire.Slot, Outcome) {
	r.begin()
	return r.mode.propose(accept)
}

// Tick advances the time by one unit.
func (r *Replica) Tick() {
	r.begin()
	r.now++
	r.ballots.tick()
	r.checkDisk()
	if r.proposer.leading == nil {
		r.learner.fetchTick()
	}
	switch {
	case r.healing.suspect.on:
		r.healing.tick()
	case r.audit.dispute.on:
		r.audit.tick()
	case r.healing.back.waiting():
		r.healing.backTick()
	default:
		r.mode.tick()
	}
}

// checkDisk notices a disk that has finished nothing for too long. Its node may not lead: however lively its
// heartbeats, nothing that it accepts becomes durable (docs/faults.md F22).
func (r *Replica) checkDisk() {
	if r.disk.stalled || !r.disk.busy() || r.now-r.disk.moved < uint64(r.c.StallTicks) || plant.Is(plant.StalledDiskLeads) {
		return
	}
	r.disk.stalled = true
	r.event(Event{Kind: EventDiskStall, Ballot: r.election.ballot})
	if r.election.role != Follower && r.election.role != Proposer {
		r.proposer.stepDown("its disk stalls")
	}
}

// Durable tells the replica that its records up to lsn are on the disk. Calls may skip and repeat numbers.
func (r *Replica) Durable(lsn wire.LSN) {
	r.begin()
	if !r.disk.advance(lsn, r.now) {
		return
	}
	r.proposer.ownPromiseDurable()
	for {
		o, ok := r.acceptor.own.pop(lsn)
		if !ok {
			break
		}
		r.mode.recorded(o)
	}
	r.learner.advance()
	if l := r.proposer.leading; l != nil {
		l.leadOn()
	}
	r.healing.checkDurable()
}

// Applied tells the replica that the state machine has executed every slot up to s.
func (r *Replica) Applied(s wire.Slot) {
	r.begin()
	r.learner.markApplied(s)
}

// Trim forgets the slots up to and including s, which a durable snapshot has. Trimming beyond what is applied is a bug.
func (r *Replica) Trim(s wire.Slot) {
	r.begin()
	r.learner.trim(s)
}

// Installed tells the replica that a snapshot at slot s, received from a peer, is durable and is the state machine's
// state now. h is the snapshot's configurations; nil if the membership never changes. Nothing is undone: neither the
// promise, nor a chosen prefix that is already beyond s.
func (r *Replica) Installed(s wire.Slot, h Memberships) {
	r.begin()
	if plant.Is(plant.InstallForgetsPromise) {
		r.acceptor.promised = 0
	}
	if s <= r.learner.chosen {
		r.learner.markApplied(s)
		return
	}
	r.mode.skipTo(s)
	r.learner.skipTo(s)
	if !plant.Is(plant.VotesSurviveInstall) || !r.log.whole(s) {
		r.learner.trim(s)
	}
	r.audit.stateReplaced(s)
	if h != nil && !plant.Is(plant.MembersNotInSnapshot) {
		r.members.set(h)
		r.members.checkRemoved(&r.members.current().Membership)
	}
	r.learner.advance()
	// Ask at once for the slots above the snapshot. A few ticks later the others may have trimmed them, and under load
	// the next snapshot would be too old again.
	r.healing.askAll()
	r.learner.sendFetch()
}

// Missed tells the replica that frames with values for this replica were dropped, and that there is room again. They
// were proposals of ballot b up to slot s, or, with s 0, chosen values only. The replica soon asks for what it still
// lacks. Otherwise a follower whose vote completes the quorum would get one slot with each of the leader's repeats, for
// seconds after an election with many open slots.
func (r *Replica) Missed(b wire.Ballot, s wire.Slot) {
	r.begin()
	r.learner.missed(b, s)
}

// PeerGone is a hint that the process of node n is gone: its connections ended and its port is closed. The hint may be
// late, missing or wrong. If n leads, the others start an election soon, without waiting for its silence to last. A
// short random wait keeps two of them from the same tick. A leader that is alive after all is followed again at its
// next heartbeat, and no probe succeeds while a quorum hears it.
func (r *Replica) PeerGone(n wire.NodeID) {
	r.PeerBack(n) // if it comes back
	r.election.leaderGone(n)
}

// Resign ends this replica's leadership because it is about to stop. It releases the lease, and the others need not
// wait for its silence.
func (r *Replica) Resign(why string) {
	r.begin()
	if r.proposer.leading != nil {
		r.proposer.stepDown(why)
	}
}

// Close releases every frame the replica holds. Nothing may be called afterwards.
func (r *Replica) Close() {
	r.begin()
	r.promises.drop()
	if r.proposer.leading != nil {
		r.proposer.leading.release()
	}
	r.mode.close()
	r.log.dropTo(r.log.last())
}

// Config is the configuration with its defaults.
func (r *Replica) Config() Config { return r.c }

// Status returns a copy of the replica's state.
func (r *Replica) Status() Status {
	st := Status{
		Role: r.election.role, Leader: r.election.leader, Ballot: r.election.ballot, Promised: r.acceptor.promised,
		Chosen: r.learner.chosen, Heard: r.learner.told.upTo, Applied: r.learner.applied, Trimmed: r.learner.trimmed, Last: r.log.last(),
		Window: r.c.Window, LogBytes: r.log.bytes, AheadBytes: r.log.ahead(), PromiseBytes: r.promises.bytes(), Reads: len(r.reads.queue),
		Ignored: r.count.ignored, Stale: r.count.stale, Resent: r.count.resent, Refused: r.count.refused, Leased: r.count.leased,
	}
	r.healing.status(&st)
	if !r.healing.suspect.on {
		r.audit.status(&st)
	}
	st.Members, st.Removed, st.Replica = r.members.newest().Slot, r.members.removed, r.members.onlyReads(r.self)
	st.Voted = r.acceptor.lastVoted() > 0
	st.Auxiliary, st.EvictedBytes = r.onlyVotes(), r.log.eviction.bytes
	r.mode.status(&st)
	return st
}

// Held is how much of its bounded resources a replica uses. Status explains the fields.
type Held struct {
	LogBytes     int64
	PromiseBytes int64
	Reads        int
}

// Held is a cheap part of Status.
func (r *Replica) Held() Held { return Held{r.log.bytes, r.promises.bytes(), len(r.reads.queue)} }

// Choked reports whether nothing can be chosen because logs are full: this replica's, or, if it leads, those of too
// many others.
func (r *Replica) Choked() bool {
	if r.proposer.leading == nil || !r.learner.hasRoom() {
		return !r.learner.hasRoom()
	}
	return !r.members.canChoose(r.proposer.leading.roomy())
}

// ChosenAt returns slot s of the chosen prefix. ok is false if it isn't chosen yet, trimmed or evicted. The frame stays
// the replica's: Retain it before the next call.
func (r *Replica) ChosenAt(s wire.Slot) (c Chosen, ok bool) { return r.learner.at(s) }

// The rest of this file is what one role's findings mean to the others: healingHost and membershipHost.

// standAside ends our proposals and any leadership, because this replica becomes passive.
func (r *Replica) standAside(why string) {
	r.mode.suspend()
	r.proposer.stepDown(why)
}

// peerForgot removes node i's promises and votes from the open tallies. Completed quorums stand: see healing.
func (r *Replica) peerForgot(i int) {
	r.peers[i].voted, r.peers[i].promised = 0, 0
	r.promises.reset(i)
	r.proposer.uncount(i)
	r.mode.uncount(i)
	r.learner.uncount(i)
}

func (r *Replica) contactAdded(i int) {
	r.incarnations.recall(i)
	r.promises.reset(i)
}

func (r *Replica) contactDropped(i int) {
	r.acceptor.flushAck()
	r.peerForgot(i)
	r.acceptor.reported = r.acceptor.reported.without(i)
	r.healing.suspect.others = r.healing.suspect.others.without(i)
	r.incarnations.set(i, 0)
	if l := r.proposer.leading; l != nil {
		l.followers[i] = follower{}
	}
}

func (r *Replica) membersInForce() {
	if l := r.proposer.leading; l != nil {
		l.inherited, l.inheritMark, l.lateAsked = false, 0, 0
	}
}
