// Package plant names bugs that can be deliberately compiled in, to prove that the
// simulator and the tests detect them.
//
// Without the build tag "planted", Is always returns false, so the compiler removes the buggy code. With the tag,
// Choose selects one bug for the entire process:
//
//	go test -tags planted ./engine/sim -run Planted      or: make planted
//
// To see how a full benchmark run reports a bug, build a binary in which that bug is always active:
//
//	go build -tags planted -ldflags "-X 'github.com/paxbench/paxbench/internal/plant.preset=slow apply'" ./cmd/paxbench
//
// To add a bug, add its constant and name here, and put `if plant.Is(plant.Name)` where the mistake would be made.
//
// # Mistakes, their bugs and the tests that find them
//
// In the last column, "sim" is the random schedules of engine/sim, "explore" is the exhaustive search in
// internal/explore, "core" is the schedules and trace tests of engine/paxos, and "conform" is the suite in
// engine/internal/test/conform. Any other name refers to the tests of that package.
//
//	Accepted sent before fsync ends              AckBeforeSync                              sim, explore, conform
//	promise not persisted                        PromiseNotRecorded, SlotPromiseNotRecorded sim, explore; core
//	ack covers records queued after the sync     AckCoversLaterWork                         sim
//	Accept that does not raise the promise       AcceptKeepsPromise                         sim, explore, conform
//	< for <= on ballots                          EqualBallotRefused                         sim
//	a node's reply counted twice                 VotesCountedTwice, FastVotesTwice          sim, explore, core, conform; explore, core, conform
//	ballot reused after restart                  BallotNotRecorded                          sim, explore
//	tie without node id                          TieWithoutNode                             sim, explore, conform
//	new leader skips gap slots                   GapsSkipped                                sim, explore
//	commit over holes                            AnnouncedBeyondPrefix                      sim, explore
//	learns beyond the verified prefix            LearnsOtherBallots                         sim, explore
//	leader announces what it did not propose     LeadsPastLearn, LeadsPastSnapshot          core
//	learned value reported at too low a ballot   VoteLowersBallot                           core
//	losing vote replayed as chosen               SkipNotRecorded                            core
//	reply too early, or another's result         ReplyBeforeChosen, RepliesSwapped          sim
//	partial batch applied, then crash            BatchAppliedAgain                          sim
//	dedup table missing from the snapshot        SessionsNotInSnapshot                      sim
//	dedup checked at propose only                RepeatExecuted (none is checked there)     sim
//	lease counted from receive time              LeaseFromReceipt                           sim, core
//	lease without drift                          LeaseWithoutDrift                          core
//	lease ignores a membership change            LeaseIgnoresProposed, LeaseIgnoresUpcoming sim, core
//	lease counts grants of non-voters            LeaseFromAnyNode                           sim, core
//	messages sent before the lease is published  LeasePublishedLate                         sim, engine
//	a late Resign ends a later lease             PreVoteResigned                            core
//	a shorter timeout shortens leases too        GrantOutwaited                             sim
//	a timeout that is not adapted to delays      PatienceForgotten                          core
//	new leader serves reads too early            ReadBeforeBarrier, LeaseBeforeBarrier      sim, explore; sim, core
//	log trimmed past the durable snapshot        TrimBeforeSnapshot                         sim
//	snapshot renamed without fsync               RenameBeforeSync                           sim, snapshot
//	install races apply, stale snapshot          StaleSnapshotInstalled                     sim
//	install lowers the promise                   InstallForgetsPromise                      sim
//	zero length = end of file                    ZeroIsEnd                                  wal
//	repair skips the group's checksum            RepairUnproven                             wal
//	fsync error retried                          SyncRetried                                sim, wal
//	wiped acceptor votes as new                  EmptyDirectoryVotes, RejoinVotes           sim, wal; wal
//	wiped node that had joined votes as new      UninvitedVotes                             sim
//	node votes from a damaged or outdated log    SuspectVotes; BackAtOnce, VoteNoPromise    sim, core; core
//	killed write looks damaged                   HeaderWrittenFirst                         wal
//	configuration active at proposal             ConfigAtProposal                           core
//	today's quorum for an old slot               TodaysQuorum                               core
//	configuration missing from the snapshot      MembersNotInSnapshot                       core
//	two changes at once, both counted            ChangeFromAnyBase                          core
//	a node without a vote is counted             ReadReplicaVotes                           core
//	map iteration, time.Now or rand in apply     MapOrderInApply, ClockInApply, RandomInApply  sim
//	heartbeat independent of the disk            StalledDiskLeads                           sim
//	idle groups miss a dead leader               RestsBesideDead                            sim
//	allocation from a length on the wire         LengthBelieved                             transport
//	promises carried over into the next round    PromisesCarriedOver                        sim, explore, conform
//	promise from before a recovery counted       PromiseOfEarlierLife                       core
//	most common value, not highest ballot        LowestVoteWins; MostCommonWins             sim, explore, core; core
//	a read point older than its read             ReadJoinsEarlier                           sim
//	a follower's read takes an old read index    ReadIndexCoversLater, ReadIndexAnyReply    sim
//	promise omits votes evicted to disk          EvictedIsNoVote                            sim
//	own votes evicted during phase 1             CandidateEvicts                            sim, core
//	a non-voter confirms a read                  ReadConfirmedByAnyNode                     sim, core
//	read ignores a membership change             ReadConfirmedByOldMembers                  core
//	old answers confirm a new leader's reads     AcksOfEarlierLead, RoundsOfEarlierLead     core
//	votes stay when a snapshot replaces them     VotesSurviveInstall                        core
//	ballot read again when the write ends        BallotReadLate                             sim, explore
//
// Bugs in handling operator mistakes:
//
//	node of another cluster or UUID counted      StrangersCount                             sim
//	a copy of a node counted in its place        TwinCounts                                 sim
//	old disk with a torn write votes             TornTailHidesRollback                      sim
//	a start without the volume outdates it       RecoveryWithoutPoll                        sim
//	repairable log given up without a quorum     LogSetAsideEarly                           sim
//	advice based on the initial members          FoundersAdvised                            engine
//	log records with the network's version       RecordsOfWireVersion                       released
//	log fails when file descriptors run out      DescriptorsEndLog                          sim, wal
//	a backup lacks acknowledged writes           BackupBehind, BackupUnconfirmed            engine
//	two cluster UUIDs issue the same session ID  SessionsAlike                              engine
//	joining node takes an old cluster's UUID     JoinsWithoutUUID                           sim
//	old UUID outlives an installed snapshot      SnapshotKeepsUUID                          sim
//	Do ignores that the network repeats frames   ForwardedRefusalTrusted                    sim
//	deposed job writes after its successor       JobCommandResent, JobCommandPipelined      sim
//
// AuxiliaryCounted, AuxiliaryVotesIgnored and HeldByOneMain concern auxiliary acceptors, and are found by sim and core.
// RoomUnnoticed leaves free space in the window unused until the next tick, which increases open-loop latency; sim
// finds it.
package plant

// Bug identifies a mistake that has been made in consensus engines like this one.
type Bug int

// The bugs that can be planted. The simulator must find the first group; see All.
const (
	None Bug = iota
	AckBeforeSync
	PromiseNotRecorded
	AckCoversLaterWork
	AcceptKeepsPromise
	TieWithoutNode
	VotesCountedTwice
	BallotNotRecorded
	PromisesCarriedOver
	GapsSkipped
	AnnouncedBeyondPrefix
	LearnsOtherBallots
	ReplyBeforeChosen
	RepliesSwapped
	SessionsNotInSnapshot
	RepeatExecuted
	ReadBeforeBarrier
	ReadUnconfirmed
	ReadJoinsEarlier
	TrimBeforeSnapshot
	RenameBeforeSync
	InstallForgetsPromise
	SyncRetried
	EmptyDirectoryVotes
	BallotReadLate
	RandomInApply
	StalledDiskLeads
	LowestVoteWins
	BarrierOverVotes
	TornTailAlways
	WriteLost
	TransferAcksIgnored
	SessionsUnbounded
	SuspectVotes
	HealCountsSelf
	ExpiredProposed
	LeaseFromReceipt
	LeaseBeforeBarrier
	LeaseNotRechecked
	GrantForgotten
	EqualBallotRefused
	ClockInApply
	MapOrderInApply
	BatchAppliedAgain
	StaleSnapshotInstalled
	AuxiliaryCounted
	AuxiliaryVotesIgnored
	HeldByOneMain
	RoomUnnoticed
	TwinCounts
	StrangersCount
	DescriptorsEndLog
	GrantOutwaited
	RestsBesideDead
	EvictedIsNoVote
	simulated

	// The following bugs need a fault that the simulated disks lack, or a fault at one exact operation. The exhaustive
	// fault tests in engine/wal and engine/snapshot find them.
	ZeroIsEnd
	SegmentNameNotSynced
	SegmentReusedEarly
	RecoveredNotSynced
	TailNotWiped
	SnapshotNameNotSynced
	PartKeptUnsynced
	TrimMarkForgotten
	RottenSnapshotKept
	RejoinVotes
	RepairUnproven

	// The engine's tests with real nodes and directories find the following bugs.
	FoundersAdvised
	RecordsOfWireVersion
	SessionsAlike

	// The tests in engine/transport find this bug.
	LengthBelieved

	// The random schedules and trace tests in engine/paxos find the following bugs.
	IncarnationIgnored
	LeaseWithoutDrift // the simulator would need maximum clock drift and an election just as a lease ends
	BackAtOnce
	VoteNoPromise
	PromiseOfEarlierLife
	AcksOfEarlierLead
	RoundsOfEarlierLead
	VotesSurviveInstall
	MostCommonWins
	PatienceForgotten
	// The following bugs affect modes other than Multi-Paxos.
	SlotPromiseNotRecorded
	SlotBallotsAnnounce
	ChosenTakenForAnyVote
	TrimmedSlotAcked
	PromiseWithoutVote
	QuorumsApart
	// The following bugs affect membership changes.
	ConfigAtProposal
	TodaysQuorum
	MembersNotInSnapshot
	ChangeUncovered
	ChangeFromAnyBase
	ReadReplicaVotes
	// The following bugs affect Fast Paxos rounds.
	FastMajority
	FastQuorumSmall
	FastVotesTwice
	AnyBeforePromises
	FastReadByAcks
	bugs
)

var names = [bugs]string{
	"none", "ack before sync", "promise not recorded", "ack covers work after the sync began",
	"accept does not raise the promise",
	"tie without node id", "votes counted twice", "own ballot not recorded", "promises carried over", "gaps skipped",
	"announced beyond the prefix", "learns votes of other ballots", "reply before chosen", "replies swapped",
	"sessions not in the snapshot",
	"repeat executed", "read before the barrier", "read unconfirmed", "read joins a question asked before it",
	"log trimmed before the snapshot", "snapshot renamed before sync",
	"install forgets the promise", "failed sync retried", "emptied directory votes", "ballot read when the write ends",
	"random number in apply",
	"stalled disk leads", "lowest vote wins", "new leader proposes over votes",
	"bad group in the middle taken for the end",
	"write lost", "acks of a snapshot ignored", "sessions unbounded",
	"suspect votes", "healing counts the healed", "expired block proposed",
	"lease counted from receive time", "lease before the barrier", "lease not re-checked after a pause",
	"grant forgotten at restart",
	"ballot refused that equals the promise", "wall clock in apply", "order of a map in apply",
	"batch applied before a crash applied again",
	"stale snapshot installed",
	"auxiliary counted that was not asked", "auxiliary's votes ignored in phase 1",
	"auxiliary forgets what a main node lacks",
	"room in the window unnoticed until the next tick",
	"copy of a node counts in its place",
	"nodes of another founding count", "missing file descriptors taken for a broken disk",
	"follower out of patience breaks its grant of a lease",
	"group rests although its leader is dead", "promise leaves out evicted votes",
	"", "zeros taken for the end of the log", "segment's name not synced", "segment reused before the trim is durable",
	"recovered records not made durable", "torn tail not wiped", "snapshot's name not synced",
	"received part kept after a failed sync", "segments given up by a mark that found no room",
	"rotten snapshot never replaced", "rejoined node votes",
	"repair takes what fits by its length",
	"founders counted, not members", "log records have the network's version", "session ids alike in two foundings",
	"memory given for a length on the wire",
	"incarnation ignored", "lease without drift",
	"restarted node votes before others have told what they saw of it", "vote is no promise to who asks what was seen",
	"promise from before a healing counts", "read confirmed by answers to an earlier leadership",
	"read rounds go on from an earlier leadership",
	"losing votes stay below an installed snapshot", "most common vote wins",
	"silence that was survived starts an election",
	"promise for one slot not recorded", "watermark taken with a ballot of one slot",
	"word of a choice taken for a vote at another ballot",
	"vote told for a slot that was trimmed", "refused vote raises the promise",
	"quorums that need not intersect",
	"configuration active at proposal", "today's quorum for an old slot", "configuration not in the snapshot",
	"change proposed without promises of the new members", "of two changes made at once both count",
	"read replica's vote counts",
	"fast value by a majority of all nodes", "fast quorum is a majority", "two votes at one fast ballot",
	"any-message before the promises", "fast read confirmed by acks alone",
}

// SlowApply uses 10% more CPU time by busy-waiting after Apply. It is not a correctness bug, so All omits it. `make
// compare-demo` uses it to show that comparing two builds detects a regression.
const SlowApply = bugs

const slowApply = "slow apply"

// Released constants keep their values, so newer bugs are numbered after SlowApply. Add a bug at the end.
const (
	LeaseIgnoresProposed = SlowApply + 1 + iota
	LeaseIgnoresUpcoming
	LeaseFromAnyNode
	LeasePublishedLate
	CandidateEvicts
	ReadConfirmedByAnyNode
	UninvitedVotes
	BackupBehind
	BackupUnconfirmed
	PreVoteResigned
	ReadConfirmedByOldMembers

	// Like SlowApply, these two are regressions for `make compare-demo`, not correctness bugs.
	FailOnePercent // the load's clients fail 1% of their blocks without sending them
	ThrottledApply // a node applies at most 40,000 commands per second

	ReadIndexCoversLater
	ReadIndexAnyReply
	JoinsWithoutUUID
	SnapshotKeepsUUID
	LeadsPastLearn
	LeadsPastSnapshot
	VoteLowersBallot
	SkipNotRecorded
	ForwardedRefusalTrusted
	JobCommandResent
	JobCommandPipelined
	HeaderWrittenFirst
	TornTailHidesRollback
	RecoveryWithoutPoll
	LogSetAsideEarly
)

// newer describes the bugs after SlowApply, in order.
var newer = []struct {
	name      string
	simulated bool // the simulator must find it
}{
	{"lease ignores a proposed configuration", true},
	{"lease ignores a configuration that is not in force yet", true},
	{"lease granted by nodes without a vote", true},
	{"lease published after the messages are sent", true},
	{"candidate evicts during phase 1", true},
	{"read confirmed by nodes without a vote", true},
	{"wiped member that had joined votes as new", true},
	{"backup from a source that lags", false},
	{"backup's read point not confirmed by a quorum", false},
	{"Resign names the ballot of a pre-vote", false},
	{"read confirmed by the old members alone", false},
	{"fail one percent", false},
	{"throttled apply", false},
	{"read index covers a later read", true},
	{"any reply confirms a read index", true},
	{"joining node takes its UUID from old data", true},
	{"snapshot does not replace the UUID", true},
	{"leader keeps leading after it learns a value of a later leader", false},
	{"leader keeps leading after it installs a snapshot", false},
	{"late Accept lowers the ballot of a learned value", false},
	{"log does not record that a snapshot replaced its slots", false},
	{"refusal of a duplicated forwarded block is trusted", true},
	{"a leader job's command is sent to the next leader", true},
	{"a leader job's command is proposed behind open slots", true},
	{"a commit group's header is written first", false},
	{"unfinished write hides a rollback", true},
	{"recovery request sent without a poll", true},
	{"log set aside on one peer's word", true},
}

func (b Bug) String() string {
	switch {
	case b == SlowApply:
		return slowApply
	case b > SlowApply:
		return newer[b-SlowApply-1].name
	}
	return names[b]
}

// All returns the bugs that the simulator must find.
func All() (all []Bug) {
	for b := None + 1; b < simulated; b++ {
		all = append(all, b)
	}
	for i, bug := range newer {
		if bug.simulated {
			all = append(all, SlowApply+1+Bug(i))
		}
	}
	return all
}
