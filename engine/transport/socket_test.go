package transport

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// TestSocketEndsLikeItsConnection checks that socket.Read returns the same errors as package net for EOF, a reset, a
// local close and a timeout. The transport uses these errors to decide which side was at fault.
func TestSocketEndsLikeItsConnection(t *testing.T) {
	if !canTryWrite {
		t.Skip("not on this system")
	}
	for want, end := range map[error]func(here, there *net.TCPConn){
		io.EOF:                 func(_, there *net.TCPConn) { there.Close() },
		syscall.ECONNRESET:     func(_, there *net.TCPConn) { there.SetLinger(0); there.Close() },
		net.ErrClosed:          func(here, _ *net.TCPConn) { here.Close() },
		os.ErrDeadlineExceeded: func(here, _ *net.TCPConn) { here.SetReadDeadline(time.Now()) },
	} {
		t.Run(want.Error(), func(t *testing.T) {
			lns, addrs := bind(t, 1)
			defer lns[0].Close()
			here, err := net.Dial("tcp", addrs[1])
			if err != nil {
				t.Fatal(err)
			}
			defer here.Close()
			there, err := lns[0].Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer there.Close()
			if n, err := socketOf(there).tryWrite([]byte("a")); n != 1 || err != nil {
				t.Fatalf("wrote %d bytes: %v", n, err)
			}
			s, p := socketOf(here), make([]byte, 8)
			if n, err := s.Read(p); string(p[:n]) != "a" || err != nil {
				t.Fatalf("read %q: %v", p[:n], err)
			}
			go end(here.(*net.TCPConn), there.(*net.TCPConn))
			if n, err := s.Read(p); n != 0 || !errors.Is(err, want) || isTimeout(err) != isTimeout(want) {
				t.Errorf("read %d bytes: %v", n, err)
			}
		})
	}
}
