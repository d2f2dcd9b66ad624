package transport

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// TestPeerMoves checks that Reach corrects a wrong address and follows a peer that has moved, and that no frame sent
// after the change goes to the old address.
func TestPeerMoves(t *testing.T) {
	lns, addrs := bind(t, 4)
	peers := map[wire.NodeID]string{1: addrs[1]}
	a := open(t, Config{Self: 1, Listener: lns[0], Peers: map[wire.NodeID]string{2: addrs[2]}})
	serve(t, a)
	wrong := fakePeer(t, lns[3], func(net.Conn) {}) // accepts connections but never answers
	a.Connect(3, addrs[4])
	eventually(t, "node 3 is called at the wrong address", func() bool { return wrong.Load() > 0 })
	c := open(t, Config{Self: 3, Listener: lns[2], Peers: peers})
	inC := serve(t, c)
	a.Reach(3, addrs[3])
	eventually(t, "node 3 is reached", func() bool { return a.Send(3, newFrame(1, 16, 1)) && len(inC) > 0 })

	old := open(t, Config{Self: 2, Listener: lns[1], Peers: peers})
	inOld := serve(t, old)
	eventually(t, "node 2 is reached", func() bool { return a.Send(2, newFrame(1, 16, 1)) && len(inOld) > 0 })
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	moved := open(t, Config{Self: 2, Listener: ln, Peers: peers})
	inMoved := serve(t, moved)
	a.Reach(2, ln.Addr().String())
	a.Send(2, newFrame(1, 16, 2))
	eventually(t, "node 2 is reached where it is now", func() bool { return a.Send(2, newFrame(1, 16, 3)) && len(inMoved) > 0 })
	old.Close()
	for len(inOld) > 0 {
		if n, _ := inOld.next(t); n != 1 {
			t.Errorf("frame %d was sent after the move and went to the old address", n)
		}
	}
	for len(inC)+len(inMoved) > 0 {
		select {
		case x := <-inC:
			x.f.Release()
		case x := <-inMoved:
			x.f.Release()
		}
	}
}

// TestUnwantedPeer checks that such a peer is not dialed until it connects or is wanted.
func TestUnwantedPeer(t *testing.T) {
	lns, addrs := bind(t, 3)
	var asked, wanted atomic.Uint32
	a := open(t, Config{Self: 1, Listener: lns[0], Peers: addrs, Wanted: func(id wire.NodeID) (dial, expected bool) {
		if id == 3 {
			asked.Add(1)
		}
		return uint32(id) == wanted.Load(), false
	}})
	dials := fakePeer(t, lns[2], func(c net.Conn) { c.Close() })
	serve(t, a)
	eventually(t, "several attempts were due", func() bool { return asked.Load() > 2 })
	if dials.Load() > 0 {
		t.Error("node 3 was dialed")
	}
	serve(t, open(t, Config{Self: 2, Listener: lns[1], Peers: map[wire.NodeID]string{1: addrs[1]}}))
	eventually(t, "node 2 is dialed back", func() bool { return a.PeerAddr(2) != "" })
	wanted.Store(3)
	eventually(t, "node 3 is dialed", func() bool { return dials.Load() > 0 })
}

// TestPeerAtOneOfSeveral checks that a peer is found at its third address when the first is dead and the second belongs
// to another node.
func TestPeerAtOneOfSeveral(t *testing.T) {
	lns, addrs := bind(t, 4)
	lns[3].Close()
	a := open(t, Config{Self: 1, Listener: lns[0], Peers: map[wire.NodeID]string{2: addrs[4]}})
	serve(t, a)
	for i, id := range []wire.NodeID{3, 2} {
		serve(t, open(t, Config{Self: id, Listener: lns[1+i], Peers: map[wire.NodeID]string{1: addrs[1]}}))
	}
	a.Reach(2, addrs[4], addrs[2], addrs[3])
	eventually(t, "node 2 is found", func() bool { return a.link(2).state.Load() == linkUp })
}

// TestNameIsLookedUp checks that peers and clients can connect when name resolution takes longer than DialTimeout, and
// that a peer is found again after its name resolves to a new IP address.
func TestNameIsLookedUp(t *testing.T) {
	lns, addrs := bind(t, 2)
	_, port, _ := strings.Cut(addrs[2], ":")
	elsewhere, err := net.Listen("tcp", "127.0.0.2:"+port)
	if err != nil {
		t.Skip("127.0.0.2 is not here: ", err)
	}
	var asked aligned.Int64
	var at atomic.Pointer[netip.Addr]
	move := func(ip string) { a := netip.MustParseAddr(ip); at.Store(&a) }
	move("127.0.0.1")
	limit := 50 * time.Millisecond
	a := open(t, Config{
		Self: 1, Listener: lns[0], Peers: map[wire.NodeID]string{2: "node2.test:" + port}, DialTimeout: limit,
		lookup: func(ctx context.Context, host string) ([]netip.Addr, error) {
			if host != "node2.test" {
				t.Errorf("looks up %q", host)
			}
			asked.Add(1)
			select {
			case <-time.After(3 * limit): // simulate an unresponsive first name server
				return []netip.Addr{*at.Load()}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		},
	})
	serve(t, a)
	eventually(t, "frames do not wait for a slow lookup", func() bool { return asked.Load() > 0 && !a.Send(2, newFrame(1, 16, 1)) })
	first := open(t, Config{Self: 2, Listener: lns[1], Peers: addrs})
	serve(t, first)
	eventually(t, "node 2 is reached", func() bool { return a.link(2).state.Load() == linkUp })
	c, err := ClientConfig{Cluster: testCluster, DialTimeout: limit}.dial(context.Background(), "node2.test:"+port, a.c.lookup,
		func(*ClientConn) ClientHandler { return idle{} })
	if err != nil {
		t.Errorf("a client: %v", err)
	} else {
		c.Close()
		<-c.Done()
	}
	move("127.0.0.2")
	second := open(t, Config{Self: 2, Listener: elsewhere, Peers: addrs})
	serve(t, second)
	first.Close()
	eventually(t, "node 2 is reached where its name leads now", func() bool { return second.Stats().PeersIn == 1 })
}

// idle is a handler that discards all frames.
type idle struct{}

func (idle) Frame(f *wire.Buffer) { f.Release() }
func (idle) Closed(error)         {}
