package sim

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sort"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Options configures one simulation run, which is called a schedule.
type Options struct {
	Seed  uint64
	Nodes int               // cluster size; if 0, the seed picks it (usually 3, sometimes 1, 4 or 5)
	Trace func(line string) // if not nil, called for every event; otherwise only recent events are kept
	Knobs func(k *Knobs)    // if not nil, may modify the randomly picked configuration

	// Beyond ends the schedule with more data loss than the protocol promises to survive (see beyond.go). It requires
	// at least three nodes and forces the fsync policy "always".
	Beyond bool

	// Production gives the schedule the configuration for production, which half of the seeds have anyway.
	Production bool

	// Log, if not nil, is called for each line of the nodes' logs, and after a violation for each replica's status.
	Log func(line string)
}

// Result is the outcome of one schedule.
type Result struct {
	Seed      uint64
	Knobs     Knobs
	Events    int
	SimTime   time.Duration // in virtual time
	Hash      uint64        // hash of the trace; equal options produce equal hashes
	Counts    Counts
	Pairs     Pairs
	Violation *Violation // nil if every property held

	unclosed bool // a panic has ended the schedule, so its nodes still hold their buffers
}

// Violation describes a property that did not hold.
type Violation struct {
	Property string // such as S1 or L5; BUG means that an internal invariant failed
	Detail   string
	Seed     uint64
	Event    int
	At       time.Duration // in virtual time
	Node     wire.NodeID   // 0 if the violation concerns the entire cluster
	Slot     wire.Slot     // 0 if no particular slot is involved
	Trace    []string      // the most recent events before the violation
}

func (v *Violation) Error() string {
	s := fmt.Sprintf("%s: %s (seed %d, event %d at %v", v.Property, v.Detail, v.Seed, v.Event, v.At)
	if v.Node != 0 {
		s += fmt.Sprintf(", node %d", v.Node)
	}
	if v.Slot != 0 {
		s += fmt.Sprintf(", slot %d", v.Slot)
	}
	return s + ")"
}

// world holds the entire state of one running schedule. A single goroutine owns it.
type world struct {
	o     Options
	k     Knobs
	rng   *rand.Rand
	now   int64   // current virtual time in nanoseconds
	queue []event // ordered by time, with the next event last

	procs         []*proc // in the order of Knobs.IDs
	byID          []*proc // indexed by node ID; nil for an unused ID
	copies        []*proc // the processes that were started on copies of directories
	votersChanged bool    // a node has voted for a change of the voters
	allReachable  bool    // if true, frames reach a node even if the sender has a stale address
	changeErr     error   // result of the last completed membership change
	net           network
	clients       []*client
	oracles       []*oracle // indexed by group ID - 1
	nemesis       nemesis

	build     int  // the newest build (see levels.go)
	reached   int  // the highest version that a node with data has stored
	levelRose bool // a node with data has stored a level that the last release does not support

	generation int      // number of times that the cluster was recovered as a new one (see refound.go)
	oldUUIDs   []uint64 // the UUIDs of the earlier clusters

	foreignUUIDs map[uint64]wire.NodeID // the ID of the node that brought each; see startForeignNode

	events        int
	hash          uint64
	ring          [128]entry
	counts        Counts
	pairs         Pairs
	features      feature // the features that were in use at sampledAt
	sampledAt     int64
	lastStart     int64 // when a process was last started
	clientsActive bool  // whether clients start new operations
	linksGone     bool  // some links stay down after the fault phase
	faultsOver    bool  // the fault phase has ended and its in-flight frames have arrived
	unsurvivable  bool  // more data has been destroyed than the cluster can recover (see beyond.go)
	unpromised    bool  // see leavePromises
	learnFrames   int   // number of Learn frames sent to nodes with a working disk
}

// Run runs the schedule for o.Seed until it ends or violates a property.
func Run(o Options) (r *Result) {
	w := newWorld(o)
	k := w.k
	defer func() {
		r = w.result()
		r.Knobs = k // a disaster changes some
		if x := recover(); x != nil && x != (endOfPromises{}) {
			if !w.unpromised {
				r.Violation = w.violation(x)
			}
			r.unclosed = true
			return // skip w.close, because the panic may have left w inconsistent
		}
		w.close()
	}()
	if k.Writers > 0 {
		w.fill()
		return nil
	}
	w.start()
	w.chaos()
	for range k.Disasters {
		w.disaster()
	}
	if o.Beyond {
		w.beyond()
		w.linearizable()
		return nil
	}
	w.endFaults()
	w.checkEnd()
	w.checkUpgradeEnds()
	return nil
}

func (w *world) result() *Result {
	return &Result{Seed: w.o.Seed, Events: w.events, SimTime: time.Duration(w.now - epoch), Hash: w.hash,
		Counts: w.counts, Pairs: w.pairs}
}

// violation converts a recovered panic value into a Violation.
func (w *world) violation(x any) *Violation {
	v, ok := x.(*Violation)
	if !ok {
		v = &Violation{Property: "BUG", Detail: fmt.Sprintf("panic: %v\n%s", x, debug.Stack())}
	} else if w.o.Log != nil {
		w.logReplicas()
	}
	v.Seed, v.Event, v.At = w.o.Seed, w.events, time.Duration(w.now)
	for i := max(0, w.events-len(w.ring)+1); i <= w.events; i++ {
		if e := &w.ring[i%len(w.ring)]; e.what != "" {
			v.Trace = append(v.Trace, e.String())
		}
	}
	return v
}

// fail reports a violated property and ends the schedule by panicking.
func (w *world) fail(property string, node wire.NodeID, slot wire.Slot, format string, args ...any) {
	v := &Violation{Property: property, Node: node, Slot: slot, Detail: fmt.Sprintf(format, args...)}
	if row := w.knownHalt(v); row != "" {
		w.leavePromises("known halts (" + row + ")")
	}
	panic(v)
}

// One in fillEvery schedules fills the links instead of injecting faults. It is a prime, because other settings also
// follow from the seed's remainders.
const fillEvery = 23

// epoch is the virtual time at which every schedule starts.
const epoch = int64(time.Second)

func newWorld(o Options) *world {
	w := &world{o: o, rng: rand.New(rand.NewPCG(o.Seed, 0x70617862656e6368)), now: epoch, hash: 14695981039346656037}
	if o.Beyond && o.Nodes == 0 {
		o.Nodes = 3 + 2*w.rng.IntN(2)
	}
	own := o.Knobs == nil && !o.Beyond // the settings below could conflict with a caller's settings or with Beyond
	production := o.Production || own && wantsProduction(o.Seed)
	w.k = pickKnobs(w.rng, o.Nodes, production)
	if own {
		w.k.pickLinks(o.Seed, o.Nodes == 0 && !o.Production && o.Seed%fillEvery == fillEvery-1)
	}
	if own && w.k.Writers == 0 {
		w.k.pickOperations(o.Seed)
		if !production {
			w.k.pickAuxiliary(o.Seed)
			w.k.pickUpgrade(o.Seed)
		}
		w.k.pickAdaptive(o.Seed)
		w.k.pickStrict(o.Seed)
		w.k.pickInterval(o.Seed)
		w.k.pickWorkloads(o.Seed)
		w.k.pickMemory(o.Seed)
		w.k.pickUnattended(o.Seed)
		w.k.pickOrder(o.Seed)
		w.k.pickAdmission(o.Seed)
		if w.k.Callers > 0 { // the nodes could otherwise evict each other's sessions in turn, forever
			w.k.Limits.Sessions = max(w.k.Limits.Sessions, w.k.Most)
		}
	}
	if o.Beyond {
		w.k.Fsync, w.k.Quorums, w.k.Changes = always, paxos.Quorums{}, false
	}
	if o.Knobs != nil {
		o.Knobs(&w.k)
		k := &w.k // Make the random settings consistent with the caller's changes.
		k.Alpha, k.Most = max(k.Alpha, k.Window), max(k.Most, k.Nodes)
		k.Changes = k.Changes && k.Mode == paxos.ModeMulti && k.Learn == paxos.LearnOne
	}
	for id := len(w.k.IDs); id < w.k.Most; id++ {
		w.k.IDs = append(w.k.IDs, wire.NodeID(id+1))
	}
	w.counts = Counts{}
	if w.k.isProduction() {
		w.counts["schedules for production"]++
	}
	w.k.Limits.Frame = frameMax(&w.k)
	w.populate()
	return w
}

// populate creates the oracles, the network, the initial members and the clients.
func (w *world) populate() {
	w.byID = make([]*proc, slices.Max(w.k.IDs)+1)
	for g := range w.k.Groups {
		w.oracles = append(w.oracles, newOracle(w, wire.GroupID(g+1)))
	}
	w.net.init(w)
	for _, id := range w.k.IDs[:w.k.Nodes] {
		w.addProc(id).lastRelease = w.k.Upgrade
	}
	for i := range w.k.Clients {
		w.clients = append(w.clients, newClient(w, i))
	}
}

// addProc creates a node without starting it.
func (w *world) addProc(id wire.NodeID) *proc {
	p := newProc(w, id)
	w.procs, w.byID[id] = append(w.procs, p), p
	return p
}

// proc returns the node with the given ID, or nil if there is none.
func (w *world) proc(id wire.NodeID) *proc {
	if int(id) >= len(w.byID) {
		return nil
	}
	return w.byID[id]
}

// anyProc returns a random node.
func (w *world) anyProc() *proc { return pick(w.rng, w.procs...) }

// frameMax returns the buffer capacity of the largest frame that carries a batch. A batch holds up to BatchBytes, or a
// single block if that is larger.
func frameMax(k *Knobs) int64 {
	block := 3*(k.Value+64) + 2*wire.BlockHeaderSize
	b := wire.Get(wire.AcceptHeadroom + wire.BatchHeaderSize + max(k.BatchBytes, block) + 256)
	defer b.Release()
	return int64(b.Cap())
}

// start starts the nodes, the clients and the fault injector (nemesis).
func (w *world) start() {
	for _, p := range w.procs {
		p.start(w.generation == 0)
	}
	if w.k.ReplicaFirst {
		w.addCalmly(true) // a read replica, before the faults begin
	}
	if w.k.grows && w.addCalmly(false) != nil {
		w.addCalmly(false)
	}
	if w.k.MissedJoin {
		w.missJoin()
	}
	w.clientsActive = true
	for _, c := range w.clients {
		c.wake(w.between(0, 50*time.Millisecond))
	}
	if w.k.Callers > 0 {
		w.after(0, w.callAnywhere)
	}
	w.nemesis.init(w)
	if w.k.Changes {
		w.after(0, w.operate)
	}
}

// chaos runs the fault phase.
func (w *world) chaos() {
	n := &w.nemesis
	n.prolong(w.k.Chaos)
	n.plannedEnd = n.end
	for w.now < n.end || slices.ContainsFunc(w.procs, (*proc).retiring) {
		w.runUntil(max(n.end, w.now+int64(w.k.Tick)), nil)
		if w.now > n.end+int64(time.Minute) {
			w.fail("L6", 0, 0, "a node does not finish its clean stop: %s", w.roles())
		}
	}
}

// endOfPromises is the panic that ends a schedule after leavePromises.
type endOfPromises struct{}

// runUntil runs events until the given virtual time, or until done() returns true. It reports whether done() returned
// true. The function may be nil.
func (w *world) runUntil(end int64, done func() bool) bool {
	for {
		if done != nil && done() {
			return true
		}
		last := len(w.queue) - 1
		if last < 0 || w.queue[last].at > end {
			w.now = end
			return false
		}
		ev := w.queue[last]
		w.queue, w.now = slices.Delete(w.queue, last, last+1), ev.at
		switch {
		case ev.fn != nil:
			ev.fn()
		case ev.packet != nil:
			w.net.arrive(ev.packet)
		default:
			ev.action.p.step(ev.action)
		}
		if w.unpromised {
			panic(endOfPromises{})
		}
		w.checkLeases()
		w.noteOutages()
	}
}

// after schedules fn to run d from now. Events that are due at the same time run in the order in which they were
// scheduled.
func (w *world) after(d time.Duration, fn func()) { w.schedule(d, event{fn: fn}) }

// step schedules a step of a node to run d from now.
func (w *world) step(d time.Duration, a action) { w.schedule(d, event{action: a}) }

func (w *world) schedule(d time.Duration, e event) {
	e.at = w.now + int64(max(d, 0))
	// Most events are due soon, so few others have to move. Those that are due at the same time stay in order.
	w.queue = slices.Insert(w.queue, sort.Search(len(w.queue), func(i int) bool { return w.queue[i].at <= e.at }), e)
	if len(w.queue) > queueMax {
		w.fail("S17", 0, 0, "%d events are scheduled", len(w.queue))
	}
}

// queueMax limits the number of pending events. Each event is a frame, a step or a timer, and all of those are bounded,
// so exceeding the limit indicates a leak.
const queueMax = 1 << 16

// between returns a random duration in [lo, hi).
func (w *world) between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(w.rng.Int64N(int64(hi-lo)))
}

// chance returns true with probability 1/n.
func (w *world) chance(n int) bool { return n > 0 && w.rng.IntN(n) == 0 }

// percent returns true with a probability of p percent.
func (w *world) percent(p int) bool { return w.rng.IntN(100) < p }

// close releases all processes and buffers. It may be called at any point in the schedule.
func (w *world) close() {
	for _, p := range slices.Concat(w.procs, w.copies) {
		p.discard()
	}
	w.net.close()
	for i := range w.ring {
		w.ring[i].frame.Release()
	}
}

// event is a scheduled function call, packet arrival or step; exactly one field is set. Arrivals and steps are by far
// the most frequent, so they have their own fields to avoid allocating a closure.
type event struct {
	at     int64
	fn     func()
	packet *packet
	action action
}

// action identifies one step of a process or of one of its replicas.
type action struct {
	p     *proc
	r     *replica // nil for a step of the node itself
	s     stage
	runID int // value of p.runID when the step was scheduled; the step is dropped if it has changed
}
