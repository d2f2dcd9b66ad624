package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// TestLongPathFills checks that a connection can have many megabytes in flight. With a fixed window, a fast and long
// link would stay mostly empty, and the system under test would be blamed. Here nothing arrives, so all is in flight.
func TestLongPathFills(t *testing.T) {
	for _, n := range []Network{{}, {Bandwidth: 1e9}} {
		r := newShapedRig(t, n, echo)
		c := r.dial()
		send(t, c, "?")
		expect(t, c, "?")
		r.forth.Set(Conditions{Latency: time.Hour})
		if sent, err := c.Write(make([]byte, 48<<20)); err != nil { // more than the kernel's buffers hold
			t.Errorf("%+v: the path took only %d bytes: %v", n, sent, err)
		}
	}
}

// TestBackPressure checks that a slow link stops its sender early. Megabytes in the proxy or in the kernel would delay
// every later message by minutes. A slow machine only makes the sender write less.
func TestBackPressure(t *testing.T) {
	// Linux remembers packet reordering between two addresses, and enlarges later send buffers. So the senders use
	// an address that no heavy load shares. Other systems may have only one loopback address.
	host := loopback
	if runtime.GOOS == "linux" {
		host = "127.0.2.1"
	}
	accepted := make(chan *net.TCPConn, 1)
	release := make(chan struct{})
	defer close(release)
	r := newRigAt(t, host, Network{Bandwidth: 1000}, func(c *net.TCPConn) {
		accepted <- c
		<-release
	})
	for name, c := range map[string]*net.TCPConn{"dialer": r.dial(), "listener": <-accepted} {
		c.SetWriteDeadline(time.Now().Add(quietPeriod))
		if n, err := c.Write(make([]byte, 8<<20)); n > 1<<20 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the %s wrote %d bytes to a link of 1,000 bytes/s: %v", name, n, err)
		}
	}
}

// TestConnectionsTakeTurns checks that a short message does not wait for another connection's bulk data, which would
// take more than a minute.
func TestConnectionsTakeTurns(t *testing.T) {
	r := newShapedRig(t, Network{Bandwidth: 100_000}, echo)
	bulk := r.dial()
	go bulk.Write(make([]byte, 16<<20)) // ends when the connection is closed
	if _, err := io.ReadFull(bulk, make([]byte, 2000)); err != nil {
		t.Fatal(err)
	}
	c := r.dial()
	send(t, c, "heartbeat")
	expect(t, c, "heartbeat")
}

// TestRateAndDelay keeps a path full for a second of virtual time. An error in its arithmetic would falsify every
// figure that is measured on a shaped network.
func TestRateAndDelay(t *testing.T) {
	for _, bandwidth := range []int64{1e6 / 8, 1e8 / 8, 1e9 / 8} {
		synctest.Test(t, func(t *testing.T) {
			p := Network{Bandwidth: bandwidth, RTT: 50 * time.Millisecond}.newPath()
			now, _ := p.look()
			if _, arrival := p.transmit(0, nil); time.Until(arrival) != 25*time.Millisecond {
				t.Errorf("the idle path takes %s", time.Until(arrival))
			}
			begun := time.Now()
			for time.Since(begun) < time.Second {
				admitted, _ := p.transmit(now.chunkBytes(), nil)
				time.Sleep(max(time.Until(admitted), 0))
			}
			if share := float64(p.Sent()) / float64(now.bytesIn(time.Since(begun))); share < 0.999 || share > 1.001 {
				t.Errorf("the path sent %g times its %d bytes/s", share, bandwidth)
			}
			if _, arrival := p.transmit(0, nil); time.Until(arrival) != 25*time.Millisecond+queueTime {
				t.Errorf("the full path takes %s", time.Until(arrival))
			}
		})
	}
}

// TestFaultsOnNetwork checks that a fault never improves a link, that healing restores the network instead of removing
// its limits, and that the clients are not shaped.
func TestFaultsOnNetwork(t *testing.T) {
	m, err := Network{Bandwidth: 1000, RTT: 10}.NewMesh([]string{listen(t, echo), listen(t, echo)}, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	check := func(from, to int, want Conditions) {
		t.Helper()
		if got, _ := m.Path(from, to).look(); got != want {
			t.Errorf("from %d to %d: %+v, want %+v", from, to, got, want)
		}
	}
	m.Path(1, 2).Set(Conditions{Latency: 2, Bandwidth: 2000})
	m.Path(2, 1).Set(Conditions{Cut: Hold, Bandwidth: 500})
	check(1, 2, Conditions{Latency: 7, Bandwidth: 1000})
	check(2, 1, Conditions{Cut: Hold, Latency: 5, Bandwidth: 500})
	m.Heal()
	check(1, 2, Conditions{Latency: 5, Bandwidth: 1000})
	check(2, 1, Conditions{Latency: 5, Bandwidth: 1000})
	check(Clients, 1, Conditions{})
	check(1, Clients, Conditions{})
}

// TestRoundTrip checks that the measured round trip includes both directions. A slow machine only lengthens it.
func TestRoundTrip(t *testing.T) {
	n := Network{RTT: 20 * time.Millisecond, Bandwidth: 1e6}
	var got time.Duration
	for length := 300 * time.Millisecond; got == 0 && length < time.Minute; length *= 2 {
		ctx, cancel := context.WithTimeout(t.Context(), length)
		got = n.RoundTrip(ctx)
		cancel()
	}
	if got < n.RTT {
		t.Errorf("got %s, want at least %s", got, n.RTT)
	}
}
