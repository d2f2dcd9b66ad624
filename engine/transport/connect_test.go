package transport

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"
)

// TestConnectRefusesItself checks that connect rejects a socket that has connected to itself, and frees the port.
func TestConnectRefusesItself(t *testing.T) {
	ln := listen(t)
	addr := ln.Addr().(*net.TCPAddr)
	ln.Close()
	// Force the source port to equal the target port, as the kernel may do by chance.
	d := net.Dialer{LocalAddr: addr, Control: controlSocket(time.Second)}
	if c, err := connect(context.Background(), &d, addr.String()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("connected: %v, %v", c, err)
	}
	again, err := net.Listen("tcp", addr.String())
	if err != nil {
		t.Fatalf("the node cannot have its port back: %v", err)
	}
	again.Close()
}

// TestConnectionsHoldNoPort checks that a node can listen on a port that an outgoing connection uses, or recently used,
// as its source port. This matters because the kernel may pick a stopped node's port as a source port, and that node
// must still be able to restart.
func TestConnectionsHoldNoPort(t *testing.T) {
	ln := listen(t)
	defer ln.Close()
	// Without LocalAddr, the kernel may pick a source port that another program's connection uses too.
	d := net.Dialer{Control: controlSocket(time.Second), LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	c, err := connect(context.Background(), &d, ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"while the connection lives", "after it"} {
		node, err := net.Listen("tcp", c.LocalAddr().String())
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		node.Close()
		c.Close()
	}
}

func listen(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return ln
}
