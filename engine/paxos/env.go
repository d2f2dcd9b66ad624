package paxos

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// env is the world as every role sees it: the configuration, the time, the other nodes, and the output that records,
// messages and events go to. It knows no rule of Paxos.
type env struct {
	c   Config
	now uint64 // ticks
	rng rng

	self  int           // index of this replica's node
	nodes []wire.NodeID // contacts: members, former members, and perhaps future ones. A nodeSet goes by this index
	peers []peer        // by the same index; our own is unused
	aux   auxiliaries

	out       Output
	handedOut bool       // the caller has out, so the next call starts a new one
	prefix    *wire.Slot // the learner's chosen prefix, which every message carries
	disk      disk
	count     counters
}

// counters are only reported. Status explains them.
type counters struct{ ignored, stale, resent, refused, leased uint64 }

// peer is what a replica knows of another.
type peer struct {
	heard  uint64    // tick of the last message
	prefix wire.Slot // its chosen prefix, as of then
	chosen wire.Slot // its highest chosen prefix that this replica heard of as leader or candidate
	voted  wire.Slot // the highest slot of its votes that this replica was told of
	round  uint64    // highest round of reads answered
	upTo   wire.Slot // where any node proposes: the last slot it had voted in, as of that round
	fit    bool      // ModeBasic: it says that it hears a quorum

	promised wire.Ballot // ModeMulti: the highest ballot that it promised this replica
	astray   bool        // a majority has learned other values than this node
	answered bool        // it has said what it saw of this replica before the start (back.go)
}

// noteVotes notes the last slot that the peer acknowledges in m.
func (p *peer) noteVotes(m *wire.Message) { p.voted = max(p.voted, m.Slot+wire.Slot(m.Count-1)) }

// index returns the index of node n, or -1.
func (x *env) index(n wire.NodeID) int { return slices.Index(x.nodes, n) }

// begin starts a new output if the last one was handed out.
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

// record adds a record to the output, with one reference to its frame, and returns its number.
func (x *env) record(rec wire.Record) wire.LSN {
	if !x.disk.busy() {
		x.disk.moved = x.now
	}
	x.disk.lsn++
	x.out.Records = append(x.out.Records, rec)
	return x.disk.lsn
}

// send adds a message to one peer. gate is the record that has to be durable first.
func (x *env) send(to wire.NodeID, m *wire.Message, gate wire.LSN) {
	if x.c.Join && x.disk.durable == 0 && gate == 0 {
		// The leader may add this node on its word. A member whose log is empty after a crash counts as one that has lost it.
		gate = x.disk.lsn
	}
	x.sign(m)
	x.sendFrame(to, m.Encode(x.c.Cluster), gate)
}

// sendTo adds a message to each peer in the set. It is encoded once.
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

// sendFrame adds a frame to one peer, with one reference.
func (x *env) sendFrame(to wire.NodeID, f *wire.Buffer, gate wire.LSN) {
	if gate <= x.disk.durable {
		gate = 0
	}
	x.out.Messages = append(x.out.Messages, Outgoing{To: to, Frame: f, Gate: gate})
}

// sendFrameTo adds a frame to every peer in the set, with a new reference for each.
func (x *env) sendFrameTo(f *wire.Buffer, gate wire.LSN, to nodeSet) {
	for i, n := range x.nodes {
		if i != x.self && to.has(i) {
			x.sendFrame(n, f.Retain(), gate)
		}
	}
}

// resendFrame repeats an Accept frame to the peers in the set.
func (x *env) resendFrame(f *wire.Buffer, to nodeSet) {
	x.count.resent += uint64(to.without(x.self).size())
	x.sendFrameTo(f, 0, to)
}

// disk is how far our records are durable.
//
// Invariant: durable <= lsn.
type disk struct {
	lsn     wire.LSN // of the last record
	durable wire.LSN
	moved   uint64 // tick at which durable last moved, or at which a record began to wait
	stalled bool   // durable has not moved for too long
}

// busy reports whether a record is waiting to become durable.
func (d *disk) busy() bool { return d.lsn != d.durable }

// advance notes that the records up to lsn are durable, and reports whether that is news.
func (d *disk) advance(lsn wire.LSN, now uint64) bool {
	if lsn > d.lsn {
		panic(fmt.Sprintf("BUG: paxos: record %d is durable, only %d were handed out", lsn, d.lsn))
	}
	if lsn <= d.durable {
		return false
	}
	d.durable, d.moved, d.stalled = lsn, now, false
	return true
}

// rng is the source of jitter: splitmix64 (Steele, Lea, Flood 2014), seeded, so that a run repeats.
type rng uint64

// below returns a number in [0, n).
func (g *rng) below(n uint64) uint64 {
	*g += 0x9e3779b97f4a7c15
	z := uint64(*g)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return (z ^ z>>31) % n
}
