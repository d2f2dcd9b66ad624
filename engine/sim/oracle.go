package sim

import (
	"bytes"
	"hash/crc32"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// oracle checks the properties of one group. It observes every disk, every frame that a node sends, every applied slot
// and every reply. It does not trust the nodes' view of what is chosen, and applies the definition instead: a value is
// chosen once a quorum has durably voted for it at one ballot.
type oracle struct {
	times    map[wire.Slot]int64 // the replicated time of each slot that had commands
	lastTime int64

	w        *world
	g        wire.GroupID
	model    model         // reference state after applying the chosen slots
	slots    []slotTruth   // indexed by slot; index 0 is unused
	prefix   wire.Slot     // every slot up to prefix is chosen
	grown    int64         // time at which prefix last grew
	begun    wire.Slot     // value of prefix when the current progress check began
	owners   map[owned]int // for each ballot, the runID of the process that sent its Prepare
	recorder recorder
	configs  []wire.Membership    // all configurations, in the order in which they were chosen
	changes  map[uint64][]byte    // membership-change values, by hash
	jumps    map[uint64]wire.Slot // the targets of the values that are jumps, by hash
	ballots  int                  // number of ballots prepared since the faults ended
	tagged   map[uint64]uint64    // maps a value's tag to its hash
	fast     int                  // size of a fast quorum, or 0 outside fast mode

	// acked is the highest slot that any client has seen in a reply or a read. Every later request must observe it.
	acked  wire.Slot
	epoch  wire.Ballot // highest epoch that any client has seen
	leased wire.NodeID // most recent lease holder

	grants    map[wire.NodeID]grant // the latest lease that each node has granted
	checked   checkedLease
	promisers map[wire.Ballot]nodeSet     // the nodes that have sent a promise for each ballot
	barriers  map[wire.Ballot]wire.Slot   // the first slot that each leader proposed after phase 1
	resigned  map[wire.NodeID]wire.Ballot // the highest ballot that each node has resigned
	// confirmed holds the event number of the latest read confirmation that each node sent to each other node.
	confirmed  map[link]int
	indexAsked map[indexRequest]int // the event at which a request for a read index was first sent
	indexGiven map[link]int         // the latest such event among the requests that a leader has answered

	inherited wire.Slot // the last slot that a recovery as a new cluster has written

	requests  []*request    // see openRequests
	completed int           // index of the newest configuration whose change was reported as done
	promoted  bool          // a read replica has become a voter
	cancelled []wire.NodeID // the joiners that the operator has tried to remove
}

// owned identifies a ballot for which a node sent Prepare. slot is 0 if the Prepare covered all slots.
type owned struct {
	ballot wire.Ballot
	slot   wire.Slot
}

// slotTruth holds the oracle's knowledge of one slot.
type slotTruth struct {
	rounds  []round
	chosen  bool
	hash    uint64 // hash of the chosen value
	ballot  wire.Ballot
	skipped bool // the log jumps over the slot
	known   bool // whether digest is set, which happens when the first replica applies the slot
	digest  inspect.Digest
}

// round holds the votes cast for one value, at one ballot, in one slot. In Fast Paxos, several values may be proposed
// at the same ballot, and each has its own round.
type round struct {
	ballot wire.Ballot
	hash   uint64
	casts  []cast
}

func newOracle(w *world, g wire.GroupID) *oracle {
	o := &oracle{w: w, g: g, owners: map[owned]int{}, recorder: newRecorder()}
	o.configs, o.changes = []wire.Membership{w.initialMembers()}, map[uint64][]byte{}
	o.barriers, o.resigned = map[wire.Ballot]wire.Slot{}, map[wire.NodeID]wire.Ballot{}
	o.grants, o.promisers, o.confirmed = map[wire.NodeID]grant{}, map[wire.Ballot]nodeSet{}, map[link]int{}
	o.indexAsked, o.indexGiven = map[indexRequest]int{}, map[link]int{}
	if w.k.Mode == paxos.ModeFast {
		o.fast, o.tagged = w.k.Quorums.Of(w.k.Nodes).Fast, map[uint64]uint64{}
	}
	o.jumps = map[uint64]wire.Slot{}
	o.model.init(w.k.Limits.Sessions)
	return o
}

// known returns the group's durable state on disk d.
func (o *oracle) known(d *disk) *durable { return &d.known[o.g-1] }

func hashBytes(p []byte) uint64 {
	return uint64(crc32.Checksum(p, wire.Castagnoli))<<32 | uint64(crc32.ChecksumIEEE(p))
}

func (o *oracle) slot(s wire.Slot) *slotTruth {
	for wire.Slot(len(o.slots)) <= s {
		o.slots = append(o.slots, slotTruth{})
	}
	return &o.slots[s]
}

// isFast reports whether b is a fast ballot, at which several values may be proposed.
func (o *oracle) isFast(b wire.Ballot) bool { return o.fast != 0 && b.Counter()%2 == 0 }

// round returns the set of votes for the value with the given hash at ballot b in slot s, creating it if necessary. It
// checks that a classic (non-fast) ballot proposes only one value (S2). It also checks that the value does not
// contradict one that was chosen at a lower ballot (S4).
func (o *oracle) round(by wire.NodeID, s wire.Slot, b wire.Ballot, hash uint64) *round {
	t := o.slot(s)
	for i := range t.rounds {
		if r := &t.rounds[i]; r.ballot == b {
			if r.hash != hash && o.isFast(b) {
				continue
			}
			if r.hash != hash {
				o.w.fail("S2", by, s, "a second value, %s, at ballot %v: %s", short(hash), b, o.ballotsOf(s))
			}
			return r
		}
	}
	// S4: a value that was chosen at a lower ballot must be proposed again.
	if t.chosen && b > t.ballot && t.hash != hash {
		o.w.fail("S4", by, s, "value %s is proposed at ballot %v, and %s was chosen at ballot %v: %s", short(hash), b,
			short(t.hash), t.ballot, o.ballotsOf(s))
	}
	t.rounds = append(t.rounds, round{ballot: b, hash: hash})
	return &t.rounds[len(t.rounds)-1]
}

// vote counts a durable vote, and marks the slot as chosen if the vote completes a quorum.
func (o *oracle) vote(by wire.NodeID, s wire.Slot, b wire.Ballot, hash uint64) {
	r := o.round(by, s, b, hash)
	p := o.w.proc(by)
	if p.lossState.unawareIn(o.g) {
		return // do not count the vote of a node that has lost earlier votes without knowing it
	}
	r.cast(by, o.known(p.disk).incarnationMap)
	m := o.decides(s)
	_, quorum := o.sizes(m)
	if o.isFast(b) {
		quorum = o.fast
	}
	if o.w.k.Changes {
		if in := r.within(m); !in.complete(quorum) {
			return
		}
	} else if !r.complete(quorum) {
		return
	}
	t := o.slot(s)
	if t.chosen {
		if t.hash != hash {
			o.w.fail("S1", by, s, "a second value, %s, is chosen at ballot %v, but %s was chosen at ballot %v: %s",
				short(hash), b, short(t.hash), t.ballot, o.ballotsOf(s))
		}
		t.ballot = min(t.ballot, b)
	} else {
		t.chosen, t.hash, t.ballot = true, hash, b
		o.w.note(0, o.g, "chosen", uint64(s), uint64(b), hash)
	}
	for i := range t.rounds {
		if t.rounds[i].ballot > b && t.rounds[i].hash != hash {
			o.w.fail("S4", by, s, "value %s was proposed at ballot %v, and %s is now chosen at ballot %v: %s",
				short(t.rounds[i].hash), t.rounds[i].ballot, short(hash), b, o.ballotsOf(s))
		}
	}
	for wire.Slot(len(o.slots)) > o.prefix+1 && o.slots[o.prefix+1].chosen {
		o.prefix++
		o.grown = o.w.now
		o.changeChosen(o.prefix)
		o.skipJumped()
	}
}

// durable is called when log record r has been synced to disk d. It checks the record and adds it to the disk's known
// state.
func (o *oracle) durable(d *disk, r *witnessed) {
	k := o.known(d)
	if r.kind == wire.KindAccept {
		o.w.proc(d.id).reps[o.g-1].noteVote()
	}
	if r.any {
		for _, v := range k.votes[r.slot] {
			if v.ballot == r.ballot && !v.learned && v.hash != r.hash {
				o.w.fail("S2", d.id, r.slot, "a second vote at fast ballot %v, for value %s: %s", r.ballot,
					short(r.hash), o.ballotsOf(r.slot))
			}
		}
	}
	if r.chosen > o.prefix {
		o.w.fail("S7", d.id, r.chosen, "%v records slots up to %d as chosen, but the chosen prefix is %d; slot %d: %s",
			r.kind, r.chosen, o.prefix, o.prefix+1, o.ballotsOf(o.prefix+1))
	}
	switch r.kind {
	case wire.KindAccept, wire.KindRecPromise:
		was := k.promise
		if r.single {
			was = k.promised(r.slot)
		}
		if r.ballot < was {
			o.w.fail("S5", d.id, r.slot, "%v at ballot %v is recorded after a promise of ballot %v", r.kind,
				r.ballot, was)
		}
		if r.kind == wire.KindAccept && !r.single && !r.any && r.ballot.Node() == d.id {
			o.checkNoHole(d.id, r.slot, r.ballot)
		}
	case wire.KindLearn:
		if !o.learnable(r.slot, r.hash) {
			o.w.fail("S7", d.id, r.slot, "records that it learned value %s, which is not chosen: %s", short(r.hash),
				o.ballotsOf(r.slot))
		}
	case wire.KindRecTrim:
		if o.w.auxiliary(d.id) {
			o.checkForgotten(d.id, r.slot)
		} else if r.slot > k.snap {
			o.w.fail("S6", d.id, r.slot, "the log is trimmed up to slot %d, but the durable snapshot holds slot %d",
				r.slot, k.snap)
		}
	}
	o.remember(d, r)
}

// tag checks that a tag, which identifies a value in Fast Paxos, is never used for two different values (S2).
func (o *oracle) tag(by wire.NodeID, s wire.Slot, tag, hash uint64) {
	if was, ok := o.tagged[tag]; tag == 0 || ok && was != hash {
		o.w.fail("S2", by, s, "tag %x at a fast ballot is zero or already identifies another value", tag)
	}
	o.tagged[tag] = hash
}

// remember adds a record to the known durable state of disk d.
func (o *oracle) remember(d *disk, r *witnessed) {
	k := o.known(d)
	if r.any {
		o.tag(d.id, r.slot, r.tag, r.hash)
	}
	if r.jump != 0 {
		o.jumps[r.hash] = r.jump
	}
	if r.change != nil {
		o.changes[r.hash] = r.change
		o.w.noteProposed(membershipIn(r.change))
	}
	if r.single {
		k.single[r.slot] = max(k.single[r.slot], r.ballot)
	} else if r.kind == wire.KindRecPromise || r.kind == wire.KindAccept {
		k.promise = max(k.promise, r.ballot)
	}
	switch r.kind {
	case wire.KindRecPromise:
		if l := k.incarnationMap.with(r.incarnations); l.of(d.id) > k.incarnationMap.of(d.id) {
			k.incarnationMap = l
			o.newIncarnation(d.id, k)
		} else {
			k.incarnationMap = l
		}
	case wire.KindRecVote:
		o.round(d.id, r.slot, r.ballot, r.hash)
		k.votes[r.slot] = append(k.votes[r.slot], durableVote{r.ballot, r.hash, false})
	case wire.KindRecTrim:
		k.trim = max(k.trim, r.slot)
	case wire.KindAccept:
		k.votes[r.slot] = append(k.votes[r.slot], durableVote{r.ballot, r.hash, false})
		o.vote(d.id, r.slot, r.ballot, r.hash)
	case wire.KindLearn:
		k.votes[r.slot] = append(k.votes[r.slot], durableVote{r.ballot, r.hash, true})
	}
}

// snapshotIn returns the slot of the newest intact snapshot in a disk image, or 0 if there is none.
func (o *oracle) snapshotIn(image *memfs.FS, d *disk) wire.Slot {
	f, err := snapshot.Latest(snapFS{&diskFS{FS: image, d: d, calm: true}}, d.snap, clusterID, o.g)
	if err != nil {
		return 0
	}
	return f.Meta.Slot
}

// checkRestart checks that a restarted node still has everything that was durable before the restart (S5, S15). The
// second argument is that earlier state.
func (o *oracle) checkRestart(p *proc, was *durable) {
	k := o.known(p.disk)
	if p.lossState.unawareIn(o.g) || p.lossState.newLoss && p.lossState.recovering != 0 {
		// The node lost data, and either knows it or will find out before it votes.
		o.checkDurability()
		return
	}
	if k.promise < was.promise {
		o.w.fail("S5", p.id, 0, "restarted with promise %v, but promise %v was durable", k.promise, was.promise)
	}
	for s, b := range was.single {
		if s <= k.trim { // the record may be gone, but the node may still report the promise
			k.single[s] = max(k.single[s], b)
		} else if k.promised(s) < b {
			o.w.fail("S5", p.id, s, "restarted with promise %v for this slot, but promise %v was durable",
				k.promised(s), b)
		}
	}
	if k.snap < was.snap && !p.lossState.newLoss {
		// A node may skip a damaged snapshot if its log reaches back to an older one.
		o.w.fail("S15", p.id, was.snap, "restarted with a snapshot of slot %d, but a snapshot of slot %d was durable",
			k.snap, was.snap)
	}
	if k.trim > k.snap && !p.auxiliary() {
		o.w.fail("S6", p.id, k.trim, "the log is trimmed up to slot %d, but the durable snapshot holds slot %d",
			k.trim, k.snap)
	}
	kept := k.snap
	if p.auxiliary() {
		kept = k.trim
	}
	for s := kept + 1; s < wire.Slot(len(o.slots)); s++ {
		votes := was.votes[s]
		if len(votes) == 0 {
			continue
		}
		if last := votes[len(votes)-1]; !k.has(s, last.ballot) {
			o.w.fail("S15", p.id, s, "restarted without its durable vote at ballot %v for value %s; its disk holds %s",
				last.ballot, short(last.hash), o.diskOf(p, s))
		}
	}
	for s, votes := range was.votes { // keep the votes that were trimmed from the log after a snapshot
		if len(k.votes[s]) == 0 {
			k.votes[s] = votes
		}
	}
	o.checkDurability()
}

// checkDurability checks that a new leader could find every chosen value (S6). Each possible prepare quorum must
// include a node that has the value on disk, or a node that is known to have lost data.
//
// It is enough if this holds for either the current or the previous membership, because new members may not have
// learned all earlier slots yet.
func (o *oracle) checkDurability() {
	force := len(o.configs) - 1
	for o.configs[force].From > o.prefix+1 {
		force--
	}
	for s := wire.Slot(1); s <= o.prefix; s++ {
		if o.slots[s].skipped || o.held(s, &o.configs[force]) || force > 0 && o.held(s, &o.configs[force-1]) {
			continue
		}
		m := &o.configs[force]
		promisers, _ := o.sizes(m)
		o.w.fail("S6", 0, s, "a quorum of %d of %v may hold nothing of value %s, which was chosen at ballot %v: %s",
			promisers, memberIDs(m),
			short(o.slots[s].hash), o.slots[s].ballot, o.disksOf(s, m))
	}
}

// held reports whether the value chosen in slot s is safe under membership m. It is safe if every prepare quorum
// includes a node that has the value on disk, or a node that is known to have lost data.
func (o *oracle) held(s wire.Slot, m *wire.Membership) bool {
	without := 0
	for _, n := range m.Members {
		p := o.w.proc(n.Node)
		if k := o.known(p.disk); !p.lossState.mayLackData() && k.snap < s && !k.holds(s, o.slots[s].hash) {
			without++
		}
	}
	promisers, _ := o.sizes(m)
	return without < promisers
}

func (d *durable) holds(s wire.Slot, hash uint64) bool {
	return slices.ContainsFunc(d.votes[s], func(v durableVote) bool { return v.hash == hash })
}

// sent checks a frame that node p is sending.
func (o *oracle) sent(p *proc, to wire.NodeID, m *wire.Message) {
	o.noteAnswer(p, to, m)
	o.checkLeaseOnSend(p, to, m)
	k := o.known(p.disk)
	if m.Chosen > o.prefix {
		o.w.fail("S7", p.id, m.Chosen, "%v reports slots up to %d as chosen, but the chosen prefix is %d; slot %d: %s",
			m.Kind, m.Chosen, o.prefix, o.prefix+1, o.ballotsOf(o.prefix+1))
	}
	switch m.Kind {
	case wire.KindAccept:
		hash := hashBytes(m.Value.Bytes())
		o.round(p.id, m.Slot, m.Ballot, hash)
		if m.Scope == wire.ScopeAny {
			o.tag(p.id, m.Slot, m.Value.Tag(), hash)
		}
	case wire.KindPrepare:
		own := owned{m.Ballot, 0}
		if m.Scope == wire.ScopeSlot {
			own.slot = m.Slot
		}
		if k.promised(own.slot) < m.Ballot {
			o.w.fail("S3", p.id, own.slot, "sends Prepare at ballot %v, but its disk holds promise %v", m.Ballot,
				k.promised(own.slot))
		}
		if runID, ok := o.owners[own]; ok && runID != p.runID {
			o.w.fail("S5", p.id, own.slot, "ballot %v is prepared again after a restart", m.Ballot)
		}
		if _, ok := o.owners[own]; !ok && own.slot == 0 {
			o.countBallot(p, m.Ballot)
		}
		o.owners[own] = p.runID
	case wire.KindHealReply:
		if k.highest() < m.Ballot {
			o.w.fail("S3", p.id, 0, "sends HealReply at ballot %v, but its disk holds no promise above %v", m.Ballot,
				k.highest())
		}
	case wire.KindPromise:
		if k.promised(m.Slot) < m.Ballot && m.Trimmed < m.Slot {
			o.w.fail("S3", p.id, m.Slot, "sends Promise at ballot %v, but its disk holds promise %v", m.Ballot,
				k.promised(m.Slot))
		}
	case wire.KindChosen:
		for s := m.Slot; s < m.Slot+wire.Slot(m.Count); s++ {
			if !o.chosenAt(s, m.Ballot) {
				o.w.fail("S7", p.id, s, "wrongly reports the slot as chosen at ballot %v: %s", m.Ballot, o.ballotsOf(s))
			}
		}
	case wire.KindFastChosen:
		for i := range m.Count {
			s, hash := m.Slot+wire.Slot(i), o.tagged[m.Tag+uint64(i)]
			if t := o.slot(s); !t.chosen || t.hash != hash || t.ballot > m.Ballot {
				o.w.fail("S7", p.id, s, "wrongly reports tag %x, value %s, as chosen at fast ballot %v: %s",
					m.Tag+uint64(i), short(hash), m.Ballot, o.ballotsOf(s))
			}
		}
	case wire.KindFastAccepted:
		for i := range m.Count {
			s, hash := m.Slot+wire.Slot(i), o.tagged[m.Tag+uint64(i)]
			if s > k.snap && !k.voted(s, m.Ballot, hash) {
				o.w.fail("S3", p.id, s, "sends FastAccepted at ballot %v for value %s before the vote is on its disk, which holds %s",
					m.Ballot, short(hash), o.diskOf(p, s))
			}
		}
	case wire.KindAccepted:
		for s := m.Slot; s < m.Slot+wire.Slot(m.Count); s++ {
			if s > o.keptElsewhere(p, k) && !k.has(s, m.Ballot) {
				o.w.fail("S3", p.id, s, "sends Accepted at ballot %v before the vote is on its disk, which holds %s",
					m.Ballot, o.diskOf(p, s))
			}
			o.accepted(p.id, k, s, m.Ballot)
		}
	case wire.KindLearn:
		if !o.learnable(m.Slot, hashBytes(m.Value.Bytes())) {
			o.w.fail("S7", p.id, m.Slot, "sends Learn for value %s, which is not chosen: %s",
				short(hashBytes(m.Value.Bytes())), o.ballotsOf(m.Slot))
		}
	case wire.KindSnapAck:
		if m.Offset == m.Total && k.snap < m.Slot && p.reps[o.g-1].d.Digest().Applied < m.Slot {
			// The acknowledged slot is neither in a snapshot on disk nor applied. The condition above asks the replica
			// itself for its applied slot (Digest), because it may have applied the slot just before it sent this
			// acknowledgement.
			o.w.fail("S3", p.id, m.Slot, "acknowledges a snapshot that its disk does not hold")
		}
	case wire.KindHashes:
		o.w.counts["hashes sent"]++
	case wire.KindReject:
		o.w.counts["ballot races"]++
	}
}

// chosenAt reports whether slot s has a proposal at ballot b and was chosen at b or a lower ballot.
func (o *oracle) chosenAt(s wire.Slot, b wire.Ballot) bool {
	t := o.slot(s)
	return slices.ContainsFunc(t.rounds, func(r round) bool { return r.ballot == b && t.chosen && t.ballot <= b })
}

// checkNoHole checks that a leader leaves no gap in the log (S7). When it proposes a slot, the preceding slot must
// already be chosen, or proposed at the same ballot. Slots after a gap would never be applied.
//
// It looks at the leader's own vote, because flow control may hold an Accept back or leave it out.
func (o *oracle) checkNoHole(leader wire.NodeID, s wire.Slot, b wire.Ballot) {
	if s-1 <= o.prefix || o.slot(s-1).chosen {
		return
	}
	for _, r := range o.slots[s-1].rounds {
		if r.ballot == b {
			return
		}
	}
	o.w.fail("S7", leader, s, "proposes at ballot %v above a hole: slot %d is neither chosen nor proposed at this ballot: %s",
		b, s-1, o.ballotsOf(s-1))
}

// countBallot counts the ballots started after the faults have ended, and reports a violation (L3) if there are too
// many. The limit lets every node try a few elections, plus one to replace a leader with a stalled disk.
func (o *oracle) countBallot(p *proc, b wire.Ballot) {
	if o.w.faultsOver {
		if o.ballots++; o.ballots > 6*o.w.k.Nodes {
			o.w.fail("L3", p.id, o.prefix, "group %d: ballot %v is the %dth since the faults stopped: %s", o.g, b,
				o.ballots, o.w.roles())
		}
	}
}

// delivered checks a slot that a node is about to apply (S7).
func (o *oracle) delivered(p *proc, s wire.Slot, b wire.Ballot, v wire.Batch) {
	t := o.slot(s)
	switch hash := hashBytes(v.Bytes()); {
	case s > o.prefix:
		o.w.fail("S7", p.id, s, "learns slot %d, but the chosen prefix is %d; slot %d: %s", s, o.prefix, o.prefix+1,
			o.ballotsOf(o.prefix+1))
	case !o.learnable(s, hash):
		o.w.fail("S1", p.id, s, "learns value %s at ballot %v, and %s is chosen at ballot %v: %s", short(hash), b,
			short(t.hash), t.ballot, o.ballotsOf(s))
	}
	if r := p.reps[o.g-1]; v.IsMembers() && r.d != nil { // r.d is nil during startup and on a copy of the disk
		o.checkMembership(p, r)
	}
	if s == o.model.slot+1 {
		o.model.apply(o.w, s, v)
	}
}

// applied checks a replica's state each time it advances, whether by one slot (S8) or by a snapshot (S14).
func (o *oracle) applied(p *proc, from wire.Slot, g inspect.Digest) {
	if g.Applied > o.prefix {
		o.w.fail("S7", p.id, g.Applied, "has applied slot %d, but the chosen prefix is %d", g.Applied, o.prefix)
	}
	t := o.slot(g.Applied)
	if !t.known {
		t.known, t.digest = true, g
		if g.Commands != o.model.commandsAt(g.Applied) {
			o.w.fail("S9", p.id, g.Applied, "executed %d commands, but the log holds %d without duplicates", g.Commands,
				o.model.commandsAt(g.Applied))
		}
		return
	}
	if t.digest == g {
		return
	}
	property := "S8"
	if g.Applied != from+1 {
		property = "S14"
	}
	what := "state"
	if t.digest.State == g.State {
		what = "session table"
	}
	o.w.fail(property, p.id, g.Applied, "its %s after slot %d differs from the first node that applied the slot", what,
		g.Applied)
}

// installing counts a snapshot that a node has received from a peer and renamed to its final name.
func (o *oracle) installing(id wire.NodeID, s wire.Slot) {
	if s < o.inherited {
		o.w.counts["snapshots installed from before a recovery"]++
	}
	o.w.counts["snapshots installed"]++
	if o.w.now-o.grown < int64(50*time.Millisecond) {
		o.w.counts["snapshots installed during accepts"]++
	}
	o.w.note(id, o.g, "snapshot complete", 0, 0, 0)
}

// checkEpoch checks the epoch (the leader's ballot) that a reply carries in Multi-Paxos mode. It must be nonzero, and
// at least as high as any epoch that clients had seen before the request was first sent. Stale reads are exempt.
func (o *oracle) checkEpoch(by wire.NodeID, op *operation, e wire.Ballot, s wire.Slot) {
	switch {
	case o.w.k.Mode != paxos.ModeMulti:
	case op.mode == wire.QueryStale:
	case e == 0:
		o.w.fail("epoch", by, s, "an answer has no epoch")
	case e < op.epoch:
		o.w.fail("epoch", by, s, "an answer has epoch %v, but clients had seen epoch %v before the request", e,
			op.epoch)
	}
}

// replied checks a reply against the reference model (S3, S9, S10).
func (o *oracle) replied(by wire.NodeID, op *operation, r *wire.Reply) {
	s := r.Slot
	o.checkEpoch(by, op, r.Epoch, s)
	if s > o.prefix {
		o.w.fail("S3", by, s, "sends a reply before its slot is chosen: %s", o.ballotsOf(s))
	}
	if s > o.model.slot {
		o.w.fail("S3", by, s, "sends a reply before its slot is applied anywhere")
	}
	if op.kind == opOpen {
		if r.Session != o.model.ids[wire.NewSessionID(s, int(r.Index))] || o.model.sessions[r.Session] == nil {
			o.w.fail("S9", by, s, "the reply names session %d, which this block did not open", r.Session)
		}
		return
	}
	e, ok := o.model.result(op.session, op.first)
	switch {
	case !ok:
		o.w.fail("S9", by, s, "a reply to block %d of session %d, which was not executed", op.first, op.session)
	case e.slot != s || e.index != r.Index:
		o.w.fail("S9", by, s, "block %d of session %d was executed in slot %d.%d, the reply says %d.%d", op.first,
			op.session, e.slot, e.index, s, r.Index)
	case int(r.Count) != op.count || !bytes.Equal(e.results, r.Results):
		o.w.fail("S9", by, s, "block %d of session %d: the reply has result %x, expected %x", op.first, op.session,
			r.Results, e.results)
	case s <= op.after:
		o.w.fail("S10", by, s, "block %d of session %d was executed before it was sent: clients had already seen slot %d",
			op.first, op.session, op.after)
	}
}

// refused checks that a session that a node reports as gone was really evicted (S9).
func (o *oracle) refused(by wire.NodeID, op *operation, r *wire.Reply) {
	if c := o.model.sessions[op.session]; c == nil || c.gone == 0 || r.Slot < c.gone {
		o.w.fail("S9", by, r.Slot, "block %d of session %d is refused although the session is live", op.first,
			op.session)
	}
	if e, ok := o.model.result(op.session, op.first); ok && e.slot == r.Slot && e.index == r.Index {
		o.w.fail("S9", by, r.Slot, "block %d of session %d is refused in the slot that executed it", op.first,
			op.session)
	}
}

// answered checks the answer to a read against the reference model (S10).
func (o *oracle) answered(by wire.NodeID, op *operation, a *wire.Answers) {
	if a.Slot > o.prefix {
		o.w.fail("S7", by, a.Slot, "answers from slot %d, but the chosen prefix is %d", a.Slot, o.prefix)
	}
	o.checkEpoch(by, op, a.Epoch, a.Slot)
	if op.mode != wire.QueryStale && a.Slot < op.after {
		o.w.fail("S10", by, a.Slot, "a linearizable read answers from slot %d, but clients had seen slot %d before the request", a.Slot, op.after)
	}
	// A slow query splits its block, and only the first part is answered.
	if a.Count == 0 || a.Count > len(op.keys) || a.Count < len(op.keys) && o.w.k.Background == 0 {
		o.w.fail("S10", by, a.Slot, "%d answers to %d reads", a.Count, len(op.keys))
	}
	it := a.Iter()
	for _, key := range op.keys[:a.Count] {
		_, body, _ := it.Next()
		g, err := kv.DecodeGetAnswer(body)
		if err != nil {
			o.w.fail("S10", by, a.Slot, "answer: %v", err)
		}
		v := o.model.at(key, a.Slot)
		if (g.Status == kv.StatusOK) != v.present || g.Version != v.version || g.Slot != v.slot ||
			string(g.Value) != v.value {
			o.w.fail("S10", by, a.Slot, "key %s at slot %d: %+v, expected %+v", key, a.Slot, g, v)
		}
	}
}
