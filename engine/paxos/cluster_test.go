package paxos

import (
	"bytes"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// This file simulates a cluster of replicas in one goroutine. The network is a slice of frames, and each disk is a
// slice of records with a count of how many are synced. Tests decide what is delivered, synced, lost and crashed. After
// every step the cluster checks its invariants (oracle_test.go).

const testCluster = wire.ClusterID(7)

type packet struct {
	from, to wire.NodeID
	addr     string // the address that the sender dialed
	frame    []byte
}

func (p packet) kind() wire.Kind { return wire.Kind(p.frame[5]) }

// testSnapshot is a snapshot of a node's state.
type testSnapshot struct {
	slot     wire.Slot
	members  Memberships
	checksum uint32
}

type gated struct {
	to    wire.NodeID
	frame []byte
	gate  wire.LSN
}

type testNode struct {
	streams bool // it starts with State.Stream

	links map[wire.NodeID]testLink

	id   wire.NodeID
	r    *Replica // nil while the node is down
	disk [][]byte // encoded records; disk[:synced] always survives a crash
	// said holds a decoded summary of each record in the disk field. For a vote at a fast ballot, the Chosen field is
	// reused to hold the value's tag.
	said     []wire.Record
	synced   int
	base     int // number of records on disk when the node last started
	lsn      wire.LSN
	waiting  []gated
	applied  wire.Slot
	members  Memberships // configurations as of the applied slot
	checksum uint32      // log checksum as of the applied slot
	hangs    bool        // simulates a hung state machine: the replica is never told that slots were applied
	batches  int         // if not 0, the output is collected only after this many inputs
	snapshot testSnapshot
	previous testSnapshot // the snapshot before that, or none
	trimmed  wire.Slot    // the engine has trimmed the log on disk up to this slot
	forgets  wire.Slot    // auxiliary only: the value that trimmed takes at the next sync
	joined   bool         // the node is not an initial member
	// the only member that a joining node knows, or 0 if it knows all initial members
	knows          wire.NodeID
	addr           string                 // the address that the node listens on
	calls          map[wire.NodeID]string // the address at which the node dials each peer
	recoveryReason string                 // why the node is recovering, or "" if it is not
	vouched        bool                   // an operator has asserted that the node's disk lost nothing
	starts         uint64
	clock          int64                // the node's clock reading at simulated time 0
	rate           float64              // how far the node's clock advances per unit of simulated time
	proposed       map[wire.Slot]string // payloads accepted by Propose, keyed by their current slot

	mount func() // puts back the log that a trace has unmounted
}

type simCluster struct {
	t        testing.TB
	cfg      Config
	nodes    []*testNode
	net      []packet
	slots    map[wire.Slot]*slotHistory
	where    map[string]wire.Slot      // the slot that a payload was chosen in
	prefixes map[wire.Ballot]wire.Slot // highest chosen prefix that is announced at each ballot
	reads    map[uint64]wire.Slot      // read token -> highest slot delivered on any node when the read began
	answers  map[uint64]ReadReady      // read token -> result
	maxSeen  wire.Slot                 // highest slot delivered anywhere
	onEvent  func(n *testNode, e Event)
	found    bool // deliver packets even if the sender dialed an outdated address
	told     bool // starting nodes do not ask peers whether their data was rolled back (startup.go)
	inputs   int  // number of inputs that the replicas have received
	token    uint64
	stats    map[string]int
	owners   map[slotBallot]*owner
	isolated wire.NodeID          // frames to and from this node are dropped; 0 for none
	center   wire.NodeID          // only frames to and from this node are delivered; 0 for all frames
	side     map[wire.NodeID]bool // one side of a network partition, or nil if there is no partition
	trace    *trace               // nil unless this is a trace test
	configs  Memberships          // all configurations, in the order in which they were chosen
	random   bool                 // a random schedule: checksums must always agree, and restarts retain the log
	rotted   bool                 // some disk has lost durable records
	time     int64                // simulated real time
	asked    []leaseRead

	intercept func(packet) // if set, it is called instead of handAsIs
}

func newTestCluster(t testing.TB, n int, cfg Config) *simCluster {
	cfg.Cluster, cfg.Group, cfg.Nodes = testCluster, 1, nil
	for i := 1; i <= n; i++ {
		cfg.Nodes = append(cfg.Nodes, wire.NodeID(i))
	}
	c := &simCluster{
		t: t, cfg: cfg, slots: map[wire.Slot]*slotHistory{}, where: map[string]wire.Slot{},
		reads: map[uint64]wire.Slot{}, answers: map[uint64]ReadReady{}, stats: map[string]int{},
		owners: map[slotBallot]*owner{}, prefixes: map[wire.Ballot]wire.Slot{},
	}
	c.configs = cfg.Founding()
	for _, id := range cfg.Nodes {
		nd := &testNode{id: id}
		c.nodes = append(c.nodes, nd)
		c.start(nd)
	}
	return c
}

// join starts a node that is not a member yet.
func (c *simCluster) join(knows wire.NodeID) *testNode {
	nd := &testNode{id: wire.NodeID(len(c.nodes) + 1), joined: true, knows: knows, rate: c.nodes[0].rate}
	c.nodes = append(c.nodes, nd)
	c.start(nd)
	return nd
}

// change requests a membership change on a node.
func (c *simCluster) change(nd *testNode, ch Change) (Outcome, error) {
	o, err := nd.r.ChangeMembers(ch)
	c.collect(nd)
	return o, err
}

// decides returns the configuration that decides slot s. All slots up to s-Alpha must already be chosen.
func (c *simCluster) decides(s wire.Slot) *wire.Membership {
	i := len(c.configs) - 1
	for c.configs[i].From > s {
		i--
	}
	return &c.configs[i]
}

func (c *simCluster) node(id wire.NodeID) *testNode { return c.nodes[id-1] }

// start starts a node from its disk.
func (c *simCluster) start(nd *testNode) {
	st := NewState(nd.snapshot.slot)
	if nd.auxiliary(c) {
		st = NewAuxiliaryState()
	}
	if st.Checksum(nd.snapshot.checksum); c.random && !nd.auxiliary(c) {
		st.Retain(c.cfg.Mode)
	}
	if nd.streams {
		st.Retain(c.cfg.Mode)
		st.Stream(0)
	}
	nd.forgets = nd.trimmed
	mark := wire.TrimRecord(testCluster, 1, nd.id, nd.trimmed)
	if err := st.Load(&mark); err != nil {
		c.t.Fatalf("node %d: %v", nd.id, err)
	}
	mark.Frame.Release()
	vouched := wire.Slot(0)
	for _, p := range nd.disk {
		f := wire.GetCopy(p)
		var rec wire.Record
		if err := wire.DecodeRecord(f, &rec); err != nil {
			c.t.Fatalf("node %d: record does not decode: %v", nd.id, err)
		}
		if err := st.Load(&rec); err != nil {
			c.t.Fatalf("node %d: %v", nd.id, err)
		}
		if rec.Kind == wire.KindRecPromise && rec.Chosen > 0 {
			vouched = max(vouched, rec.Chosen)
		}
		f.Release()
	}
	cfg := c.cfg
	cfg.Self = nd.id
	if nd.joined {
		cfg.Join, cfg.Nodes = true, append(slices.Clone(cfg.Nodes), nd.id)
		if nd.knows != 0 {
			cfg.Nodes = []wire.NodeID{nd.knows, nd.id}
		}
	}
	nd.calls = map[wire.NodeID]string{}
	nd.members = nd.snapshot.members
	if nd.members == nil {
		nd.members = cfg.Founding()
	}
	st.Members(nd.snapshot.members)
	cfg.Seed ^= nd.starts << 32
	nd.starts++
	if nd.recoveryReason == unfinishedWrite {
		st.TornTail(nd.recoveryReason)
	} else if nd.recoveryReason == copiedLog {
		st.Copied(nd.recoveryReason)
	} else if nd.recoveryReason == movedLog {
		st.Moved(nd.recoveryReason)
	} else if nd.recoveryReason == unsyncedLog {
		st.Rebooted(nd.recoveryReason)
	} else if nd.recoveryReason != "" {
		st.Suspect(nd.recoveryReason)
	}
	if nd.vouched {
		st.Vouch()
		nd.vouched = false
	}
	nd.base, nd.synced, nd.lsn, nd.waiting = len(nd.disk), len(nd.disk), 0, nil
	nd.applied, nd.checksum = nd.snapshot.slot, nd.snapshot.checksum
	nd.proposed = map[wire.Slot]string{}
	cfg.Fresh = nd.starts == 1 || c.told
	nd.r = New(cfg, st)
	if nd.r.c.Lease > 0 && c.told && nd.starts > 1 {
		nd.r.lease.unknown = true
	}
	nd.r.Clock(nd.now(c))
	if nd.r.learner.trimmed < nd.snapshot.slot {
		c.checkRetained(nd)
	}
	if nd.r.learner.chosen < vouched {
		c.t.Fatalf("RECOVERY: node %d knew slots up to %d when it last promised, and up to %d after a restart", nd.id,
			vouched, nd.r.learner.chosen)
	}
	c.collect(nd)
}

// auxiliary reports whether the node is an auxiliary.
func (nd *testNode) auxiliary(c *simCluster) bool { return slices.Contains(c.cfg.Auxiliary, nd.id) }

// told returns the last slot that the node has discarded from its log. For slots up to that one, the node may
// acknowledge a vote without having it on disk.
func (nd *testNode) told(c *simCluster) wire.Slot {
	if nd.auxiliary(c) {
		return nd.r.learner.trimmed
	}
	return nd.snapshot.slot
}

// crash stops a node. keep is the number of unsynced records that survive, oldest first.
func (c *simCluster) crash(nd *testNode, keep int) {
	c.flush(nd)
	nd.r.Close()
	nd.r = nil
	c.makeDurable(nd, keep)
	for i := nd.synced; i < len(nd.said); i++ {
		c.unvote(nd, &nd.said[i])
	}
	nd.disk, nd.said = nd.disk[:nd.synced], nd.said[:nd.synced]
	nd.waiting = nil
}

// unfinishedWrite is the recoveryReason of a node whose log ends with what looks like an unfinished write.
const unfinishedWrite = "its last write is unfinished"

// copiedLog is the recoveryReason of a node that starts on a copy of its log.
const copiedLog = "its log is a copy"

// movedLog is like copiedLog, for a copy from a clean stop.
const movedLog = "its log was moved"

// unsyncedLog is the recoveryReason of a node that was rebooted under relaxed fsync.
const unsyncedLog = "its log was not synced"

// rot removes the last n records, synced or not, from a stopped node's disk. The node will start in recovery.
func (c *simCluster) rot(nd *testNode, n int) {
	c.rotted = true
	nd.disk = nd.disk[:max(0, len(nd.disk)-n)]
	nd.said = nd.said[:len(nd.disk)]
	nd.synced = len(nd.disk)
	nd.recoveryReason = "the end of its log is damaged"
}

// fallBack damages a stopped node's newest snapshot, if the node can then start from the previous one.
func (c *simCluster) fallBack(nd *testNode) {
	trimmed := nd.trimmed
	nd.eachDurable(func(rec *wire.Record) {
		if rec.Kind == wire.KindRecTrim {
			trimmed = max(trimmed, rec.Slot)
		}
	})
	if trimmed <= nd.previous.slot && nd.previous.slot < nd.snapshot.slot {
		nd.snapshot = nd.previous
		c.stats["older snapshots"]++
	}
}

// recoveringNodes returns the number of nodes that need recovery, including nodes that are down.
func (c *simCluster) recoveringNodes() (n int) {
	for _, nd := range c.nodes {
		if nd.recoveryReason != "" {
			n++
		}
	}
	return n
}

// quorum returns the number of nodes that must keep their votes for the others to be able to recover.
func (c *simCluster) quorum() int {
	n := len(c.configs[len(c.configs)-1].Members)
	q := c.cfg.Quorums.of(n)
	most := max(majority(n), q.Prepare, q.Accept, n-min(q.Prepare, q.Accept)+1)
	if c.cfg.Mode == ModeFast {
		most = max(most, 2*(n-q.Fast)+1)
	}
	return most
}

// flush collects a node's output, even if it was to wait for further inputs.
func (c *simCluster) flush(nd *testNode) {
	if nd.batches > 0 {
		nd.batches = 0
		c.collect(nd)
	}
}

// collect processes a node's output. Records go to the node's disk. Messages go to the network, or are held until the
// records that they depend on are synced.
func (c *simCluster) collect(nd *testNode) {
	c.inputs++
	if nd.batches = max(nd.batches-1, 0); nd.batches > 0 {
		return
	}
	out := nd.r.Output()
	for _, rec := range out.Records {
		nd.disk = append(nd.disk, bytes.Clone(rec.Frame.Bytes()))
		said := wire.Record{Kind: rec.Kind, Slot: rec.Slot, Ballot: rec.Ballot, Scope: rec.Scope}
		if rec.Scope == wire.ScopeAny || rec.Kind == wire.KindRecVote && c.isFast(rec.Ballot) {
			said.Chosen = tagAsSlot(wire.TrustedValue(rec.Frame))
		}
		nd.said = append(nd.said, said)
		nd.lsn++
		if c.trace != nil {
			c.trace.record(nd, &rec)
		}
		switch rec.Kind {
		case wire.KindAccept, wire.KindRecVote:
			c.checkVote(nd, &rec)
		case wire.KindLearn:
			c.checkLearned(nd, rec.Slot, rec.Ballot, wire.TrustedValue(rec.Frame))
		}
		rec.Frame.Release()
	}
	if out.LastLSN != nd.lsn {
		c.t.Fatalf("node %d: LastLSN %d after %d records", nd.id, out.LastLSN, nd.lsn)
	}
	for _, e := range out.Events {
		if e.Kind == EventContact {
			nd.calls[e.Peer] = e.Addr
		}
	}
	for _, m := range out.Messages {
		if c.trace != nil {
			c.trace.message(nd, m.To, m.Frame.Bytes(), m.Gate != 0)
		}
	}
	for _, mv := range out.Moved {
		c.moved(nd, mv)
	}
	for _, ch := range out.Chosen {
		if ch.Slot != nd.applied+1 {
			c.t.Fatalf("node %d: slot %d delivered after %d", nd.id, ch.Slot, nd.applied)
		}
		nd.applied, nd.checksum = ch.Slot, ch.Checksum
		if c.trace != nil {
			c.trace.chosen(nd, &ch)
		}
		c.checkDelivered(nd, &ch)
		if ch.Value.IsMembers() {
			c.agrees(nd)
		}
		nd.members = nd.members.After(ch.Slot, ch.Value, nd.r.c.Alpha)
		c.once(&ch)
		c.claims(nd, &ch)
		c.maxSeen = max(c.maxSeen, ch.Slot)
		ch.Frame.Release()
	}
	c.announced(nd, nd.r.learner.told)
	if nd.r.election.role == Leader {
		c.announced(nd, announcement{nd.r.ballots.classic(nd.r.election.ballot), nd.r.learner.chosen})
	}
	for _, m := range out.Messages {
		p := bytes.Clone(m.Frame.Bytes())
		m.Frame.Release()
		if m.Gate > nd.lsn {
			c.t.Fatalf("node %d: gate %d beyond its records %d", nd.id, m.Gate, nd.lsn)
		}
		if m.Gate != 0 {
			nd.waiting = append(nd.waiting, gated{m.To, p, m.Gate})
			continue
		}
		c.emit(nd, m.To, p)
	}
	for _, rd := range out.Reads {
		c.answers[rd.Token] = rd
		if c.trace != nil {
			c.trace.read(nd, rd)
		}
		if rd.OK && rd.Slot < c.reads[rd.Token] {
			c.t.Fatalf("LINEARIZABILITY: read asked for when slot %d was chosen is answered at slot %d",
				c.reads[rd.Token], rd.Slot)
		}
	}
	for _, e := range out.Events {
		switch e.Kind {
		case EventSuspect:
			nd.recoveryReason = e.Reason
		case EventHealed:
			nd.recoveryReason = ""
		case EventDispute:
			if c.random {
				c.t.Fatalf("CHECKSUM: node %d reports a divergence at slot %d", nd.id, e.Slot)
			}
		case EventForgot:
			c.forgetVotes(nd, e.Slot)
		}
		c.stats[e.Kind.String()]++
		c.stats["holes"] += e.Holes
		c.stats["reproposed"] += e.Reproposed
		if c.trace != nil {
			c.trace.event(nd, &e)
		}
		if c.onEvent != nil {
			c.onEvent(nd, e)
		}
	}
	if !nd.hangs {
		nd.r.Applied(nd.applied)
	}
}

// moved updates nd.proposed after the node reports that one of its values has moved to another slot or has an unknown
// outcome.
func (c *simCluster) moved(nd *testNode, mv Moved) {
	p, ok := nd.proposed[mv.From]
	if !ok {
		c.t.Fatalf("node %d: reports a move from slot %d, where it proposed nothing, to slot %d", nd.id, mv.From, mv.To)
	}
	delete(nd.proposed, mv.From)
	if mv.To != 0 {
		nd.proposed[mv.To] = p
		return
	}
	c.stats["lost track"]++
}

// emit puts a frame on the network.
func (c *simCluster) emit(nd *testNode, to wire.NodeID, frame []byte) {
	f := wire.GetCopy(frame)
	defer f.Release()
	m := mustDecode(f)
	c.checkMessage(nd, &m)
	c.net = append(c.net, packet{nd.id, to, nd.calls[to], frame})
}

// makeDurable makes up to n of a node's unsynced records durable.
func (c *simCluster) makeDurable(nd *testNode, n int) {
	for end := min(nd.synced+n, len(nd.disk)); nd.synced < end; nd.synced++ {
		c.durableVote(nd, &nd.said[nd.synced])
	}
}

// sync makes the next n unsynced records durable and sends the messages that were waiting for them.
func (c *simCluster) sync(nd *testNode, n int) {
	c.makeDurable(nd, n)
	nd.trimmed = max(nd.trimmed, nd.forgets)
	lsn := wire.LSN(nd.synced - nd.base)
	keep := nd.waiting[:0]
	for _, g := range nd.waiting {
		if g.gate <= lsn {
			c.emit(nd, g.to, g.frame)
		} else {
			keep = append(keep, g)
		}
	}
	nd.waiting = keep
	nd.r.Durable(lsn)
	c.collect(nd)
}

// deliver removes packet i from the network and delivers it if its destination is up.
func (c *simCluster) deliver(i int) {
	p := c.net[i]
	c.net = append(c.net[:i], c.net[i+1:]...)
	c.hand(p)
}

func (c *simCluster) hand(p packet) {
	if c.intercept != nil {
		c.intercept(p)
	} else {
		c.handAsIs(p)
	}
}

func (c *simCluster) handAsIs(p packet) {
	if int(p.to) > len(c.nodes) {
		return // no such node exists
	}
	nd := c.node(p.to)
	if nd.r == nil || p.addr != nd.addr && !c.found || c.center != 0 && p.from != c.center && p.to != c.center ||
		c.isolated != 0 && (p.from == c.isolated || p.to == c.isolated) || c.side[p.from] != c.side[p.to] {
		return
	}
	f := wire.GetCopy(p.frame)
	m := mustDecode(f)
	nd.r.Clock(nd.now(c))
	if c.trace == nil && nd.r.Lacks(&m) != 0 {
		c.reload(nd)
	}
	nd.r.Step(&m)
	f.Release()
	c.collect(nd)
}

// reload reads a node's evicted values back from its disk.
func (c *simCluster) reload(nd *testNode) { c.reread(nd, nd.r.Reload) }

// reread passes every record of nd to fn.
func (c *simCluster) reread(nd *testNode, fn func(*wire.Record)) {
	c.flush(nd)
	for _, p := range nd.disk {
		var rec wire.Record
		if err := wire.DecodeRecord(wire.GetCopy(p), &rec); err != nil {
			c.t.Fatalf("node %d: record does not decode: %v", nd.id, err)
		}
		fn(&rec)
		rec.Frame.Release()
	}
	c.stats["reloads"]++
}

func (c *simCluster) tick(nd *testNode) {
	if nd.rate == 0 {
		nd.clock++ // without a clock rate, each tick is one unit of time
	}
	nd.r.Clock(nd.now(c))
	nd.noteLinks()
	nd.r.Tick()
	c.collect(nd)
}

// testLink is the state of a link from the given tick on.
type testLink struct {
	Link
	since uint64
}

// noteLinks tells the replica the state of the links that a trace has described.
func (nd *testNode) noteLinks() {
	if nd.links == nil {
		return
	}
	nd.r.Links(func(peer wire.NodeID) Link {
		k := nd.links[peer]
		if k.Backlog > 0 {
			k.Held = int(nd.r.now - k.since)
		}
		return k.Link
	})
}

// propose proposes, on node nd, a batch whose only command is payload.
func (c *simCluster) propose(nd *testNode, payload string) (wire.Slot, Outcome) {
	f := testAccept(payload)
	s, o := nd.r.Propose(f)
	if o != Taken {
		f.Release()
	} else {
		nd.proposed[s] = payload
	}
	c.collect(nd)
	return s, o
}

func testAccept(payload string) *wire.Buffer {
	cmd := wire.AppendCommand(nil, []byte(payload))
	blk := append(wire.AppendBlockHeader(nil, 0, 0, 0, 1, len(cmd)), cmd...)
	f := wire.NewAccept(wire.BatchHeaderSize + len(blk))
	wire.PutBatchHeader(f.Extend(wire.BatchHeaderSize), wire.BatchBlocks, wire.CompressNone, 1, 1, len(blk), len(blk))
	f.Append(blk)
	return f
}

// payload is the inverse of testAccept, for traces.
func payload(b wire.Batch) string {
	if b.IsNoop() {
		return "no-op"
	}
	if b.IsMembers() {
		return "members " + b.Membership().String()
	}
	it := b.Blocks()
	blk, _ := it.Next()
	cmds := blk.Commands()
	cmd, _ := cmds.Next()
	return string(cmd)
}

func (c *simCluster) read(nd *testNode) {
	c.token++
	c.reads[c.token] = c.maxSeen
	if nd.r.Read(c.token) == Taken {
		c.stats["reads"]++
	}
	c.collect(nd)
}

// readIndex is like read, for a node that does not lead.
func (c *simCluster) readIndex(nd *testNode) {
	c.token++
	c.reads[c.token] = c.maxSeen
	if nd.r.ReadIndex(c.token) == Taken {
		c.stats["follower reads"]++
	}
	c.collect(nd)
}

// now returns the node's clock reading.
func (nd *testNode) now(c *simCluster) int64 { return nd.clock + int64(float64(c.time)*nd.rate) }

// leaseRead is a lease read that has started but has not been served yet.
type leaseRead struct {
	nd   *testNode
	run  uint64
	l    Lease
	seen wire.Slot // highest slot delivered on any node when the read began
}

// readByLease starts a lease read on nd, if nd has a lease.
func (c *simCluster) readByLease(nd *testNode) {
	if l := nd.r.Lease(); l.Ballot != 0 && len(c.asked) < 100 {
		c.asked = append(c.asked, leaseRead{nd, nd.starts, l, c.maxSeen})
	}
}

// answerByLease serves lease read i if the lease is still valid, and checks that the result is not stale.
func (c *simCluster) answerByLease(i int) {
	q := c.asked[i]
	c.asked = append(c.asked[:i], c.asked[i+1:]...)
	if q.nd.r == nil || q.nd.starts != q.run || q.nd.applied < q.l.From {
		return
	}
	if l := q.nd.r.Lease(); l.Ballot != q.l.Ballot || q.nd.now(c) >= l.Until {
		c.stats["lease gone"]++
		return
	}
	c.stats["lease reads"]++
	if q.nd.applied < q.seen {
		c.t.Fatalf("LINEARIZABILITY: read by lease asked for when slot %d was chosen is answered at slot %d", q.seen,
			q.nd.applied)
	}
}

// snap makes a node take a snapshot at its applied slot and trim its log.
func (c *simCluster) snap(nd *testNode) {
	c.save(nd)
	c.trim(nd, nd.applied)
}

// save makes a node take a snapshot at its applied slot. As in the engine, the snapshot may be durable before the log is.
func (c *simCluster) save(nd *testNode) {
	if c.flush(nd); nd.applied > nd.snapshot.slot {
		nd.previous, nd.snapshot = nd.snapshot, testSnapshot{nd.applied, nd.members, nd.checksum}
	}
}

// trim trims a node's log up to slot s. The records stay on the simulated disk.
func (c *simCluster) trim(nd *testNode, s wire.Slot) {
	nd.trimmed = max(nd.trimmed, s)
	nd.r.Applied(s)
	nd.r.Trim(s)
	c.collect(nd)
}

// install gives a node a peer's snapshot, as a snapshot transfer does.
func (c *simCluster) install(s testSnapshot, to *testNode) {
	if c.flush(to); s.slot <= to.applied {
		return
	}
	s.members = to.r.c.Own(s.members)
	to.previous, to.snapshot = to.snapshot, s
	to.applied, to.members, to.checksum = s.slot, s.members, s.checksum
	to.r.Install(s.slot, s.members, s.checksum)
	c.collect(to)
	c.stats["installs"]++
}

// settle delivers, syncs and ticks without faults for at most the given number of rounds. It stops early and returns
// true as soon as done() is true.
func (c *simCluster) settle(rounds int, done func() bool) bool {
	for range rounds {
		c.time += 20
		for len(c.net) > 0 {
			c.deliver(0)
		}
		for _, nd := range c.nodes {
			if nd.r != nil {
				c.sync(nd, 1<<30)
				c.tick(nd)
			}
		}
		if done() {
			return true
		}
	}
	return false
}

// leader returns the leader with the highest ballot or, in ModeBasic, the first node that accepts proposals. It returns
// nil if there is none.
func (c *simCluster) leader() (best *testNode) {
	for _, nd := range c.nodes {
		if nd.r != nil && nd.r.election.role == Proposer {
			return nd
		}
		if nd.r != nil && nd.r.election.role == Leader &&
			(best == nil || nd.r.election.ballot > best.r.election.ballot) {
			best = nd
		}
	}
	return best
}

func (c *simCluster) close() {
	for _, nd := range c.nodes {
		if nd.r != nil {
			nd.r.Close()
			nd.r = nil
		}
	}
}

// poll ticks a recovering node, and delivers its poll and the answers.
func (c *simCluster) poll(nd *testNode) {
	c.tick(nd)
	for slices.ContainsFunc(c.net, packet.isPoll) {
		c.deliver(slices.IndexFunc(c.net, packet.isPoll))
	}
}

func (p packet) isPoll() bool { return p.kind() == wire.KindBack || p.kind() == wire.KindSeen }
