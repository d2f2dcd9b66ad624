package paxos

import (
	"math"
	"slices"

	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Replica is one member of one group. It combines the roles and passes each input to the role or mode that handles it.
// The package comment lists the files that implement them.
type Replica struct {
	env

	// The following components are in dependency order: each holds pointers only to the components above it. A
	// component that must call one below it does so through a small interface.
	log           slotLog
	ballots       ballots
	members       membership
	incarnations  incarnations
	lease         grantor
	election      election
	audit         audit
	learner       learner
	acceptor      acceptor
	promises      promises
	reads         reads
	followerReads followerReads
	proposer      proposer
	recovery      recovery

	mode mode

	hiddenControls
}

// controls has the methods of a Replica that are only for the engine, which reaches them with hidden.In.
type controls struct{ *Replica }

type hiddenControls = hidden.Field[controls]

// New returns a replica that starts from st, the state loaded from disk, and takes ownership of st. A nil st stands for
// an empty disk. The first Output delivers the loaded chosen slots above the snapshot (but see State.Stream). New panics
// if c is invalid (see Config.Validate).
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
	r.audit.resume(st.snapshot, st.checksum)
	if !st.proven() && !r.onlyVotes() {
		r.learner.recordSkipped(st.snapshot)
	}
	r.recovery.start(st)
	for s := st.snapshot + 1; s <= st.chosen; s++ {
		r.learner.deliver(s)
	}
	r.election.restart()
	r.recovery.beginStartupCheck()
	r.mode.start()
	return r
}

// assemble gives each part its loaded state and pointers to the parts that it uses.
func assemble(c Config, st *State) *Replica {
	trimmed := st.retain()
	r := &Replica{log: st.log, lease: newGrantor(&c)}
	*hidden.Get(&r.hiddenControls) = controls{r}
	r.env = env{
		c: c, rng: rng(c.Seed ^ uint64(c.Self)<<32 ^ uint64(c.Group)), prefix: &r.learner.chosen,
		self: slices.Index(c.Nodes, c.Self), nodes: slices.Clone(c.Nodes), peers: make([]peer, len(c.Nodes)),
		aux: newAuxiliaries(&c, st), disk: disk{hadPromise: st.promised != 0},
	}
	r.ballots = ballots{self: c.Self, counter: st.Promised().Counter(), jump: wire.BallotJumpMax}
	r.members = membership{env: &r.env, host: r}
	r.mode = newMode(r) // newMode modifies r.ballots and r.members
	r.incarnations = incarnations{env: &r.env, remembered: st.incarnations}
	r.election = election{env: &r.env, members: &r.members, lease: &r.lease}
	r.audit = audit{env: &r.env, log: &r.log, members: &r.members, election: &r.election, host: r}
	r.learner = learner{
		env: &r.env, log: &r.log, ballots: &r.ballots, members: &r.members, election: &r.election, audit: &r.audit,
		mode:   r.mode,
		chosen: st.snapshot, applied: st.snapshot, trimmed: trimmed, told: st.told, replay: st.stream.replay,
		aheadLimit: math.MaxInt64, fetchLimit: fetchAheadBytes,
	}
	r.acceptor = acceptor{
		env: &r.env, log: &r.log, members: &r.members, incarnations: &r.incarnations, learner: &r.learner,
		promised: st.promised, highest: st.highest, replyRoom: math.MaxInt64,
	}
	r.promises = promises{env: &r.env, log: &r.log, ballots: &r.ballots, members: &r.members, learner: &r.learner,
		limit: math.MaxInt64}
	r.reads = reads{env: &r.env, mode: r.mode}
	r.followerReads = followerReads{env: &r.env}
	r.proposer = proposer{
		env: &r.env, log: &r.log, ballots: &r.ballots, members: &r.members, incarnations: &r.incarnations,
		lease:    &r.lease,
		election: &r.election, audit: &r.audit, learner: &r.learner, acceptor: &r.acceptor, promises: &r.promises,
		reads: &r.reads, mode: r.mode,
	}
	r.recovery = recovery{
		env: &r.env, log: &r.log, ballots: &r.ballots, members: &r.members, incarnations: &r.incarnations,
		election: &r.election, learner: &r.learner, acceptor: &r.acceptor, promises: &r.promises, mode: r.mode, host: r,
	}
	return r
}

// Output returns the work produced since the last call. See the Output type for the ownership rules.
func (r *Replica) Output() *Output {
	r.begin()
	r.acceptor.endOutput()
	r.mode.output()
	r.checkFollowerReads()
	r.followerReads.request()
	r.learner.fetchMore()
	r.reads.roundOpen = false
	r.handedOut = true
	r.out.LastLSN = r.disk.lsn
	return &r.out
}

// Propose proposes a batch in the next slot. accept must come from wire.NewAccept and hold the batch. The replica takes
// over the caller's reference only if the outcome is Taken. The caller must ensure that the batch is valid, because
// Propose does not check it.
func (r *Replica) Propose(accept *wire.Buffer) (wire.Slot, Outcome) {
	r.begin()
	return r.mode.propose(accept)
}

// Tick advances the replica's logical clock by one tick.
func (r *Replica) Tick() {
	r.begin()
	r.now++
	r.ballots.tick()
	r.acceptor.reportsTick()
	r.checkDisk()
	r.measureDisk()
	r.checkApply()
	if r.proposer.leading == nil {
		r.learner.fetchTick()
	}
	if r.passive() && r.election.due() { // other replicas do this when they start a pre-vote
		r.election.giveUpLeader()
		r.members.checkRemoved(&r.members.newest().Membership)
	}
	switch {
	case r.recovery.state.on() && !r.recovery.startup.waiting():
		r.recovery.tick()
	case r.audit.divergence.on:
		r.audit.tick()
	case r.recovery.startup.waiting():
		r.recovery.startupTick()
	default:
		r.mode.tick()
	}
}

// Durable tells the replica that its records up to lsn are on disk. Calls may skip or repeat LSNs.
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
		l.proposeDeferred()
	}
	r.recovery.checkDurable()
}

// Applied tells the replica that the state machine has executed every slot up to s.
func (r *Replica) Applied(s wire.Slot) {
	r.begin()
	r.learner.markApplied(s)
}

// Trim discards the slots up to and including s, which must be covered by a durable snapshot. It panics if s has not
// been applied.
func (r *Replica) Trim(s wire.Slot) {
	r.begin()
	r.learner.trim(s)
}

// Covered tells the replica that the slots up to s could be trimmed, but stay in the log for peers that are catching up.
// In ModeMulti, which keeps them only on disk, they then no longer count toward Config.LogBytesMax.
func (r *Replica) Covered(s wire.Slot) {
	if r.c.Mode == ModeMulti {
		r.learner.covered = min(s, r.learner.applied)
	}
}

// ExtendLog lets the chosen slots exceed Config.LogBytesMax by the given bytes. The caller must Evict them from memory.
func (r *Replica) ExtendLog(bytes int64) { r.learner.extra = bytes }

// Crowded tells the replica whether its disk or its state machine has a backlog. While it has, the replica fetches one
// slot at a time, because the caller would have to drop the others.
func (r *Replica) Crowded(crowded bool) { r.learner.fetch.crowded = crowded }

// Saving tells the replica that a snapshot of the applied slot s is being written. The replica records that its log
// holds the chosen values up to s. Without that record, a start from the snapshot discards the log before it.
func (r *Replica) Saving(s wire.Slot) {
	r.begin()
	r.acceptor.recordPrefix(min(s, r.learner.chosen))
}

// Install tells the replica that a peer's snapshot at slot s is durable and has been loaded into the state machine. h
// holds the snapshot's configurations, and may be nil if the membership never changes. checksum is the Chosen.Checksum
// of slot s, or 0. Install never lowers the promise or the chosen prefix.
func (r *Replica) Install(s wire.Slot, h Memberships, checksum uint32) {
	r.begin()
	if plant.Is(plant.InstallForgetsPromise) {
		r.acceptor.promised = 0
	}
	if s <= r.learner.chosen {
		r.learner.replay.skipTo(s, checksum)
		r.learner.markApplied(s)
		return
	}
	r.mode.skipTo(s)
	if role := r.election.role; role == Preparing || role == Leader && !plant.Is(plant.LeadsPastSnapshot) {
		// The snapshot does not show whether our proposals were chosen (I1 on the learner type).
		r.proposer.stepDown("it installed a snapshot that covers slots it had prepared")
	}
	r.learner.skipTo(s, checksum)
	r.learner.recordSkipped(s)
	r.audit.stateReplaced(s)
	if !plant.Is(plant.VotesSurviveInstall) || !r.log.complete(s) {
		r.learner.trim(s)
	}
	if h != nil && !plant.Is(plant.MembersNotInSnapshot) {
		r.members.set(h)
		r.members.checkRemoved(&r.members.current().Membership)
	}
	r.learner.advance()
	// Request the slots above the snapshot immediately. The peers may trim them within a few ticks, and under load the
	// next snapshot would be too old as well.
	r.recovery.askAll()
	r.learner.sendFetch()
}

// Missed tells the replica that the caller dropped incoming frames for lack of space, and now has space again. The
// dropped frames were proposals at ballot b in slots up to s. If s is 0, they held only chosen values. The replica soon
// fetches the values that it lacks.
//
// Without this call, a follower that is needed for the quorum would receive only one slot per retransmission. After an
// election with many open slots, catching up would then take seconds.
func (r *Replica) Missed(b wire.Ballot, s wire.Slot) {
	r.begin()
	r.learner.missed(b, s)
}

// PeerGone is a hint that node n's process has exited, because its connections closed and its port refuses new ones.
// The hint may be late, missing or wrong. If n is the leader, this replica starts an election without waiting for the
// election timeout, after a short random delay that keeps followers from starting in the same tick. A wrong hint is
// harmless: the replica follows the leader again at its next heartbeat, and no pre-vote succeeds while a quorum hears
// from the leader.
func (r *Replica) PeerGone(n wire.NodeID) {
	r.PeerBack(n) // if n returns, it will need a heartbeat
	r.election.leaderGone(n)
}

// Close releases every frame that the replica holds. The replica must not be used afterwards.
func (r *Replica) Close() {
	r.begin()
	r.promises.drop()
	if r.proposer.leading != nil {
		r.proposer.leading.release()
	}
	r.mode.close()
	r.log.dropTo(r.log.last())
}

// Config returns the replica's configuration with defaults applied.
func (r *Replica) Config() Config { return r.c }

// Status returns a copy of the replica's state.
func (r *Replica) Status() Status {
	st := Status{
		Role: r.election.role, Leader: r.election.leader, Ballot: r.election.ballot, Promised: r.acceptor.promised,
		Chosen: r.learner.chosen, Heard: r.learner.told.upTo, Applied: r.learner.applied, Trimmed: r.learner.trimmed,
		Last:   r.log.last(),
		Window: r.c.Window, LogBytes: r.log.bytes, AheadBytes: r.log.ahead(), PromiseBytes: r.promises.bytes(),
		Reads:   len(r.reads.queue),
		Ignored: r.count.ignored, Stale: r.count.stale, Resent: r.count.resent, Refused: r.count.refused,
		Leased: r.count.leased, ElectionTicks: int(r.election.ticks()),
	}
	r.recovery.status(&st)
	if !r.recovery.state.on() {
		r.audit.status(&st)
	}
	st.Members, st.Removed, st.Replica = r.members.newest().Slot, r.members.removed, r.members.onlyReads(r.self)
	st.Behind, st.Hung = r.learner.behind(), r.apply.hung
	st.LastVoted = r.acceptor.lastVoted()
	st.Voted = st.LastVoted > 0
	st.Auxiliary = r.onlyVotes()
	st.EvictedBytes = max(r.log.eviction.bytes, 0)
	return r.mode.status(st)
}

// Held is a replica's usage of its bounded resources. Status documents the fields.
type Held struct {
	LogBytes     int64
	PromiseBytes int64
	Reads        int
}

// Held returns the replica's resource usage. It is cheaper than Status.
// LogBytes leaves out the slots that are Covered.
func (r *Replica) Held() Held {
	return Held{r.log.ahead() + r.log.bytesAbove(r.learner.covered), r.promises.bytes(), len(r.reads.queue)}
}

// Choked reports whether full logs prevent progress: either this replica's log is full, or it is the leader and the
// nodes with log space do not form a quorum.
func (r *Replica) Choked() bool {
	if r.proposer.leading == nil || !r.learner.hasSpace() {
		return !r.learner.hasSpace()
	}
	return !r.members.canChoose(r.proposer.leading.withLogSpace())
}

// ChosenAt returns slot s of the chosen prefix. ok is false if the slot is not chosen yet, or is trimmed or evicted.
// The replica keeps ownership of the frame, so the caller must Retain it to use it after the next call.
func (r *Replica) ChosenAt(s wire.Slot) (c Chosen, ok bool) { return r.learner.at(s) }

// The remaining methods implement recoveryHost and membershipHost, through which one part notifies the others.

// becomePassive ends our proposals and any leadership because this replica is about to stop voting.
func (r *Replica) becomePassive(why string) {
	if r.c.Fresh {
		r.lease.doubtFresh()
	}
	r.mode.suspend()
	r.proposer.stepDown(why)
}

// peerForgot is called when node i may have lost its promises and votes. It stops counting them toward quorums that are
// still incomplete. Completed quorums remain valid; the comment on the recovery type explains why.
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
	r.recovery.state.others = r.recovery.state.others.without(i)
	r.incarnations.set(i, 0)
	if l := r.proposer.leading; l != nil {
		l.followers[i] = follower{}
	}
}

func (r *Replica) membersInForce() {
	if r.election.role == Preparing { // rule 4 in recovery_quorum.go
		r.proposer.stepDown("the members have changed")
	}
	if l := r.proposer.leading; l != nil {
		l.inherited, l.inheritMark, l.lateAsked = false, 0, 0
	}
}
