package sim

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// network carries frames between nodes, and messages between nodes and clients. It may drop, duplicate, delay, reorder
// or corrupt a frame, or replay it much later.
type network struct {
	w          *world
	calm       bool                          // disables random drops, duplicates, late delivery and corruption
	cut        [][]bool                      // cut[from-1][to-1] is true if that direction of the link is down
	slow       []time.Duration               // extra delay for each receiver, which simulates a clogged link
	remote     map[wire.NodeID]time.Duration // extra round-trip time of all links of a node
	old        []packet                      // past frames that are kept for replay; each holds a reference
	idle       []*packet                     // free list of delivered packets
	handshakes [][]handshake                 // indexed by [from-1][to-1]
	pipes      [][]transport.Pipe            // indexed by [from-1][to-1]
	lastPiece  [][]int64                     // the arrival time of the last piece, indexed likewise
	traffic    *traffic                      // nil unless the schedule fills the links
	held       int                           // number of frames that are being held back
	last       int64                         // latest arrival time of any frame or message in flight
}

// packet is a frame in flight. It holds one reference to the frame.
type packet struct {
	from, to wire.NodeID
	frame    *wire.Buffer
	leaves   int64 // when the frame leaves the link's queue
	heldFor  int   // if not 0, the network holds the frame back until this many leaders have been elected in all
}

func (n *network) init(w *world) {
	n.w = w
	size := slices.Max(w.k.IDs)
	n.slow = make([]time.Duration, size)
	for range size {
		n.cut, n.pipes = append(n.cut, make([]bool, size)), append(n.pipes, make([]transport.Pipe, size))
		n.lastPiece = append(n.lastPiece, make([]int64, size))
		n.handshakes = append(n.handshakes, make([]handshake, size))
	}
}

func (n *network) heal() {
	for _, row := range n.cut {
		clear(row)
	}
	clear(n.slow)
	n.remote = nil
}

// delay returns a random transit time for a frame or message.
func (n *network) delay() time.Duration {
	k := &n.w.k
	if !n.calm && n.w.percent(k.Late) {
		return n.w.between(k.Delay, k.LateBy)
	}
	if k.RoundTrip != 0 {
		return k.RoundTrip / 2
	}
	return n.w.between(20*time.Microsecond, k.Delay)
}

// detour returns how much longer than usual the round trip between two nodes is.
func (n *network) detour(a, b wire.NodeID) time.Duration { return max(n.remote[a], n.remote[b]) }

// carry delivers a message to or from a client by calling arrive after a random delay.
func (n *network) carry(arrive func()) {
	transit := n.delay()
	n.last = max(n.last, n.w.now+int64(transit))
	n.w.after(transit, arrive)
}

// send sends a frame, subject to the network's faults. It takes over the caller's reference to f. If atMostOnce is
// true, the network neither repeats nor replays the frame.
func (n *network) send(from, to wire.NodeID, f *wire.Buffer, atMostOnce bool) bool {
	k := &n.w.k
	kind := wire.Kind(f.Bytes()[5])
	singled := func(kinds uint32) bool { return kinds>>kind&1 == 1 && n.w.percent(k.Singled) }
	if n.w.proc(to) == nil || n.cut[from-1][to-1] || !n.calm && (n.w.percent(k.Drop) || singled(k.DroppedKinds)) {
		n.w.injected("frames lost")
		f.Release()
		return true // the sender does not notice the loss
	}
	if k.RoundTrip != 0 && n.w.proc(to).d == nil { // there is no connection
		f.Release()
		return false
	}
	leaves, ok := n.pipes[from-1][to-1].Send(n.w.now, f.Len(), k.Bandwidth, k.Queue)
	if !ok {
		n.w.counts["frames refused by a full link"]++
		f.Release()
		return false
	}
	repeats := !n.calm && !atMostOnce
	if repeats && (rare(kind) || n.w.chance(40)) && len(n.old) < 64 {
		n.old = append(n.old, packet{from: from, to: to, frame: f.Retain()})
	}
	if repeats && (n.w.percent(k.Repeat) || singled(k.RepeatedKinds)) {
		n.w.injected("frames repeated")
		n.transmit(packet{from: from, to: to, frame: f.Retain()})
	}
	if !n.calm && n.w.percent(k.Corrupt) {
		f = n.damage(f)
	}
	p := packet{from: from, to: to, frame: f, leaves: leaves}
	if !n.calm && n.held < heldMax && singled(k.HeldKinds) {
		n.w.injected("frames held back")
		p.heldFor = n.w.counts["leaders"] + 1 + n.w.rng.IntN(3*k.Groups)
		n.held++
	}
	n.transmit(p)
	return true
}

// heldMax limits the frames that are held back at a time.
const heldMax = 64

// rare reports whether k is an election message. Such frames are always kept for replay, because they are uncommon and
// do the most harm when they arrive late.
func rare(k wire.Kind) bool { return k == wire.KindPrepare || k == wire.KindPromise }

// damage releases f and returns a corrupted copy of it.
func (n *network) damage(f *wire.Buffer) *wire.Buffer {
	c := wire.GetCopy(f.Bytes())
	f.Release()
	p := c.Bytes()
	switch n.w.rng.IntN(3) {
	case 0:
		p[n.w.rng.IntN(len(p))] ^= 1 << n.w.rng.IntN(8)
	case 1:
		c.SetBytes(p[:n.w.rng.IntN(len(p))])
	default: // splice in the end of another frame
		if len(n.old) > 0 {
			other := n.old[n.w.rng.IntN(len(n.old))].frame.Bytes()
			copy(p[len(p)/2:], other[len(other)/2:])
		}
		p[len(p)-1] ^= 1
	}
	return c
}

func (n *network) transmit(p packet) {
	transit := time.Duration(max(p.leaves-n.w.now, 0)) + n.delay() + n.slow[p.to-1] + n.detour(p.from, p.to)/2
	if p.heldFor != 0 {
		transit = n.w.between(0, n.w.timeout()/2)
	}
	// A piece that overtakes another loses their frame. With the built-in transport, that fault ends with the others.
	if n.calm && n.w.k.isProduction() && wire.Kind(p.frame.Bytes()[5]) == wire.KindPiece {
		last := &n.lastPiece[p.from-1][p.to-1]
		*last = max(*last, n.w.now+int64(transit))
		transit = time.Duration(*last - n.w.now)
	}
	n.last = max(n.last, n.w.now+int64(transit))
	at := new(packet)
	if k := len(n.idle); k > 0 {
		at, n.idle = n.idle[k-1], n.idle[:k-1]
	}
	*at = p
	n.w.schedule(transit, event{packet: at})
}

// arrive delivers a packet. Like the real transport, it checks the CRC before the node sees the frame.
func (n *network) arrive(at *packet) {
	p := *at
	*at = packet{}
	n.idle = append(n.idle, at)
	if p.heldFor != 0 {
		// Some frames are released early, because most modes elect no leaders.
		if n.w.counts["leaders"] < p.heldFor && !n.calm && !n.w.chance(30) {
			n.transmit(p)
			return
		}
		n.held--
	}
	to := n.w.proc(p.to)
	if to.d == nil || n.cut[p.from-1][p.to-1] || !n.accepts(to, p.from) {
		p.frame.Release()
		return
	}
	h, err := wire.CheckFrame(p.frame.Bytes())
	if err != nil || h.Size() != p.frame.Len() || h.Cluster != clusterID || h.From != p.from {
		n.w.note(p.to, 0, "damaged frame", uint64(p.from), uint64(p.frame.Len()), 0)
		n.w.injected("frames damaged")
		p.frame.Release()
		return
	}
	n.w.add(entry{node: p.to, group: h.Group, what: "<", a: uint64(p.from), b: word(p.frame.Bytes(), 0),
		c: word(p.frame.Bytes(), 8) ^ uint64(h.Kind)<<56, frame: p.frame.Retain()})
	if c := to.copy; c != nil && c.d.Err() == nil && (!c.foreign || n.connected(n.w.proc(p.from), c)) {
		c.handler(p.from, p.frame.Retain())
	}
	if h.Group != 0 {
		to.reps[h.Group-1].noteArrival(n.w.proc(p.from), h.Kind, p.frame)
	}
	to.noteLeaseRequest(h.Kind, p.frame)
	to.handler(p.from, p.frame)
	to.pokeGroup(h.Group)
}

// accepts reports whether a frame that is already in flight may reach a process that has just started, on a wiped
// directory or as a joining node. A real frame would have been lost with the previous process's connection.
func (n *network) accepts(to *proc, from wire.NodeID) bool {
	m := &n.handshakes[from-1][to.id-1]
	admitted := m.ok && m.to == to.runID
	s := &to.lossState
	needsHandshake := s.unaware || s.doomed || !admitted
	switch {
	case to.joined() && needsHandshake:
		return n.connected(n.w.proc(from), to)
	case s.unaware:
		// A rolled-back node accepts the frame. An emptied one does so only from a peer that its handshake has admitted.
		return s.rolledBack || admitted
	}
	return true
}

// replay resends a random past frame.
func (n *network) replay() {
	if len(n.old) == 0 {
		return
	}
	p := n.old[n.w.rng.IntN(len(n.old))]
	n.w.injected("frames replayed late")
	p.frame.Retain()
	n.transmit(p)
}

func (n *network) close() {
	for _, e := range n.w.queue {
		if e.packet != nil {
			e.packet.frame.Release()
		}
	}
	for _, p := range n.old {
		p.frame.Release()
	}
	n.old = nil
}

// port is the simulated transport of one process.
type port struct {
	p     *proc
	calls map[wire.NodeID][]string // peer addresses set by Reach

	pieces [][]byte // by node ID: the frame that is being sent to each peer in pieces

	discards int  // number of calls to Discard
	dead     bool // the process has exited, so its frames are dropped
}

// RoundTrip returns a fixed estimate of the round-trip time, which a real transport would measure.
func (t *port) RoundTrip(wire.NodeID) (time.Duration, bool) { return t.p.w.k.Delay, true }

// Duplicates reports whether the network repeats Forward frames, which are the only ones for which the engine asks.
func (t *port) Duplicates() bool { return !t.p.w.k.Forward }

// Send implements transport.Transport.
func (t *port) Send(to wire.NodeID, f *wire.Buffer) bool {
	if t.dead {
		f.Release()
		return false
	}
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		t.p.w.fail("S18", t.p.id, 0, "sends a malformed frame: %v", err)
	}
	discards := t.discards
	inPieces := m.Kind == wire.KindPiece
	hasData := len(m.Data) > 0
	if m.Kind == wire.KindPiece || m.Kind == wire.KindReceipt {
		defer t.join(to, &m).Release()
	}
	peer := t.p.w.proc(to)
	from, rejected := t.p, peer != nil && !t.p.w.net.connected(t.p, peer)
	if discards != t.discards || rejected && (from.duplicate || from.lossState.unaware) {
		// Drop the frame without checking it, because it may be invalid but is never delivered. This covers a frame
		// that the engine discarded during the handshake. It also covers a rejected sender that is a copy of a node, or
		// that has lost votes without knowing it.
		f.Release()
		return true
	}
	if from.duplicate {
		// A copy of a node gets past the handshake only if a bug was planted on purpose (package plant). Check the
		// frame as if the real node had sent it, so that the oracle reports a violation.
		from = t.p.w.proc(t.p.id)
	}
	if !slices.Contains([]wire.Kind{wire.KindPiece, wire.KindReceipt, wire.KindSpeed, wire.KindCapacity, wire.KindClock}, m.Kind) {
		from.reps[m.Group-1].noteSent(&m)
		t.p.w.oracles[m.Group-1].sent(from, to, &m)
	}
	if rejected {
		f.Release()
		return true
	}
	if m.Kind == wire.KindHealReply && peer != nil {
		answers := &peer.reps[m.Group-1].answers
		answers.replied = answers.replied.with(from.id)
		if inPieces && from.reachesBothWays(peer) { // the simulator joins pieces only where they are sent
			peer.reps[m.Group-1].noteRecoveryReply(from, &m)
		}
	}
	if m.Kind == wire.KindLearn && t.p.w.working(peer) {
		t.p.w.learnFrames++
	}
	if !t.reaches(to) {
		t.p.w.counts["frames sent to an old address"]++
		f.Release()
		return true
	}
	defer f.Retain().Release() // m points into it
	carried := m.Kind
	if inPieces && hasData { // the peer can join a frame twice if its pieces are repeated
		carried = wire.Kind(t.pieces[to][5])
	}
	ok := t.p.w.net.send(t.p.id, to, f, carried == wire.KindForward && !t.Duplicates())
	if ok && t.p.w.net.traffic != nil && t.p.w.working(peer) {
		t.p.w.net.traffic.count(to, &m)
	}
	return ok
}

// join collects the pieces of a frame, so that the oracle can check it. After the last piece, it replaces m with the
// frame's message, and returns the buffer that m points into.
func (t *port) join(to wire.NodeID, m *wire.Message) *wire.Buffer {
	if len(m.Data) == 0 {
		return nil
	}
	t.p.w.counts["pieces of frames"]++
	if t.pieces == nil {
		t.pieces = make([][]byte, len(t.p.w.byID))
	}
	frame := append(t.pieces[to][:m.Offset], m.Data...) // a piece that the link has refused comes again
	if t.pieces[to] = frame; uint64(len(frame)) < m.Total {
		return nil
	}
	f := wire.GetCopy(frame)
	if err := wire.DecodeMessage(f, m); err != nil {
		t.p.w.fail("S18", t.p.id, 0, "sends the pieces of a malformed frame: %v", err)
	}
	return f
}

// CarriesPieces reports whether the peer exists. The simulated network carries pieces to every node.
func (t *port) CarriesPieces(id wire.NodeID) bool {
	return t.p.w.proc(id) != nil
}

// Serve implements transport.Transport.
func (t *port) Serve(h func(from wire.NodeID, f *wire.Buffer)) error {
	t.p.handler = h
	return nil
}

// Close implements transport.Transport.
func (t *port) Close() error { return nil }

// Stats implements transport.Transport.
func (t *port) Stats() transport.Stats { return transport.Stats{} }
