package transport

import (
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// TestSmallFramesAreWrittenBySend checks that Send writes small frames directly, without fastrpc's worker. Otherwise
// only a benchmark would reveal that the fast path is unused.
func TestSmallFramesAreWrittenBySend(t *testing.T) {
	if !canTryWrite {
		t.Skip("not on this system")
	}
	a, _, _, inB := pair(t, nil)
	l := a.link(2)
	a.Send(2, newFrame(1, 16, 1))
	inB.next(t)
	eventually(t, "the initial token is released", func() bool { return !l.slot.armed.Load() })
	for n := range uint64(100) {
		if !a.Send(2, newFrame(1, 200, n)) {
			t.Fatal("dropped")
		}
		if items, _ := l.queue.Len(); items != 0 || l.slot.armed.Load() {
			t.Fatalf("frame %d: %d frames wait, token armed: %v; they were to be written", n, items,
				l.slot.armed.Load())
		}
		if got, _ := inB.next(t); got != n {
			t.Fatalf("got frame %d, want %d", got, n)
		}
	}
	if !a.Send(2, newFrame(1, writeBuffer, 7)) { // too large for a direct write
		t.Fatal("dropped")
	}
	if got, _ := inB.next(t); got != 7 {
		t.Fatalf("got frame %d", got)
	}
}

// TestPartialDirectWrite fills the socket until a direct write is only partly accepted, and then lets the peer read.
// Send must never block, and every accepted frame must arrive intact and in order, even if nothing more is sent.
func TestPartialDirectWrite(t *testing.T) {
	if !canTryWrite {
		t.Skip("not on this system")
	}
	t.Run("and nothing more is sent", func(t *testing.T) { testPartialDirectWrite(t, 0) })
	t.Run("and more is sent", func(t *testing.T) { testPartialDirectWrite(t, 20) })
}

func testPartialDirectWrite(t *testing.T, more int) {
	mark := wire.Outstanding()
	lns, addrs := bind(t, 2)
	// Pings are off. A ping wakes the worker, which would write the remainder even if Send had failed to wake it.
	a := open(t, Config{Self: 1, Listener: lns[0], Peers: addrs, checkEvery: time.Hour})
	b := open(t, Config{Self: 2, Listener: lns[1], Peers: addrs, checkEvery: time.Hour})
	a.Serve(discard)
	gate := make(chan struct{})
	got := make(inbox, 1<<16)
	b.Serve(func(from wire.NodeID, f *wire.Buffer) {
		<-gate
		got.handle(from, f)
	})
	l := a.link(2)
	eventually(t, "connected", func() bool { return l.state.Load() == linkUp })
	eventually(t, "idle", func() bool { return !l.slot.armed.Load() })
	sent := uint64(0)
	send := func(size int) {
		begun := time.Now()
		if !a.Send(2, newFrame(1, size, sent)) {
			t.Fatalf("frame %d was dropped", sent)
		}
		sent++
		if took := time.Since(begun); took > 2*time.Second {
			t.Fatalf("Send took %v: it waited for the peer", took)
		}
	}
	behind := func() bool { return l.slot.conn.Load().direct.behind.Load() }
	for !behind() {
		// The kernel may have found room for an earlier remainder. A send is direct only once the worker has finished.
		eventually(t, "the worker is idle", func() bool { return !l.slot.armed.Load() })
		if send(5000 + int(sent)%1000); sent == 1<<15 {
			t.Fatal("the socket is still not full after 150 MB")
		}
	}
	for range more { // these frames queue up behind the partly written one
		send(300)
	}
	close(gate)
	for want := range sent {
		if n, _ := got.next(t); n != want {
			t.Fatalf("frame %d came, want %d", n, want)
		}
	}
	// may briefly lag the arrival of the last frame
	eventually(t, "the remainder is written", func() bool { return !behind() })
	a.Close()
	b.Close()
	noneOutstanding(t, mark)
}

// TestManySendersDirect checks that concurrent senders neither interleave their writes, which would corrupt a frame and
// end the connection, nor leave a frame unwritten.
func TestManySendersDirect(t *testing.T) {
	mark := wire.Outstanding()
	lns, addrs := bind(t, 2)
	a := open(t, Config{Self: 1, Listener: lns[0], Peers: addrs})
	b := open(t, Config{Self: 2, Listener: lns[1], Peers: addrs})
	a.Serve(discard)
	got := make(inbox, 1<<16)
	n := 0
	b.Serve(func(from wire.NodeID, f *wire.Buffer) {
		if n++; n%1000 == 0 {
			time.Sleep(5 * time.Millisecond) // let the socket fill up now and then
		}
		got.handle(from, f)
	})
	eventually(t, "connected", func() bool { return a.link(2).state.Load() == linkUp })
	const senders, each = 4, 2000
	var wait sync.WaitGroup
	for s := range uint64(senders) {
		wait.Go(func() {
			for i := range uint64(each) {
				size := 16 + int(i*977%3000)
				if i%50 == 0 {
					size = 20000
				}
				for !a.Send(2, newFrame(1, size, s*each+i)) { // the queue is full
					time.Sleep(100 * time.Microsecond)
				}
			}
		})
	}
	seen := make(map[uint64]bool)
	for range senders * each {
		n, _ := got.next(t)
		if seen[n] {
			t.Fatalf("frame %d came twice", n)
		}
		seen[n] = true
	}
	wait.Wait()
	if s := b.Stats(); s.RejectedTotal() != 0 || a.Stats().Disconnects != 0 {
		t.Errorf("connections were cut: %+v", s)
	}
	a.Close()
	b.Close()
	noneOutstanding(t, mark)
}

// TestLateSendLeavesTheNextLinkAlone sends on a closed link after a new link has reused its fastrpc client (see slot).
// The send must not touch the new link's connection, not even its deadline.
func TestLateSendLeavesTheNextLinkAlone(t *testing.T) {
	if !canTryWrite {
		t.Skip("not on this system")
	}
	lns, addrs := bind(t, 2)
	lns[0].Close()
	b := open(t, Config{Self: 2, Listener: lns[1], Peers: addrs})
	serve(t, b)
	connected := func() (*TCP, *link) {
		a := open(t, Config{Self: 1, Addr: "127.0.0.1:0", Peers: map[wire.NodeID]string{2: addrs[2]}})
		serve(t, a)
		l := a.link(2)
		eventually(t, "connected", func() bool { return l.slot.conn.Load() != nil })
		return a, l
	}
	first, late := connected()
	first.Close()
	_, l := connected()
	if l.slot != late.slot {
		t.Fatal("the slot was not taken again")
	}
	eventually(t, "idle", func() bool { return !l.slot.armed.Load() })
	l.writing.Lock()
	defer l.writing.Unlock()
	c := l.slot.conn.Load()
	c.out.deadline = 0
	if late.writeDirect() || c.out.deadline != 0 {
		t.Error("the closed link used the new link's connection")
	}
}
