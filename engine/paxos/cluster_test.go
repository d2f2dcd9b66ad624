package paxos

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// This file simulates a cluster of replicas in one goroutine. The network is a slice of frames, and each disk is a
// slice of records with a count of how many are synced. Tests decide what is delivered, synced, lost and crashed. After
// every step the cluster checks its invariants: replicas agree, slots are delivered without gaps, and no reply is sent
// before its record is durable.

const testCluster = wire.ClusterID(7)

type packet struct {
	from, to wire.NodeID
	addr     string // the address that the sender dialed
	frame    []byte
}

type gated struct {
	to    wire.NodeID
	frame []byte
	gate  wire.LSN
}

type testNode struct {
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
	hangs    bool // simulates a hung state machine: the replica is never told that slots were applied
	snapshot wire.Slot
	forgot   wire.Slot   // auxiliary only: votes up to this slot are durably discarded
	forgets  wire.Slot   // pending value of forgot, which takes effect at the next sync
	members  Memberships // configurations as of the applied slot
	snapped  Memberships // configurations as of the snapshot
	joined   bool        // the node is not an initial member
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
}

type simCluster struct {
	t        testing.TB
	cfg      Config
	nodes    []*testNode
	net      []packet
	chosen   map[wire.Slot][]byte // first value delivered in a slot
	where    map[string]wire.Slot // the slot that a payload was chosen in
	byRound  map[string][]byte    // slot/ballot -> value proposed there
	reads    map[uint64]wire.Slot // read token -> highest slot delivered on any node when the read began
	answers  map[uint64]ReadReady // read token -> result
	maxSeen  wire.Slot            // highest slot delivered anywhere
	onEvent  func(n *testNode, e Event)
	found    bool // deliver packets even if the sender dialed an outdated address
	told     bool // starting nodes do not ask peers whether their data was rolled back (startup.go)
	token    uint64
	stats    map[string]int
	owners   map[string]uint64    // slot/ballot -> which run of the node's process sent the Prepare
	isolated wire.NodeID          // frames to and from this node are dropped; 0 for none
	center   wire.NodeID          // only frames to and from this node are delivered; 0 for all frames
	side     map[wire.NodeID]bool // one side of a network partition, or nil if there is no partition
	trace    *trace               // nil unless this is a trace test
	configs  Memberships          // all configurations, in the order in which they were chosen
	rotted   bool                 // some disk has lost durable records
	time     int64                // simulated real time
	asked    []leaseRead
}

func newTestCluster(t testing.TB, n int, cfg Config) *simCluster {
	cfg.Cluster, cfg.Group, cfg.Nodes = testCluster, 1, nil
	for i := 1; i <= n; i++ {
		cfg.Nodes = append(cfg.Nodes, wire.NodeID(i))
	}
	c := &simCluster{
		t: t, cfg: cfg, chosen: map[wire.Slot][]byte{}, where: map[string]wire.Slot{}, byRound: map[string][]byte{},
		reads: map[uint64]wire.Slot{}, answers: map[uint64]ReadReady{}, stats: map[string]int{},
		owners: map[string]uint64{},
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
	nd := &testNode{id: wire.NodeID(len(c.nodes) + 1), joined: true, knows: knows}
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

// newlyChosen is called when a slot is first delivered on any node. It inspects the disks to check that a quorum of the
// slot's configuration has durable votes for the slot at one ballot.
func (c *simCluster) newlyChosen(nd *testNode, ch *Chosen) {
	m := c.decides(ch.Slot)
	if !c.rotted {
		votes := map[wire.Ballot]int{}
		q := c.cfg.Quorums.of(len(m.Members))
		best, need, enough := 0, q.Accept, false
		for _, n := range c.nodes {
			if !m.Has(n.id) {
				continue
			}
			seen := map[wire.Ballot]bool{}
			n.eachDurable(func(rec *wire.Record) {
				if rec.Kind != wire.KindAccept || rec.Slot != ch.Slot || seen[rec.Ballot] {
					return
				}
				size := q.Accept
				if rec.Scope == wire.ScopeAny {
					if size = q.Fast; rec.Chosen != tagAsSlot(ch.Value) {
						return // a vote for another value
					}
				}
				seen[rec.Ballot] = true
				if votes[rec.Ballot]++; votes[rec.Ballot] > best {
					best, need = votes[rec.Ballot], size
				}
				enough = enough || votes[rec.Ballot] >= size
			})
		}
		if !enough {
			c.t.Fatalf("CONFIGURATION: node %d learned slot %d, for which %d of the %d members that decide it (%v) have voted at one ballot, %d are needed",
				nd.id, ch.Slot, best, len(m.Members), m, need)
		}
	}
	if ch.Value.IsMembers() {
		c.changeChosen(ch.Slot, ch.Value.Membership())
	}
}

// agrees checks that a node which has just learned a membership change uses the correct configuration.
func (c *simCluster) agrees(nd *testNode) {
	for _, m := range slices.Backward(c.configs) {
		if m.Slot <= nd.r.learner.chosen {
			if got := nd.r.members.newest(); got.Slot != m.Slot || got.From != m.From {
				c.t.Fatalf("CONFIGURATION: node %d uses configuration %v, want %v", nd.id, got.Membership, m)
			}
			return
		}
	}
}

// changeChosen applies a chosen membership change to the cluster's model, independently of the code under test. The
// change counts only if it is based on the newest configuration and that configuration decides its slot.
func (c *simCluster) changeChosen(s wire.Slot, next wire.Membership) {
	last := c.configs[len(c.configs)-1]
	if s < last.From || next.Base != last.Slot {
		c.stats["changes too late"]++
		return
	}
	next.Slot, next.From = s, s+wire.Slot(c.cfg.WithDefaults().Alpha)
	apart := map[wire.NodeID]bool{} // true for nodes whose presence, address or voting status differs
	for _, of := range [...][2]wire.Membership{{last, next}, {next, last}} {
		for _, x := range of[0].Members {
			apart[x.Node] = apart[x.Node] || !slices.Contains(of[1].Members, x)
		}
		for _, x := range of[0].ReadReplicas {
			apart[x.Node] = apart[x.Node] || !slices.Contains(of[1].ReadReplicas, x)
		}
	}
	changes := 0
	for id, differs := range apart {
		switch was, is := last.HasReadReplica(id), next.HasReadReplica(id); {
		case !differs:
			continue
		case !was && is:
			c.stats["read replicas"]++
		case was && next.Has(id):
			c.stats["promoted"]++
		case last.Has(id) && next.Has(id):
			c.stats["moves"]++
		}
		changes++
	}
	if changes != 1 {
		c.t.Fatalf("ADJACENT: configuration %v follows %v", next, last)
	}
	c.configs = append(c.configs, next)
	c.stats["changes"]++
}

func (c *simCluster) node(id wire.NodeID) *testNode { return c.nodes[id-1] }

// start starts a node from its disk.
func (c *simCluster) start(nd *testNode) {
	st := NewState(nd.snapshot)
	if nd.auxiliary(c) {
		st = NewAuxiliaryState()
		nd.forgets = nd.forgot
		mark := wire.TrimRecord(testCluster, 1, nd.id, nd.forgot)
		if err := st.Load(&mark); err != nil {
			c.t.Fatalf("node %d: %v", nd.id, err)
		}
		mark.Frame.Release()
	}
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
	nd.members = nd.snapped
	if nd.members == nil {
		nd.members = cfg.Founding()
	}
	st.Members(nd.snapped)
	cfg.Seed ^= nd.starts << 32
	nd.starts++
	if nd.recoveryReason != "" {
		st.Suspect(nd.recoveryReason)
	}
	if nd.vouched {
		st.Vouch()
		nd.vouched = false
	}
	nd.base, nd.synced, nd.lsn, nd.waiting = len(nd.disk), len(nd.disk), 0, nil
	nd.applied = nd.snapshot
	nd.proposed = map[wire.Slot]string{}
	cfg.Fresh = nd.starts == 1 || c.told
	nd.r = New(cfg, st)
	if nd.r.c.Lease > 0 && c.told && nd.starts > 1 {
		nd.r.lease.unknown = true
	}
	nd.r.Clock(nd.now(c))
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
	return nd.snapshot
}

// forgetVotes is called when an auxiliary discards its votes up to slot s. It checks that every main node durably holds
// those slots.
func (c *simCluster) forgetVotes(nd *testNode, s wire.Slot) {
	nd.forgets = s
	for _, n := range c.nodes {
		for t := n.snapshot + 1; t <= s && !n.auxiliary(c) && !c.rotted; t++ {
			if !n.hasDurable(t) {
				c.t.Fatalf("HELD: auxiliary node %d forgets its votes up to slot %d, node %d lacks slot %d", nd.id, s,
					n.id, t)
			}
		}
	}
}

// crash stops a node. keep is the number of unsynced records that survive, oldest first.
func (c *simCluster) crash(nd *testNode, keep int) {
	nd.r.Close()
	nd.r = nil
	nd.disk = nd.disk[:min(nd.synced+keep, len(nd.disk))]
	for i := range nd.said[len(nd.disk):] { // a lost vote was never acknowledged, so the node may vote differently
		delete(c.byRound, fastVote(nd, &nd.said[len(nd.disk)+i]))
	}
	nd.said = nd.said[:len(nd.disk)]
	nd.waiting = nil
}

// rot removes the last n records, synced or not, from a stopped node's disk. The node will start in recovery.
func (c *simCluster) rot(nd *testNode, n int) {
	c.rotted = true
	nd.disk = nd.disk[:max(0, len(nd.disk)-n)]
	nd.said = nd.said[:len(nd.disk)]
	nd.synced = len(nd.disk)
	nd.recoveryReason = "the end of its log is damaged"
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

// collect processes a node's output. Records go to the node's disk. Messages go to the network, or are held until the
// records that they depend on are synced.
func (c *simCluster) collect(nd *testNode) {
	out := nd.r.Output()
	for _, rec := range out.Records {
		nd.disk = append(nd.disk, bytes.Clone(rec.Frame.Bytes()))
		said := wire.Record{Kind: rec.Kind, Slot: rec.Slot, Ballot: rec.Ballot, Scope: rec.Scope}
		if rec.Scope == wire.ScopeAny {
			said.Chosen = tagAsSlot(wire.TrustedValue(rec.Frame))
		}
		nd.said = append(nd.said, said)
		nd.lsn++
		if c.trace != nil {
			c.trace.record(nd, &rec)
		}
		if rec.Kind == wire.KindAccept || rec.Kind == wire.KindRecVote {
			c.checkRound(nd, &rec, wire.TrustedValue(rec.Frame).Bytes())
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
		p := bytes.Clone(m.Frame.Bytes())
		m.Frame.Release()
		if m.Gate > nd.lsn {
			c.t.Fatalf("node %d: gate %d beyond its records %d", nd.id, m.Gate, nd.lsn)
		}
		if c.trace != nil {
			c.trace.message(nd, m.To, p, m.Gate != 0)
		}
		if m.Gate != 0 {
			nd.waiting = append(nd.waiting, gated{m.To, p, m.Gate})
			continue
		}
		c.emit(nd, m.To, p)
	}
	for _, mv := range out.Moved {
		c.moved(nd, mv)
	}
	for _, ch := range out.Chosen {
		if ch.Slot != nd.applied+1 {
			c.t.Fatalf("node %d: slot %d delivered after %d", nd.id, ch.Slot, nd.applied)
		}
		nd.applied = ch.Slot
		if c.trace != nil {
			c.trace.chosen(nd, &ch)
		}
		v := bytes.Clone(ch.Value.Bytes())
		if was, ok := c.chosen[ch.Slot]; ok && !bytes.Equal(was, v) {
			c.t.Fatalf("AGREEMENT: slot %d: node %d learned %x, before it was %x", ch.Slot, nd.id, v, was)
		}
		if c.chosen[ch.Slot] == nil {
			c.newlyChosen(nd, &ch)
		}
		c.chosen[ch.Slot] = v
		if ch.Value.IsMembers() {
			c.agrees(nd)
		}
		nd.members = nd.members.After(ch.Slot, ch.Value, nd.r.c.Alpha)
		c.once(&ch)
		c.claims(nd, &ch)
		c.maxSeen = max(c.maxSeen, ch.Slot)
		ch.Frame.Release()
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

// once checks that a proposal is chosen in one slot only. Tests propose every payload once.
func (c *simCluster) once(ch *Chosen) {
	if ch.Value.BlockCount() == 0 {
		return
	}
	p := payload(ch.Value)
	if was, ok := c.where[p]; ok && was != ch.Slot {
		c.t.Fatalf("ONCE: %s is chosen in slot %d and in slot %d", p, was, ch.Slot)
	}
	c.where[p] = ch.Slot
}

// claims checks that Chosen.Own is set exactly for the values that the node proposed.
func (c *simCluster) claims(nd *testNode, ch *Chosen) {
	if c.cfg.Mode == ModeMulti {
		return
	}
	p, ok := nd.proposed[ch.Slot]
	if ok != ch.Own || ok && (ch.Value.IsNoop() || p != payload(ch.Value)) {
		c.t.Fatalf("CLAIM: node %d proposed %q in slot %d; %s is chosen there, its own: %v", nd.id, p, ch.Slot,
			payload(ch.Value), ch.Own)
	}
	delete(nd.proposed, ch.Slot)
	if ok {
		c.stats["own"]++
	}
}

// emit puts a frame on the network, after checking that the promise or vote it reports is durable on the sender's disk.
func (c *simCluster) emit(nd *testNode, to wire.NodeID, frame []byte) {
	f := wire.GetCopy(frame)
	defer f.Release()
	m := mustDecode(f)
	switch m.Kind {
	case wire.KindLearn, wire.KindFetch, wire.KindHealRequest, wire.KindSeen, wire.KindHeld:
	default:
		if nd.recoveryReason != "" && nd.r.recovery.state.on {
			c.t.Fatalf("AMNESIA: node %d sends %v while it is recovering", nd.id, m.Kind)
		}
	}
	if m.Kind == wire.KindPrepare {
		c.checkOwner(nd, &m)
	}
	switch m.Kind {
	case wire.KindPromise, wire.KindAccepted, wire.KindFastAccepted, wire.KindPrepare, wire.KindHealReply:
		if p := nd.durablePromise(&m); p < m.Ballot && m.Trimmed < m.Slot &&
			(m.Kind != wire.KindAccepted && m.Kind != wire.KindFastAccepted || m.Slot > nd.told(c)) {
			c.t.Fatalf("DURABLE BEFORE VISIBLE: node %d sends %v of slot %d at ballot %v, its disk holds promise %v",
				nd.id, m.Kind, m.Slot, m.Ballot, p)
		}
	}
	if m.Kind == wire.KindAccepted || m.Kind == wire.KindFastAccepted {
		for s := m.Slot; s < m.Slot+wire.Slot(m.Count); s++ {
			if s > nd.told(c) && !nd.hasDurable(s) {
				c.t.Fatalf("DURABLE BEFORE VISIBLE: node %d says it accepted slot %d, its disk does not", nd.id, s)
			}
		}
	}
	c.net = append(c.net, packet{nd.id, to, nd.calls[to], frame})
}

// checkOwner checks that a node never prepares the same ballot in two process runs, even if it has lost records in
// between.
func (c *simCluster) checkOwner(nd *testNode, m *wire.Message) {
	k := fmt.Sprint("/", m.Ballot)
	if m.Scope == wire.ScopeSlot {
		k = fmt.Sprint(m.Slot, k)
	}
	if was, ok := c.owners[k]; ok && was != nd.starts {
		c.t.Fatalf("BALLOT REUSED: node %d prepares ballot %v in run %d, and already did in run %d", nd.id, m.Ballot,
			nd.starts, was)
	}
	c.owners[k] = nd.starts
}

// durablePromise returns the highest ballot that the node has durably promised for m's slot. If m is a recovery reply,
// it returns the highest ballot promised for any slot.
func (nd *testNode) durablePromise(m *wire.Message) (b wire.Ballot) {
	nd.eachDurable(func(rec *wire.Record) {
		ofSlot := rec.Kind == wire.KindRecPromise && rec.Slot != 0 || rec.Kind == wire.KindAccept &&
			rec.Scope == wire.ScopeSlot
		if rec.Kind != wire.KindLearn && (!ofSlot || rec.Slot == m.Slot || m.Kind == wire.KindHealReply) {
			b = max(b, rec.Ballot)
		}
	})
	return b
}

func (nd *testNode) hasDurable(s wire.Slot) (found bool) {
	nd.eachDurable(func(rec *wire.Record) { found = found || rec.Slot == s && rec.Kind != wire.KindRecPromise })
	return found
}

func (nd *testNode) eachDurable(fn func(*wire.Record)) {
	for i := range nd.said[:nd.synced] {
		fn(&nd.said[i])
	}
}

// checkRound checks that all votes in a slot at one ballot are for the same value. A fast ballot may have several
// values, so there it checks that each node votes for only one.
func (c *simCluster) checkRound(nd *testNode, rec *wire.Record, v []byte) {
	s, b := rec.Slot, rec.Ballot
	k := fmt.Sprint(s, "/", b)
	if c.cfg.Mode == ModeFast && isFast(b) {
		if rec.Kind == wire.KindRecVote {
			return
		}
		k = fastVote(nd, rec)
	}
	if was, ok := c.byRound[k]; ok && !bytes.Equal(was, v) {
		c.t.Fatalf("ONE VALUE PER BALLOT: slot %d ballot %v: %x and %x", s, b, was, v)
	}
	c.byRound[k] = bytes.Clone(v)
}

// tagAsSlot converts a value's tag so that it can be stored in the Chosen field of testNode.said.
func tagAsSlot(v wire.Batch) wire.Slot { return wire.Slot(v.Tag()) }

// fastVote returns the byRound key for a node's vote at a fast ballot.
func fastVote(nd *testNode, rec *wire.Record) string {
	return fmt.Sprint(rec.Slot, "/", rec.Ballot, " by ", nd.id)
}

// sync makes the next n unsynced records durable and sends the messages that were waiting for them.
func (c *simCluster) sync(nd *testNode, n int) {
	nd.synced, nd.forgot = min(nd.synced+n, len(nd.disk)), nd.forgets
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
	nd.r.Step(&m)
	f.Release()
	c.collect(nd)
}

func (c *simCluster) tick(nd *testNode) {
	if nd.rate == 0 {
		nd.clock++ // without a clock rate, each tick is one unit of time
	}
	nd.r.Clock(nd.now(c))
	nd.r.Tick()
	c.collect(nd)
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

// oneHolder checks that no node leads at a higher ballot while another leader's lease is valid.
func (c *simCluster) oneHolder() {
	for _, a := range c.nodes {
		if a.r == nil || a.r.election.role != Leader || a.r.c.Lease == 0 ||
			a.r.proposer.leading.leaseUntil() <= a.now(c) {
			continue
		}
		for _, b := range c.nodes {
			if b.r != nil && b.r.election.role == Leader && b.r.election.ballot > a.r.election.ballot {
				c.t.Fatalf("LEASE: node %d leads at ballot %v, the lease of node %d at ballot %v is not over", b.id,
					b.r.election.ballot, a.id, a.r.election.ballot)
			}
		}
	}
}

// snap makes a node take a snapshot at its applied slot and trim its log.
func (c *simCluster) snap(nd *testNode) {
	s := nd.applied
	nd.r.Trim(s)
	c.collect(nd)
	nd.trimDisk(s, nd.r.acceptor.promised)
	nd.snapped = nd.members
}

// trimDisk advances the node's snapshot to slot s. The older records stay on the simulated disk.
func (nd *testNode) trimDisk(s wire.Slot, promised wire.Ballot) {
	nd.snapshot = max(nd.snapshot, s)
}

// install copies one node's snapshot to another node, as a snapshot transfer does.
func (c *simCluster) install(from, to *testNode) {
	s := from.snapshot
	if s <= to.applied {
		return
	}
	to.snapshot = s
	to.applied = s
	to.snapped, to.members = from.snapped, from.snapped
	to.r.Installed(s, from.snapped)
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
