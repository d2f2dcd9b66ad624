package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// Knobs is the configuration of one simulation run, picked at random from the seed. Small limits are picked often,
// because they trigger corner cases.
type Knobs struct {
	Nodes   int
	Groups  int
	Clients int
	Chaos   time.Duration // length of the fault phase, in virtual time

	// Protocol settings.
	Mode      paxos.Mode
	Backoff   paxos.Backoff
	Learn     paxos.Learn
	HoleTicks int
	Quorums   paxos.Quorums
	Alpha     int
	Changes   bool // whether the membership changes
	Auxiliary []wire.NodeID
	Suspect   int  // ticks that the leader waits for an unresponsive node before it asks auxiliary nodes to vote
	Standing  bool // whether nodes exchange identities in a handshake when they connect
	Upgrade   bool // whether nodes start on the last release and are then upgraded
	Versions  bool // whether nodes restart on builds with other versions of the state machine
	Rollbacks bool // whether directories are rolled back to older copies
	Most      int  // maximum number of nodes, including those that join later

	unattended bool // whether the nodes run with Config.Unattended
	strict     bool // whether they run with Config.StrictTornTail
	grows      bool // whether two voters are added before the fault phase, and the members stay the same during it

	silentOutages bool // whether dialing a stopped node, or over a cut link, gets no answer instead of a refusal

	fixedInterval *time.Duration // Config.BatchInterval
	cpuInterval   time.Duration  // the batch interval that the nodes have chosen under a CPU limit

	IDs          []wire.NodeID // the IDs of those nodes as they join, the initial ones ascending; the default is 1 to Most
	AnyOrder     bool          // the IDs of joining nodes do not ascend, and those nodes are configured with no member
	ReplicaFirst bool          // whether a read replica is added before the faults begin
	MissedJoin   bool          // whether the schedule begins by adding a voter while another member is down
	Disasters    int           // how often the cluster is recovered as a new one

	// Node settings.
	Tick            time.Duration
	HeartbeatTicks  int
	ElectionTicks   int
	SilenceTicks    int
	RetransmitTicks int
	StallTicks      int
	Lease           time.Duration
	Window          int
	PromiseBytes    int
	ApplyLagMax     int
	BatchBytes      int
	BatchDelay      time.Duration
	Compress        bool
	QueueBytes      int
	SegmentBytes    int64
	FirstSegment    int64
	SnapshotBytes   int64
	RetainBytes     int64
	Fsync           wal.Policy
	AheadBytes      int64
	PromiseTotal    int64
	Limits          engine.Limits
	Inline          bool // whether connections run the loops of their groups
	Background      int  // how many queries of a group may run in the background

	// Network settings. Drop, Repeat and Corrupt are percentages of all frames.
	Drop, Repeat, Corrupt int
	Delay                 time.Duration // maximum delay of a frame that is not late
	Late                  int           // percentage of frames that are delayed by up to LateBy
	LateBy                time.Duration

	// Each direction of a link between two nodes carries Bandwidth bytes per second, and queues up to Queue bytes. Zero
	// means no limit. If RoundTrip is set, a frame that is not late takes half of it, so that frames stay in order.
	Bandwidth int64
	Queue     int
	RoundTrip time.Duration

	// If Writers is set, the schedule has no fault phase and no clients. That many callers fill the links with values of
	// Value bytes instead (see links.go). Absent is "leader" or "follower" if that node is down for a while, and "emptied"
	// for a follower that also loses its data.
	Writers int
	Absent  string

	// Each of these sets has a bit for each wire.Kind. During the fault phase, Singled percent of the frames of those
	// kinds are held back across several elections, dropped or duplicated.
	HeldKinds, DroppedKinds, RepeatedKinds uint32
	Singled                                int

	// Machine speed: the usual maximum duration of a loop iteration, a disk sync and applying one slot.
	Turn, Sync, Apply time.Duration

	// Client settings.
	Pipeline int
	Keys     int
	Value    int // maximum value size in bytes
	Think    time.Duration
	Forward  bool // whether clients let followers serve them, which needs a transport that repeats no Forward frame
	Callers  int  // limit for the concurrent calls of Group.Do on each replica
	Jobs     bool // whether each leader runs a job with Group.WhileLeading

	// Every is the mean time between two injected faults.
	Every time.Duration
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

var always = wal.Policy{Mode: wal.Always}

func pickKnobs(r *rand.Rand, nodes int, production bool) Knobs {
	k := Knobs{
		Nodes:   pick(r, 3, 3, 3, 3, 3, 3, 5, 5, 1),
		Groups:  pick(r, 1, 1, 1, 1, 1, 1, 2, 3),
		Clients: 1 + r.IntN(4),
		// Prefer short schedules, because many short ones find more bugs than a few long ones.
		Chaos: time.Duration(500*math.Pow(8, r.Float64())) * time.Millisecond,

		Mode: pick(r, paxos.ModeMulti, paxos.ModeMulti, paxos.ModeBasic, paxos.ModeFast),
		// BackoffNone is left out because it can livelock.
		Backoff:   pick(r, paxos.BackoffRandom, paxos.BackoffRandom, paxos.BackoffDistinguished),
		Learn:     pick(r, paxos.LearnOne, paxos.LearnOne, paxos.LearnAll, 1, 2),
		HoleTicks: 3 + r.IntN(8),

		Tick:            pick[time.Duration](r, 5, 10, 20) * time.Millisecond,
		HeartbeatTicks:  1 + r.IntN(2),
		ElectionTicks:   6 + r.IntN(12),
		RetransmitTicks: 2 + r.IntN(10),
		StallTicks:      10 + r.IntN(30),
		Window:          pick(r, 1, 2, 3, 8, 32),
		PromiseBytes:    pick(r, 1, 200, 1<<20),
		ApplyLagMax:     pick(r, 4, 64, 1024),
		BatchBytes:      pick(r, 1, 200, 4096, 1<<20),
		BatchDelay:      pick(r, 0, 0, time.Millisecond, 20*time.Millisecond),
		Compress:        r.IntN(4) == 0,
		QueueBytes:      pick(r, 1, 2048, 64<<20),
		SegmentBytes:    pick[int64](r, 8<<10, 8<<10, 16<<10, 64<<10),
		SnapshotBytes:   pick[int64](r, 2<<10, 8<<10, 32<<10, 1<<20),
		RetainBytes:     pick[int64](r, 1, 1<<10, 8<<10, 1<<20),
		Fsync: pick(r, always, always, always, always, always, always, always, wal.Policy{Mode: wal.Never},
			wal.Policy{Mode: wal.Interval, Every: 20 * time.Millisecond}),
		AheadBytes:   pick[int64](r, 1, 4<<10, 1<<20),
		PromiseTotal: pick[int64](r, 256<<10, 1<<20, 1<<30),
		Limits: engine.Limits{
			PeerItems: pick(r, 256, 1<<16), PeerBytes: pick(r, 64<<10, 64<<20),
			ClientBytes: pick[int64](r, 16<<10, 64<<20),
			SyncBacklog: pick[int64](r, 1<<10, 16<<10, 128<<20), ApplyBacklog: pick[int64](r, 1<<10, 16<<10, 128<<20),
			ReceiverItems: pick(r, 4, 64), Sessions: pick(r, 2, 1<<14),
		},

		Drop:    pick(r, 0, 1, 5, 15),
		Repeat:  pick(r, 0, 2, 10),
		Corrupt: pick(r, 0, 0, 1, 3),
		Delay:   pick(r, 200*time.Microsecond, time.Millisecond, 5*time.Millisecond, 20*time.Millisecond),
		Late:    pick(r, 0, 1, 5),
		LateBy:  pick(r, 50*time.Millisecond, 500*time.Millisecond, 2*time.Second),

		Turn:  pick(r, 20*time.Microsecond, 500*time.Microsecond, 5*time.Millisecond),
		Sync:  pick(r, 50*time.Microsecond, time.Millisecond, 10*time.Millisecond),
		Apply: pick(r, time.Microsecond, 100*time.Microsecond, 3*time.Millisecond),

		Pipeline: 1 + r.IntN(4),
		Keys:     1 + r.IntN(8),
		Value:    pick(r, 8, 40, 300, 2000),
		Think:    pick(r, 2*time.Millisecond, 8*time.Millisecond, 30*time.Millisecond),

		Standing: r.IntN(3) > 0,
		Every:    pick(r, 50*time.Millisecond, 150*time.Millisecond, 400*time.Millisecond),
	}
	if production {
		k.Mode = paxos.ModeMulti
		k.Learn = paxos.LearnOne
		k.Fsync = always
		k.Standing = true
	}
	if k.Mode == paxos.ModeFast && k.Nodes == 3 && r.IntN(2) == 0 {
		// With three nodes, a fast quorum needs every node, so the hard cases of collision recovery never occur.
		k.Nodes = 4 + r.IntN(2)
	}
	if nodes != 0 {
		k.Nodes = nodes
	}
	k.Learn = min(k.Learn, paxos.Learn(k.Nodes))
	if r.IntN(4) == 0 && !production {
		k.Quorums.Prepare = 1 + r.IntN(k.Nodes)
		k.Quorums.Accept = k.Nodes - k.Quorums.Prepare + 1 + r.IntN(k.Quorums.Prepare)
	}
	if least := k.Quorums.Of(k.Nodes).Fast; k.Mode == paxos.ModeFast && k.Quorums.Prepare != 0 {
		k.Quorums.Fast = least + r.IntN(k.Nodes-least+1)
	}
	k.Clients = max(k.Clients, k.Groups)
	// Raise the election timeout until it is well above a network round trip plus a disk sync. With a shorter timeout,
	// elections could fail forever, and the protocol does not promise progress.
	for time.Duration(k.ElectionTicks)*k.Tick < 4*(2*k.Delay+k.Sync+3*k.Turn) {
		k.ElectionTicks++
	}
	if lease := pick(r, 0, 0, 1, 2, 4); k.Mode == paxos.ModeMulti {
		k.Lease = max(time.Duration(lease*k.ElectionTicks)*k.Tick/2,
			min(time.Duration(lease), 1)*4*time.Duration(k.HeartbeatTicks)*k.Tick)
	}
	k.StallTicks = max(k.StallTicks, int(10*k.Sync/k.Tick))
	k.Alpha, k.Most = max(k.Window, pick(r, 1, k.Window+1, 16, 64)), k.Nodes
	if r.IntN(5) < 2 && k.Mode == paxos.ModeMulti {
		k.Changes, k.Most, k.Learn = true, k.Nodes+3, paxos.LearnOne
		if most := k.Nodes/2 + 1; k.Quorums.Prepare == most && k.Quorums.Accept == most {
			k.Quorums = paxos.Quorums{} // the engine treats explicit majority sizes like the default
		}
	}
	return k
}

// pickOperations picks the node IDs, which have gaps in a third of the schedules. It also decides whether directories
// are rolled back, and which membership change is made before the faults begin.
func (k *Knobs) pickOperations(seed uint64) {
	r := rand.New(rand.NewPCG(seed, operationsStream))
	step := pick(r, 1, 1, 4)
	for id := wire.NodeID(0); len(k.IDs) < k.Most; {
		id += wire.NodeID(1 + r.IntN(step))
		k.IDs = append(k.IDs, id)
	}
	k.Rollbacks = k.Standing && r.IntN(2) == 0
	k.ReplicaFirst = k.Changes && r.IntN(2) == 0
	k.MissedJoin = k.Changes && k.Standing && !k.ReplicaFirst && k.Nodes > 2 && k.Quorums == paxos.Quorums{} &&
		r.IntN(2) == 0
}

// operationsStream selects the random stream that pickOperations uses.
const operationsStream = 0x09e5

// pickOrder shuffles the IDs in half of the schedules that add nodes and have the handshake.
func (k *Knobs) pickOrder(seed uint64) {
	r := rand.New(rand.NewPCG(seed, orderStream))
	k.AnyOrder = k.Changes && k.Standing && r.IntN(2) == 0
	if k.AnyOrder {
		r.Shuffle(len(k.IDs), func(i, j int) { k.IDs[i], k.IDs[j] = k.IDs[j], k.IDs[i] })
		slices.Sort(k.IDs[:k.Nodes])
	}
}

// orderStream selects the random stream that pickOrder uses.
const orderStream = 0x04de

// pickInterval gives a fifth of the schedules a batch interval, half of them from each source.
func (k *Knobs) pickInterval(seed uint64) {
	r := rand.New(rand.NewPCG(seed, intervalStream))
	switch r.IntN(10) {
	case 0:
		k.fixedInterval = new(pick(r, time.Millisecond, 8*time.Millisecond, 30*time.Millisecond))
	case 1:
		k.cpuInterval = pick(r, 2*time.Millisecond, 8*time.Millisecond)
	}
}

// intervalStream selects the random stream that pickInterval uses.
const intervalStream = 0x1a7e

// hasGaps reports whether the node IDs are not simply 1, 2, 3 and so on.
func (k *Knobs) hasGaps() bool { return int(slices.Max(k.IDs)) != len(k.IDs) }

// pickAuxiliary adds auxiliary nodes to a quarter of the Multi-Paxos schedules. Just enough nodes for an accept quorum
// remain main nodes, and the others become auxiliary. pickAuxiliary uses its own random stream, so that it does not
// shift the schedule's other random choices.
func (k *Knobs) pickAuxiliary(seed uint64) {
	r := rand.New(rand.NewPCG(seed, auxiliaryStream))
	_, accept := k.quorums()
	if r.IntN(4) > 0 || k.Mode != paxos.ModeMulti || accept == 1 || accept == k.Nodes {
		return
	}
	k.Changes, k.ReplicaFirst, k.MissedJoin, k.Learn, k.Lease = false, false, false, paxos.LearnOne, 0
	k.Most, k.IDs = k.Nodes, k.IDs[:k.Nodes]
	for _, i := range r.Perm(k.Nodes)[:k.Nodes-accept] {
		k.Auxiliary = append(k.Auxiliary, k.IDs[i])
	}
	slices.Sort(k.Auxiliary)
	k.Suspect = 2*k.HeartbeatTicks + r.IntN(k.ElectionTicks)
}

// pickAdaptive picks three independent settings at random:
//   - whether election timeouts are adaptive (half of the schedules)
//   - whether log segments start small and grow (half of the schedules)
//   - TailBytes, which is usually so low that log values are evicted from memory
//
// It uses its own random generator, to leave the simulation's main random sequence unchanged.
func (k *Knobs) pickAdaptive(seed uint64) {
	r := rand.New(rand.NewPCG(seed, adaptiveStream))
	if least := 3 * k.HeartbeatTicks; r.IntN(2) == 0 {
		k.SilenceTicks = least + r.IntN(k.ElectionTicks-least+1)
	}
	if r.IntN(2) == 0 {
		k.FirstSegment = 8 << 10
	}
	k.Limits.BusyGroups = 1 // a schedule has too few groups for the default
	k.Limits.TailBytes = pick[int64](r, 1, 1, 1<<10, 2<<20)
}

// pickWorkloads picks the ways in which the nodes are used besides plain clients, the disasters, and the kinds of
// frames that the network singles out. Each appears in only some schedules, so that none hides another's effects.
func (k *Knobs) pickWorkloads(seed uint64) {
	r := rand.New(rand.NewPCG(seed, workloadStream))
	k.Forward, k.Callers = r.IntN(3) == 0, pick(r, 0, 0, 0, 1, 3)
	k.Jobs = r.IntN(3) == 0 && k.Mode == paxos.ModeMulti
	if r.IntN(8) == 0 {
		k.Disasters = pick(r, 1, 1, 2)
	}
	k.Singled = pick(r, 10, 50, 100)
	for range pick(r, 0, 0, 2, 4, 8) {
		*pick(r, &k.HeldKinds, &k.HeldKinds, &k.DroppedKinds, &k.RepeatedKinds) |= 1 << pick(r, peerKinds...)
	}
}

// peerKinds lists the kinds of frames that nodes send to each other.
var peerKinds = func() (kinds []wire.Kind) {
	for k := range wire.KindHello {
		if k.IsPeer() {
			kinds = append(kinds, k)
		}
	}
	return kinds
}()

// workloadStream selects the random stream that pickWorkloads uses.
const workloadStream = 0xd0

// adaptiveStream selects the random stream that pickAdaptive uses.
const adaptiveStream = 0x511e

// auxiliaryStream selects the random stream that pickAuxiliary uses.
const auxiliaryStream = 0xa0c

// hangTicks returns how long a leader waits for its state machine before it steps down.
func (k *Knobs) hangTicks() int { return 2 * k.ElectionTicks }

// quorums returns the quorum sizes in effect.
func (k *Knobs) quorums() (prepare, accept int) {
	most := k.Nodes/2 + 1
	return cmp.Or(k.Quorums.Prepare, most), cmp.Or(k.Quorums.Accept, most)
}

// spare returns the number of node failures that the cluster tolerates. The remaining nodes must be able both to make
// progress and to restore the failed nodes' data.
func (k *Knobs) spare() int {
	prepare, accept := k.quorums()
	return min((k.Nodes-1)/2, k.Nodes-max(prepare, accept), min(prepare, accept)-1)
}

func (k Knobs) String() string {
	type plain Knobs // drop the String method to avoid recursion
	return fmt.Sprintf("%+v", plain(k))
}

// Counts maps the name of an event to the number of times that it happened. Counts of several schedules can be added.
type Counts map[string]int

// Add adds the counts in o to c.
func (c Counts) Add(o Counts) {
	for k, v := range o {
		c[k] += v
	}
}

func (c Counts) String() string {
	var b strings.Builder
	for i, k := range slices.Sorted(maps.Keys(c)) {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%s %d", k, c[k])
	}
	return b.String()
}

// Vital lists the events that must occur at least once in a large batch of schedules. If one never occurs, the
// simulator has stopped testing that case.
var Vital = append(faultNames(),
	"sessions evicted", "blocks of evicted sessions refused", "repeats answered from a session", "blocks expired",
	"leaders", "leaders with gaps", "votes proposed again", "ballot races", "torn tails", "segments rotated",
	"snapshots written", "snapshots installed", "snapshots installed during accepts",
	"damaged logs refused", "damaged logs healed", "damaged snapshots passed over", "damaged snapshots refused",
	"reads", "reads by lease", "reads on followers", "leases",
	"duels", "batches displaced", "slots of others finished", "collisions", "slots settled", "schedules played twice",
	"commits of stores", "starts from a store", "stores restored", "nodes stopped by their store",
	"starts after an interrupted restore", "stores wiped",
	"auxiliaries engaged", "auxiliaries released", "votes forgotten by auxiliaries",
	"leaders beside votes of auxiliaries", "changes refused or given up", "changes with an unknown end",
	"leaders that removed themselves", "nodes told that they were removed",
	"read replicas added", "read replicas promoted", "nodes that could not recover", "nodes without a vote started as new",
	"wiped voters beside a member that missed their addition", "nodes added below the highest id",
	"clusters closed", "nodes upgraded", "nodes taken back to the last release",
	"blocks served through a follower", "calls served through a follower", "calls refused", "calls with an unknown end",
	"recoveries after a membership change", "keys purged", "keys expired", "writes refused at a ceiling",
	"receipts purged", "locks beyond a ceiling", "keys left for the next step", "keys that must not expire out of turn",
	"queries in the background", "directories moved", "reboots with relaxed fsync",
	"reboots that lost acknowledged records", "starts without the volume", "intact volumes returned",
	"logs set aside unattended", "logs kept for a repair", "starts without access refused",
	"last writes erased", "discarded writes given up",
	"unfinished writes taken for damage", "levels raised", "versions raised", "states migrated",
	"distant witnesses", "leaders retired", "stops at the same time", "stale addresses of joiners",
	"hashes sent", "copies detected", "salted sessions", "inline iterations",
	"links filled", "recoveries over full links", "pieces of frames", "frames refused by a full link",
	"leader jobs", "clusters refounded", "clusters restored", "snapshots installed from before a recovery",
	"jumps chosen",
)

// vitalBeyond lists the events that must occur at least once in a large batch that sets Beyond. It is used instead of
// Vital.
var vitalBeyond = []string{
	"beyond: the ends of all logs damaged", "beyond: a quorum's logs damaged", "beyond: a quorum's directories emptied",
	"beyond: logs exchanged",
	"beyond: the same slot damaged on all", "beyond: other slots damaged on each",
	"beyond: halted", "beyond: nodes refused", "beyond: nodes suspect", "beyond: refusals", "suspects that cannot heal",
}

// needsAll reports whether the other initial members are too few to form a recovery quorum.
func (k *Knobs) needsAll() bool {
	return paxos.Config{Nodes: k.IDs[:k.Nodes], Quorums: k.Quorums, Mode: k.Mode}.HealQuorum() >= k.Nodes
}

// pickMemory gives a third of the schedules a memory budget whose parts hold only a few batches.
func (k *Knobs) pickMemory(seed uint64) {
	r := rand.New(rand.NewPCG(seed, memoryStream))
	if r.IntN(3) == 0 {
		k.BatchBytes = min(k.BatchBytes, 4096)
		// The inbox may be overdrawn by one frame. A part of a promise must fit in one frame, as it does at the real sizes.
		const promiseHeader = 256
		k.PromiseBytes = min(k.PromiseBytes, int(frameMax(k))-promiseHeader)
		k.Limits.Memory = pick[int64](r, 32, 64, 256) * max(frameMax(k), 2<<10)
	}
}

// memoryStream selects the random stream that pickMemory uses.
const memoryStream = 0xb0d6
