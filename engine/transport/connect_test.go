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

func listen(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return ln
}
