package netutil

import (
	"net"
	"testing"
)

// TestReservation checks that a node can listen on a reserved port, and that while the node is down the port refuses
// connections and is not handed out to other listeners.
func TestReservation(t *testing.T) {
	r, err := ReservePort()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Release()
	for range 3 { // each round simulates one start and kill of the node
		if c, err := net.Dial("tcp", r.Addr); err == nil {
			c.Close()
			t.Fatalf("%s accepted a connection while no node listens", r.Addr)
		}
		l, err := net.Listen("tcp", r.Addr)
		if err != nil {
			t.Fatalf("the node cannot listen on its reserved port: %v", err)
		}
		c, err := net.Dial("tcp", r.Addr)
		if err != nil {
			t.Fatal(err)
		}
		s, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		s.Close() // close the server side first; its TIME_WAIT must not block the next Listen
		c.Close()
		l.Close()
	}
	for range 200 { // the kernel must never pick the reserved port as an ephemeral port
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if l.Addr().String() == r.Addr {
			t.Fatalf("the reserved port %s was given away", r.Addr)
		}
		l.Close()
	}
}
