package paxos

import (
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// env is the environment that all roles share: the configuration, the time, the peers, and the output that collects
// records, messages and events. It contains no Paxos logic.
type env struct {
	c   Config
	now uint64 // current time in ticks
	rng rng

	self  int           // this replica's index in nodes
	nodes []wire.NodeID // all past, current and future members that we know; bit i of a nodeSet is nodes[i]
	peers []peer        // indexed like nodes; our own entry is unused
	aux   auxiliaries

	out        Output
	handedOut  bool       // out was returned to the caller, so the next call starts a new Output
	prefix     *wire.Slot // the learner's chosen prefix, which every message carries
	advancedAt uint64     // tick at which that prefix last grew
	disk       disk
	apply      applying
	count      counters
}

// counters holds statistics that do not affect the protocol. Status documents them.
type counters struct{ ignored, stale, resent, refused, leased uint64 }

// peer is what a replica knows about another replica.
type peer struct {
	goal recoveryGoal

	heard    uint64    // tick of the peer's last message
	prefix   wire.Slot // chosen prefix in the peer's last message
	chosen   wire.Slot // highest chosen prefix that the peer reported while we were leader or candidate
	voted    wire.Slot // highest slot in which the peer has acknowledged a vote to us
	round    uint64    // number of the latest read confirmation request that the peer has answered
	upTo     wire.Slot // ModeBasic and ModeFast: highest voted slot in the peer's latest read confirmation
	eligible bool      // ModeBasic: the peer reports that it hears from a quorum
	beaconAt uint64    // ModeBasic: the tick of that report
	behind   bool      // the peer reports that its state machine is behind (applying.go)

	writeTicks uint64 // how long the peer's disk takes for a write, or 0 if it is not slow (disk.go)

	polled pollAnswer
	link   link
	report report // our last promise or recovery reply to the peer

	promised wire.Ballot // ModeMulti: highest ballot that the peer has promised to us
	diverged bool        // the peer has learned different values than a majority
	answered bool        // the peer has replied to our startup check (startup.go)
}

// noteVotes notes the last slot that the peer acknowledges in m.
func (p *peer) noteVotes(m *wire.Message) { p.voted = max(p.voted, m.Slot+wire.Slot(m.Count-1)) }

// index returns the index of node n, or -1.
func (x *env) index(n wire.NodeID) int { return slices.Index(x.nodes, n) }

// begin starts a new Output if the previous one was returned to the caller.
func (x *env) begin() {
	if !x.handedOut {
		return
	}
	x.handedOut = false
	o := &x.out
	clear(o.Records)
	clear(o.Messages)
	clear(o.Chosen)
	o.Records, o.Messages, o.Chosen = o.Records[:0], o.Messages[:0], o.Chosen[:0]
	o.Moved, o.Reads, o.Events = o.Moved[:0], o.Reads[:0], o.Events[:0]
}

func (x *env) event(e Event) { x.out.Events = append(x.out.Events, e) }

// record adds a record to the output and returns its LSN. The output takes over one reference to the record's frame.
func (x *env) record(rec wire.Record) wire.LSN {
	if !x.disk.busy() {
		x.disk.moved = x.now
	}
	x.disk.lsn++
	x.out.Records = append(x.out.Records, rec)
	return x.disk.lsn
}

// send queues a message to one peer. gate is the LSN that must be durable before the message is sent, or 0.
func (x *env) send(to wire.NodeID, m *wire.Message, gate wire.LSN) {
	emptyJoiner := x.c.Join && x.disk.mayBeEmpty()
	if emptyJoiner && gate == 0 && !answersStartupCheck(m) {
		// This message may lead the leader to make this joining node a member. If the node then crashed with its log
		// still empty, it would be treated as having lost its data. So hold the message until the first records are
		// durable. A startup check asks only nodes that are voters already, and must not wait for their disks.
		if x.disk.stalled { // every reply to a heartbeat would pile up behind the disk
			return
		}
		gate = x.disk.lsn
	}
	x.sign(m)
	x.sendFrame(to, m.Encode(x.c.Cluster), gate)
}

// sendTo queues a message to each peer in the set, encoding it only once.
func (x *env) sendTo(to nodeSet, m *wire.Message, gate wire.LSN) {
	switch to.size() {
	case 0:
		return
	case 1:
		x.send(x.nodes[to.first()], m, gate)
		return
	}
	x.sign(m)
	f := m.Encode(x.c.Cluster)
	x.sendFrameTo(f, gate, to)
	f.Release()
}

// sign fills in the fields that every message has.
func (x *env) sign(m *wire.Message) {
	m.Group, m.From = x.c.Group, x.c.Self
	if !plant.Is(plant.AnnouncedBeyondPrefix) || m.Chosen == 0 {
		m.Chosen = *x.prefix
	}
}

// sendFrame queues a frame to one peer and takes over one reference to it.
func (x *env) sendFrame(to wire.NodeID, f *wire.Buffer, gate wire.LSN) {
	if gate <= x.disk.durable {
		gate = 0
	}
	x.out.Messages = append(x.out.Messages, Outgoing{To: to, Frame: f, Gate: gate})
}

// sendFrameTo queues a frame to each peer in the set, retaining it once for each.
func (x *env) sendFrameTo(f *wire.Buffer, gate wire.LSN, to nodeSet) {
	for i, n := range x.nodes {
		if i != x.self && to.has(i) {
			x.sendFrame(n, f.Retain(), gate)
		}
	}
}

// rng is the source of jitter. It is a seeded splitmix64 (Steele, Lea, Flood 2014), so runs are reproducible.
type rng uint64

// below returns a number in [0, n).
func (g *rng) below(n uint64) uint64 {
	*g += 0x9e3779b97f4a7c15
	z := uint64(*g)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return (z ^ z>>31) % n
}

// unique returns a number in [0, n) that an earlier run of this replica is unlikely to have drawn.
func (e *env) unique(n uint64) uint64 { return (e.rng.below(n) + e.c.Nonce) % n }
