package transport

import (
	"log/slog"
	"net"
	"testing"
)

// TestHealthyStartWarnsOfNothing checks that normal events at startup log no warnings, which would send an operator
// looking for a fault. It covers nodes that start one by one, a peer that redials, and a health check.
func TestHealthyStartWarnsOfNothing(t *testing.T) {
	var log syncBuffer
	logger := slog.New(slog.NewTextHandler(&log, nil))
	lns, addrs := bind(t, 2)
	defer lns[1].Close()
	go func() { // simulate a peer that is not ready yet
		for {
			raw, err := lns[1].Accept()
			if err != nil {
				return
			}
			raw.Close()
		}
	}()
	first := open(t, Config{Self: 1, Listener: lns[0], Peers: addrs, Logger: logger})
	in := serve(t, first)
	eventually(t, "the first node has called several times", func() bool { return first.Stats().DialErrors > 3 })
	for range 2 { // the second connection replaces the first
		raw, err := net.Dial("tcp", first.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer raw.Close()
		if _, err := raw.Write(introduction(testCluster, 2, 1)); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the peer has called again", func() bool { return first.Stats().Rejected[RejectReplaced] > 0 })
	check, err := net.Dial("tcp", first.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	check.Close()
	eventually(t, "the health check is over", func() bool { return first.Stats().Rejected[RejectSilent] > 0 })
	second := open(t, Config{Self: 2, Addr: "127.0.0.1:0", Peers: addrs, Logger: logger})
	serve(t, second)
	first.Reach(2, second.Addr().String())
	eventually(t, "they are connected", func() bool { return first.Stats().Connects > 0 && second.Stats().Connects > 0 })
	second.Send(1, newFrame(2, 100, 7))
	if number, from := in.next(t); number != 7 || from != 2 {
		t.Errorf("frame %d from %d", number, from)
	}
	if n := log.count("level=WARN") + log.count("level=ERROR") + log.count("unreachable"); n > 0 {
		t.Errorf("%d lines: %s", n, log.b.String())
	}
}
