package flow

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// pair is two nodes on a network that the test controls. Package engine and the simulator test links with a bandwidth.
type pair struct {
	t        *testing.T
	now      int64
	nodes    [2]*Links
	send     func(to wire.NodeID, f *wire.Buffer) bool // the default is to deliver before it returns
	received [][]byte
	pieces   int
}

func newPair(t *testing.T, carries func(wire.NodeID) bool) *pair {
	p, before := &pair{t: t, now: 1}, wire.Outstanding()
	p.send = p.deliver
	for i := range p.nodes {
		p.nodes[i] = New(Config{Cluster: 7, Node: wire.NodeID(i + 1), Transport: p, Now: func() int64 { return p.now },
			CarriesPieces: carries, PieceBytes: 1 << 10})
	}
	t.Cleanup(func() {
		p.nodes[0].Close()
		p.nodes[1].Close()
		if n := wire.Outstanding() - before; n != 0 {
			t.Errorf("%d buffers were not released", n)
		}
	})
	return p
}

func always(wire.NodeID) bool { return true }

func (p *pair) Send(to wire.NodeID, f *wire.Buffer) bool { return p.send(to, f) }

func (p *pair) deliver(to wire.NodeID, f *wire.Buffer) bool {
	if KindOf(f) == wire.KindPiece && f.Len() > 100 {
		p.pieces++
	}
	whole, err := p.nodes[to-1].Receive(3-to, f)
	if err != nil {
		p.t.Error(err)
	}
	if whole != nil && isBulk(KindOf(whole)) {
		p.received = append(p.received, bytes.Clone(whole.Bytes()))
	}
	whole.Release()
	return true
}

func lose(_ wire.NodeID, f *wire.Buffer) bool   { f.Release(); return true }
func refuse(_ wire.NodeID, f *wire.Buffer) bool { f.Release(); return false }

func bulk(size int) *wire.Buffer {
	m := wire.Message{Kind: wire.KindSnapChunk, Group: 1, From: 1, Slot: 1, Total: uint64(size), Data: make([]byte, size)}
	rand.NewChaCha8([32]byte{byte(size)}).Read(m.Data)
	return m.Encode(7)
}

// beat lets time pass, during which the nodes exchange control frames.
func (p *pair) beat(d time.Duration) {
	for end := p.now + int64(d); p.now < end; p.now += int64(20 * time.Millisecond) {
		for i, n := range p.nodes {
			m := wire.Message{Kind: wire.KindHeld, Group: 1, From: wire.NodeID(i + 1), Slot: 1}
			n.Send(wire.NodeID(2-i), m.Encode(7))
		}
	}
}

// TestFramesArriveIntactAndInOrder uses a transport that delivers before Send returns, which would deadlock a link that
// held its lock.
func TestFramesArriveIntactAndInOrder(t *testing.T) {
	p := newPair(t, always)
	var want [][]byte
	for _, size := range []int{wire.SnapChunkBytes, 1, 2049, 100_000, 3} {
		f := bulk(size)
		want = append(want, bytes.Clone(f.Bytes()))
		p.nodes[0].Send(2, f)
	}
	if !bytes.Equal(bytes.Join(p.received, nil), bytes.Join(want, nil)) || p.pieces == 0 {
		t.Errorf("%d of %d frames arrived in %d pieces, or they differ", len(p.received), len(want), p.pieces)
	}
}

// TestLostReceipts checks that a link whose marks were all lost is not blocked for good, and that it holds the frames
// until then.
func TestLostReceipts(t *testing.T) {
	p := newPair(t, always)
	p.send = lose
	p.nodes[0].Send(2, bulk(50_000))
	p.nodes[0].Send(2, bulk(60_000))
	p.beat(time.Minute)
	if s := p.nodes[0].State(2, p.now); s.Backlog < 110_000 || s.Held < time.Minute || s.Busy {
		t.Errorf("while nothing arrives: %+v", s)
	}
	p.send = p.deliver
	p.beat(time.Second)
	if s := p.nodes[0].State(2, p.now); s.Backlog != 0 || len(p.received) != 1 {
		t.Errorf("%d frames arrived, of which one had lost its start: %+v", len(p.received), s)
	}
}

// TestOneLateReceiptIsNoRoundTrip delays the first receipt, as a fault does, and then kills the peer. The protocol adds the
// round trip to its timeouts, so it must not be told of this one.
func TestOneLateReceiptIsNoRoundTrip(t *testing.T) {
	p := newPair(t, always)
	p.send = func(to wire.NodeID, f *wire.Buffer) bool {
		if KindOf(f) == wire.KindReceipt {
			p.now, p.send = p.now+int64(3*time.Second), lose
		}
		return p.deliver(to, f)
	}
	p.beat(10 * time.Second)
	if s := p.nodes[0].State(2, p.now); s.RoundTrip != 0 {
		t.Errorf("%+v", s)
	}
}

// TestLinkDown checks that frames do not pile up for a peer without a connection, and that the caller learns of that.
func TestLinkDown(t *testing.T) {
	p := newPair(t, always)
	p.send = lose
	p.nodes[0].Send(2, bulk(50_000))
	p.send = refuse
	p.beat(time.Second)
	if ok, s := p.nodes[0].Send(2, bulk(50_000)), p.nodes[0].State(2, p.now); ok || s.Backlog != 0 {
		t.Errorf("Send returned %v: %+v", ok, s)
	}
}

// TestDiscard checks that no queued frame leaves a node after Discard, even if the transport itself calls it. Such a
// frame could be a promise of a node that has lost its votes.
func TestDiscard(t *testing.T) {
	p := newPair(t, always)
	p.send = func(to wire.NodeID, f *wire.Buffer) bool {
		if p.pieces == 3 {
			p.nodes[0].Discard()
		}
		return p.deliver(to, f)
	}
	p.nodes[0].Send(2, bulk(100_000))
	if p.beat(time.Second); len(p.received) != 0 {
		t.Error("the frame arrived")
	}
}

// TestPiecesOfAnotherNode checks that pieces cannot smuggle in a frame that the transport would have refused.
func TestPiecesOfAnotherNode(t *testing.T) {
	p, inner := newPair(t, always), bulk(10) // from node 1
	defer inner.Release()
	m := wire.Message{Kind: wire.KindPiece, Group: 1, From: 2, Chosen: 1, Total: uint64(inner.Len()), Data: inner.Bytes()}
	if f, err := p.nodes[0].Receive(2, m.Encode(7)); f != nil || err == nil {
		t.Errorf("got a frame: %v, and the error %v", f != nil, err)
	}
}

// TestPauseIsNoRoundTrip answers a mark very late, as a paused peer does. Timeouts follow the round trip, so the link
// must correct it even if it is never used again.
func TestPauseIsNoRoundTrip(t *testing.T) {
	p := newPair(t, always)
	p.beat(time.Second)
	var held []*wire.Buffer
	p.send = func(_ wire.NodeID, f *wire.Buffer) bool { held = append(held, f); return true }
	p.now += int64(time.Second)
	m := wire.Message{Kind: wire.KindHeld, Group: 1, From: 1, Slot: 1}
	p.nodes[0].Send(2, m.Encode(7))
	p.now, p.send = p.now+int64(4*time.Second), p.deliver
	for _, f := range held {
		p.deliver(2, f)
	}
	if s := p.nodes[0].State(2, p.now); len(held) != 2 || s.RoundTrip > time.Millisecond {
		t.Errorf("after %d late frames: %+v", len(held), s)
	}
}

// TestEmptyPromiseOvertakes checks that the election of an idle group does not wait for the values of other groups.
func TestEmptyPromiseOvertakes(t *testing.T) {
	p := newPair(t, always)
	p.send = lose
	p.nodes[0].Send(2, bulk(100_000))
	p.send = p.deliver
	m := wire.Message{Kind: wire.KindPromise, Group: 2, From: 1, Ballot: wire.NewBallot(1, 2), Slot: 1, Parts: 1, First: 1,
		Last: ^wire.Slot(0)}
	if p.nodes[0].Send(2, m.Encode(7)); len(p.received) != 1 || p.nodes[0].State(2, p.now).Backlog < 100_000 {
		t.Errorf("%d frames arrived", len(p.received))
	}
}

// TestBusyBetweenWindows checks that a long link stays busy while the sender waits for a receipt, and that a frame's age
// covers a sender whose clock is 10% slower. Otherwise a node would take over a slot whose value is still arriving.
func TestBusyBetweenWindows(t *testing.T) {
	const roundTrip, queued = 300 * time.Millisecond, 20 * time.Second
	p := newPair(t, always)
	p.send = func(to wire.NodeID, f *wire.Buffer) bool {
		if KindOf(f) == wire.KindReceipt {
			p.now += int64(roundTrip)
		}
		return p.deliver(to, f)
	}
	p.beat(time.Minute)
	piece := wire.Message{Kind: wire.KindPiece, Group: 1, From: 1, Slot: 1, Chosen: 1, Span: uint64(queued), Total: 2 << 10,
		Data: make([]byte, 1<<10)}
	p.send = lose
	p.deliver(2, piece.Encode(7))
	if s := p.nodes[1].State(1, p.now+int64(roundTrip)); !s.Busy || s.PeerHeld < queued*11/10 {
		t.Errorf("a round trip after a piece: %+v", s)
	}
	if s := p.nodes[1].State(1, p.now+int64(3*roundTrip)); s.Busy || s.PeerHeld != 0 {
		t.Errorf("three round trips after a piece: %+v", s)
	}
}

// TestMarksReportASlowQueue sends frames in one piece over a long link. The peer must learn that frames are waiting, or a
// coordinator would fill their slots, and they would be offered again forever. It must not wait for a queue that hangs.
func TestMarksReportASlowQueue(t *testing.T) {
	p := newPair(t, always)
	var receipts []*wire.Buffer
	p.send = func(to wire.NodeID, f *wire.Buffer) bool {
		if KindOf(f) == wire.KindReceipt {
			receipts = append(receipts, f)
			return true
		}
		return p.deliver(to, f)
	}
	for range 2000 {
		p.nodes[0].Send(2, bulk(500))
	}
	p.beat(100 * time.Millisecond)
	arrived := receipts
	receipts = nil
	for _, f := range arrived {
		p.deliver(1, f)
	}
	if s := p.nodes[1].State(1, p.now); !s.Busy || s.PeerHeld < 100*time.Millisecond {
		t.Errorf("while the queue moves: %+v", s)
	}
	p.beat(time.Second)
	if s := p.nodes[1].State(1, p.now); s.Busy || s.PeerHeld != 0 {
		t.Errorf("while the sender gets no receipts: %+v", s)
	}
	for _, f := range receipts {
		f.Release()
	}
}
