// Package sim is plumbing for the engine: it is a deterministic simulator that tests entire clusters under faults.
//
// One run is called a schedule. It executes in a single goroutine and is determined by one seed. The simulator runs the
// engine's real code step by step through inspect.Driver: the Paxos core, the log, snapshots and their transfer,
// sessions, the batcher, the applier and the kv state machine. Clocks, the network, disks and clients are simulated.
// Clients have sessions, keep several blocks in flight and retry at any node, which may forward them. An embedding
// application calls Group.Do and Group.WhileLeading. After a fault phase, a random quorum stays up and must make
// progress.
//
// Counter names and trace labels follow the engine's API. In them, "suspect" means recovering, "healed" means
// recovered, "founded" means bootstrapped and "resting" means quiescent.
//
// # Files
//
//	world.go      event queue and virtual time
//	knobs.go      random configuration and counters
//	batch.go      many seeds in parallel
//	proc.go       a node: its process and its disk
//	replica.go    one group's replica on a node
//	net.go        the network
//	links.go      bandwidth and round trips, and the schedules that fill the links
//	disk.go       the disk, which observes writes and syncs
//	client.go     clients
//	embedder.go   calls of Group.Do, and leader jobs
//	task.go       coroutines for the code that blocks
//	history.go    linearizability check of the clients' history
//	oracle.go     safety checks, after every event
//	model.go      reference state machine
//	liveness.go   last phase: progress and final state
//	lease.go      lease checks
//	nemesis.go    faults
//	production.go the configuration that half of the schedules have, and the known halts outside it
//	recovery.go   nodes that lose votes, and what "chosen" means then
//	dataloss.go   bad sectors and wiped directories
//	power.go      power losses
//	rollback.go   earlier directories that return, and starts without the volume
//	witness.go    who has seen what, and so which losses must be survived
//	unattended.go nodes with Config.Unattended, and the logs that they set aside
//	remedy.go     the operator of a node that does not start or vote
//	copy.go       copies that the file system reveals
//	levels.go     rolling upgrades of the level and the state machine version
//	machine.go    the state machine, and its queries in the background
//	refound.go    recovery as a new cluster, from directories or a backup
//	beyond.go     unsurvivable data loss
//	identity.go   identity handshake and operator mistakes
//	operator.go   requests for membership changes, and replacing nodes
//	members.go    checks of membership changes
//	answers.go    checks of the quorums that elect leaders and confirm reads
//	pairs.go      how often each fault meets each feature
//	auxiliary.go  acceptors without a state machine
//	trace.go      trace formatting
//	explain.go    evidence for violation messages
//
// # Injecting faults
//
// Network faults (loss, duplication, delay and corruption) are decided for each frame in net.go, at rates that Knobs
// sets. Most schedules also single out a few kinds of frames, to hold them back across several elections, drop them or
// duplicate them. Corrupted frames go through the same CRC check as in the real transport.
//
// Every other fault is an entry in the faults list in nemesis.go, which consists of a weight and a function that
// applies the fault to a node. Each schedule picks its own weights, including zero, so some schedules see only one kind
// of fault. Package vfs provides crashes inside file operations, failed syncs and full disks. It also decides which
// unsynced writes survive a power loss: none, all, a prefix, some sectors, or garbage.
//
// To add a fault, add a line to the faults list and a row to faultRows, and call world.injected when the fault takes
// effect. "paxbench sim" prints how often each fault met each feature, and marks the pairs that never occurred. A
// short-lived state, such as a snapshot transfer, meets few faults unless it asks for one with nemesis.soon.
//
// By default, every fault is one that the protocol promises to survive. Disks may lose synced data (a damaged log tail,
// a bad sector in a log or snapshot, a wiped directory), but never on more nodes at a time than the others can recover.
// A node that has lost data never votes. It either recovers or refuses to start. Some damage is applied to a copy of the
// disk, on which the node must either refuse to start or work without the damaged data.
//
// Three in ten schedules set Config.Unattended. There, any number of nodes may start without their volumes or on a
// repairable log, because nothing is lost unless a node does something irreversible too early.
//
// Any earlier directory of a node may return. The simulator's own record of who has seen what then decides whether the
// node must notice. If the faults combine into one that is not survived, the schedule ends there without a violation, and
// a counter names the reason (world.leavePromises). Such an excuse rests on the simulated world, as in "no witness could be
// reached", and never on what the engine has noticed or how long it has waited.
//
// The operator sees a node's error or status, and takes the first possible step that package remedy advises. If that is
// to wait or to start again, the cluster must come back by itself.
//
// A few nodes cannot recover lost data, such as one that forms a quorum alone (proc.mayRecover). The operator then removes
// such a node or leaves it down, and requests only changes that leave every configuration with enough intact nodes.
//
// The fault phase lasts 0.5 to 3 seconds of virtual time. Short phases are more common, because many short schedules
// find more bugs per hour than a few long ones. Afterwards no new faults are injected, but a minority of nodes may stay
// down or keep a hung disk or state machine. Sometimes all nodes are up instead, but only some links work. The liveness checks begin
// once the in-flight messages have arrived. In half of the schedules, clients stay busy during that wait.
//
// Every link has a bandwidth and a queue. One schedule in 23 has no faults, and fills the links with large values.
//
// In an eighth of the schedules, the fault phase ends in a disaster, and the cluster is recovered as a new one. That
// cluster has a fault phase of its own, in which nodes join it.
//
// With Options.Beyond, a schedule ends with more data loss than the cluster can survive. The cluster must then choose
// nothing new and contradict no chosen value, and each affected node must report its loss.
//
// # Where each fault is tested
//
// In a fifth of the schedules, most nodes run a state machine that stores its own state on the simulated disk (store.go).
//
// The fault numbers come from docs/reference/faults.md. In the list below, "sim" is this package. "wal" and "snapshot"
// are the tests in those packages that enumerate failure points. "transport" means the tests in engine/transport, and
// "processes" means the tests in cmd/paxbench and bench that use real processes and files. Parentheses hold the name of
// a simulated fault or a test.
//
//   - F1, F2 (loss, reordering, duplication, late replay, corruption): sim; transport (BadFrames).
//   - F3, F4 (partitions, partial connectivity): sim, also in the last phase for L2; processes (partition).
//   - F5, F6 (clogged links, RST, reconnect storms): sim (clogged link, full links); transport (ReconnectStorm,
//     PeerThatNeverReads).
//   - F7, F8 (clock skew, drift and jumps): sim, where each node has its own clock (clock jumps).
//   - F9, F10 (pauses, slow machines): sim; engine (AllDisksSlow); processes (pause).
//   - F11, F12 (a crash at any operation, data left by a power loss): wal and snapshot, exhaustively; sim, at random.
//   - F13 (a process crash followed by a power loss): wal (power lost after recovery); snapshot; sim.
//   - F14 (a single fsync error): wal; snapshot; sim; processes (fail-fsync).
//   - F15 (EIO, short writes, ENOSPC, EDQUOT, EMFILE, EINTR): wal and snapshot, at each operation; sim (full disk,
//     descriptors run out, interrupted preallocation, snapshots fail); processes.
//   - F16-F19 (unreadable, flipped, zeroed, stale or misdirected data): wal and snapshot, at each bit and sector; sim
//     (decayed sector, damaged log).
//   - F20, F32 (a lost file, a lost directory, another node's directory): wal, for each file; sim (directory gone,
//     emptied directory, start without volumes, restart without access); processes (ServeRejoin).
//   - F21 (a directory rolled back): engine/paxos (the traces rollback_detected_by_heartbeat and startup_check*, and
//     planted bugs); sim (directory copied for a rollback, directory copied for a restore).
//   - F22 (a disk or a state machine hangs): sim (disk stall, and a permanent stall for L4); engine
//     (HungLeaderStepsDown); processes (stall-fsync).
//   - F23 (power loss on all nodes): sim.
//   - F24 (different damage on every node): sim (restart on a flipped bit) and sim --beyond check the refusal; wal
//     (Repair) and processes (ServeRepair) check the repair.
//   - F25 (the same slot damaged on every node): sim --beyond checks that nodes refuse to start or stay in recovery,
//     and that nothing is chosen.
//   - F26 (two processes on one directory): wal (InUse); diskkv (DirectoryInUse); processes (ServeRejoin).
//   - F27 (truncated, corrupt, stale or interrupted snapshots): snapshot; sim (damaged snapshot, decayed sector); the
//     tests of package engine.
//   - F28 (late retries, also at other nodes and after snapshots): the clients in sim.
//   - F29, F30 (faults during a membership change, a removed node): sim; engine (RemovedNodeIsTold).
//   - F31 (another format version): wal, wire, snapshot and diskkv check that the error names both versions.
//   - F33-F39 (hostile connections): transport (GarbageOnThePort, LyingLength, Slowloris, IdleFlood,
//     ClientThatNeverReads).
//   - F40 (frames with impossible content): sim (senseless frame); wire (fuzz targets, refuse_test.go).
//   - F41, F42 (other settings, a client of a replaced cluster): engine (WrongSettingIsRefused, SessionsOfTwoClusters).
//   - F43, F44 (a bad source of a backup, a killed restore): cmd/paxbench (BackupSources, RestoreKilled).
//   - F45, F46 (mixed or repeated restores): engine (RestoredNodesRefuseOthers, RestoredMemberLosesVotes).
//
// # Checking properties
//
// The oracle does not trust the nodes. All disk access goes through diskFS, which observes records being written and
// files being synced. From that the oracle knows which votes are durable, and it considers a value chosen once a quorum
// has durably voted for it at one ballot. Every sent frame, applied slot and reply is checked against this knowledge.
//
// The property numbers come from docs/reference/guarantees.md. The functions that check them are in parentheses.
//
//   - S1, S2, S4: a slot has one chosen value, a ballot proposes one value, and higher ballots propose no other value
//     (vote, round). At a fast ballot, votes are counted per value against the fast quorum, and S2 means that each
//     acceptor votes once per slot and each tag names one value (durable, tag).
//   - S3: the data behind a Promise, Prepare, Accepted, SnapAck or reply is durable before the message is sent (sent,
//     replied).
//   - S5: promises never decrease, on disk or in memory, and no ballot is used twice (durable, checkRestart, promised).
//   - S6: every quorum holds each chosen value on disk, and no log is trimmed past its snapshot (checkDurability,
//     durable).
//   - S7: no node announces, learns or applies more than the true chosen prefix (sent, delivered).
//   - S8, S14: replicas have the same state and sessions at the same slot, also after installing a snapshot (applied).
//   - S9: each block executes once, and every reply to it matches the reference model's slot and result (replied).
//     So does each command of Group.Do, and none executes if Do has returned a definite error (do, executed).
//   - S10: a reply or linearizable read observes every slot that any client had seen before the request (replied,
//     answered, linearizable). A quorum of voters has confirmed each such read, and no recovering node answers a
//     heartbeat (checkRead, noteAnswer).
//   - S11: every node's final state matches the reference model (compareState).
//   - S12: at most one node holds a lease at any instant, no other node is elected during the lease, and the holder's
//     state is current (checkLeases, checkNoOlderLease). Grants cover the lease in every configuration and are kept
//     (checkGrants), and the published lease agrees with each message that is sent (checkLeaseOnSend).
//   - S13: each slot's votes are counted under the configuration that governs the slot, quorums of consecutive
//     configurations intersect, and a change that is reported as done is in force (vote, decides, changeChosen). A leader has
//     the promises of a quorum (checkElected). A node's votes and promises do not count in a group in which it has
//     lost votes without knowing it.
//   - S15: a restarted node has all of its durable data, or reports the loss (checkRestart, checkRefusal). It does
//     not vote on an earlier directory while a peer that knows better can be reached (judgeRollback), and sets its log
//     aside only beside a recovery quorum (noteLogSetAside).
//   - S16: a seed always produces the same trace (Batch).
//   - S17: every queue, buffer and table in GroupDriver.Usage stays within its limit, and no files leak (checkBounds,
//     checkFiles).
//   - S18: a frame with impossible content changes nothing (sendBogusFrame).
//   - epoch: a reply's epoch is at least as high as any that clients had seen before the request (checkEpoch).
//   - UUID: no node of a recovered cluster presents an earlier cluster's UUID (identityFor).
//   - version: a version is chosen only once every member has run a build with it, no older build executes it, and the
//     levels rise in the end (raise, checkVersion, checkUpgradeEnds).
//   - hashes: replicas with equal states never report that their hashes differ (inquire).
//   - job: a leader's jobs do not overlap, have rising epochs, and start from a current state (job).
//   - L1, L4: a slot is chosen within 4 election timeouts, even if a disk or a state machine hangs (checkProgress,
//     checkStalledLeader, checkHungLeader).
//   - L2: a slot is chosen within 12 election timeouts if only a star or chain of links is up (partial, checkProgress).
//   - L3: few ballots are used after the faults end (countBallot).
//   - L5, L6: every node catches up and every request completes (checkCaughtUp, checkReplies, checkCallsEnd,
//     checkRoomForClients).
//   - L7: snapshot transfers and fetches stop once all nodes have caught up (checkCatchUpEnds).
//   - L8: a pending membership change ends, and a new one succeeds (checkChangesEnd, checkChangeSucceeds).
//   - L9: once all nodes are up, auxiliary nodes hold no votes and are not asked to vote (engagedReplica).
//   - L10: a value that could be proposed now does not wait for the next tick (turn).
//   - L11, L12: full links carry writes without an election, and each byte about once (fill).
//   - BUG: an internal invariant failed, or a node failed although no fault was injected.
//
// Under the fsync policies "interval" and "never", written records count as durable. A process crash must lose nothing.
// A reboot drops unsynced records, which the node must recover from its peers without an operator.
//
// After each restart, the simulator reads the synced part of the disk and compares it with the records that diskFS
// observed. This also verifies diskFS itself. To add a property, call world.fail at the earliest point where a
// violation is visible.
//
// # Debugging a seed
//
// Either command prints every event, followed by the violation:
//
//	paxbench sim --seed 4711 --trace
//	go test ./engine/sim -run Schedules -v -sim.seed=4711
//
// Only the first also checks for leaked buffers (S17) and for determinism (S16).
//
// A violation names the property, event, node and slot, and is printed with the preceding events. A seed reproduces a
// schedule only for one version of this package and the engine, because a change to either can alter the random
// sequence. So do not use a seed as a regression test. Write a trace test of the core, or a test with fixed knobs like
// those in contend_test.go and stall_test.go.
//
// # Running many seeds
//
// This command continues until it has found 10 violations:
//
//	paxbench sim --seeds 1000000 --findings 10
//
// Every 5 seconds it prints its progress, the rate, the heap size (which must stay flat) and any schedule that has been
// running for a minute. Every counter in Vital must be nonzero in each span of 10,000 schedules, and one schedule in a
// hundred runs twice to check S16. An interrupted batch prints the command that resumes it. BenchmarkSchedule measures
// the simulator's speed; run it with GOMAXPROCS=1.
//
// # Testing the simulator
//
// The build tag "planted" compiles known bugs into the engine; package internal/plant lists them and the tests that should
// find them. "make planted" runs TestPlanted, which enables one bug at a time and requires the simulator to find it. It
// prints a table with each bug, the violated property, the seed, the event, the number of schedules needed, and whether
// the bug was caught as soon as it took effect.
//
// # Limitations
//
//   - Auxiliary nodes appear in a quarter of the Multi-Paxos schedules, and never with Beyond. For them, S11 checks
//     that they have no state, and S6 checks that they discard only votes that every main node holds.
//   - Beyond is not combined with membership changes or with Config.Unattended.
//   - A wiped initial member is bootstrapped again only if at least two other initial members remember it. Otherwise it
//     would start a second cluster, which the tests of package engine cover.
//   - Clocks never drift more than leases allow for (F8). Under relaxed fsync, reboots drop records on no more nodes at a
//     time than the others can recover. The protocol makes no promise beyond that.
//   - Clients are a model. Package client is not used, because it starts goroutines.
//   - The old cluster's nodes do not run after a disaster, and the recovery itself is not interrupted.
//   - Every node runs this build's code, also one that stands for the last release. "make upgrade-test" runs the real one.
//   - Connecting takes three to seven round trips, but the identities are exchanged at one instant. A later request for a
//     peer's identity takes no time.
//   - A joining node chooses its cluster with the real rule, but does not run package membership, which needs TCP.
//   - A clean stop that is part of a fault of the directory does not wait for a successor.
//   - A vote that a peer has seen obliges a node to notice its rollback only in Multi-Paxos while no member changes,
//     and before its first recovery. A later start or incarnation counts in every mode.
//   - The operator has no backups, and uses Rejoin in place of RebuildStore. Outside production, the simulator itself
//     stops or empties the nodes to which the manual promises no recovery, when the faults end (retireUnrecoverable).
//   - When every node has damage in a different place (F24), the simulator only checks the refusal to start. The tests
//     of engine/wal cover the repair, short writes, and crashes at every single file operation.
//   - Each step (Turn, Apply, Job and so on) is atomic, except that a crash can interrupt it at a file operation.
//   - Frames are replayed seconds later, not minutes later, because a schedule lasts only seconds.
package sim
