package transport

import (
	"net"
	"testing"

	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// TestPeerGone checks that PeerGone reports a peer that exits. The report lets followers replace a dead leader without
// waiting for the election timeout. PeerGone must not report a peer that has never started, because that would cause
// needless elections.
func TestPeerGone(t *testing.T) {
	lns, addrs := bind(t, 3)
	lns[2].Close() // node 3 never starts
	gone := make(chan wire.NodeID, 100)
	a := open(t, Config{Self: 1, Listener: lns[0], Peers: addrs, PeerGone: func(id wire.NodeID) { gone <- id }})
	b := open(t, Config{Self: 2, Listener: lns[1], Peers: addrs})
	a.Serve(discard)
	b.Serve(discard)
	eventually(t, "connected", func() bool { return a.link(2).state.Load() == linkUp })
	eventually(t, "refused", func() bool { return a.count.dialErrors.Load() > 0 })
	if len(gone) > 0 {
		t.Fatalf("node %d was reported gone, but no node has exited", <-gone)
	}
	b.Close()
	if id := <-gone; id != 2 {
		t.Fatalf("node %d is reported, it was 2 that ended", id)
	}
	a.Close()
	for len(gone) > 0 {
		if id := <-gone; id != 2 {
			t.Fatalf("node %d is reported, it was 2 that ended", id)
		}
	}
}

// TestPeerGoneAfterReset checks that PeerGone is called even if the first reconnect is reset instead of refused. This
// happens when a killed process loses its connections shortly before its listening port.
func TestPeerGoneAfterReset(t *testing.T) {
	lns, addrs := bind(t, 2)
	gone := make(chan wire.NodeID, 100)
	a := open(t, Config{Self: 1, Listener: lns[0], Peers: addrs, PeerGone: func(id wire.NodeID) { gone <- id }})
	a.Serve(discard)
	port := &dyingPort{Listener: lns[1]}
	b := open(t, Config{Self: 2, Listener: port, Peers: addrs})
	b.Serve(discard)
	eventually(t, "connected", func() bool { return a.link(2).slot.conn.Load() != nil })
	port.dying.Store(true)
	a.link(2).slot.conn.Load().raw.Close() // break the connection; the next one is accepted and then closed
	eventually(t, "another connection was reset", func() bool { return a.count.dialErrors.Load() > 0 })
	if len(gone) > 0 {
		t.Fatalf("node %d is reported while its port is open", <-gone)
	}
	b.Close()
	if id := <-gone; id != 2 {
		t.Fatalf("node %d is reported, it was 2 that ended", id)
	}
}

// TestDialState checks that only a closed port counts as refused. A starting node does not wait for such a peer, so it would
// otherwise miss a witness.
func TestDialState(t *testing.T) {
	lns, addrs := bind(t, 2)
	port := &dyingPort{Listener: lns[1]}
	port.dying.Store(true)
	a := open(t, Config{Self: 1, Listener: lns[0], Peers: addrs})
	b := open(t, Config{Self: 2, Listener: port, Peers: addrs})
	becomes := func(what string, s wire.DialState) {
		eventually(t, what, func() bool { return hidden.In(a).DialState(2) == s })
	}
	becomes("unknown", wire.DialUnknown)
	a.Serve(discard)
	b.Serve(discard)
	becomes("failed", wire.DialFailed)
	port.dying.Store(false)
	becomes("connected", wire.DialConnected)
	b.Close()
	becomes("refused", wire.DialRefused)

	r := route{addrs: []string{"old", "new"}}
	for i, refused := range []bool{true, false, true, true} {
		if got := r.failed(refused); (got == wire.DialRefused) != (i == 3) {
			t.Errorf("attempt %d at two addresses: state %d", i, got)
		}
	}
}

// dyingPort is a listener that, once dying is set, closes each connection right after accepting it.
type dyingPort struct {
	net.Listener
	dying atomic.Bool
}

func (p *dyingPort) Accept() (net.Conn, error) {
	for {
		c, err := p.Listener.Accept()
		if err != nil || !p.dying.Load() {
			return c, err
		}
		c.Close()
	}
}
