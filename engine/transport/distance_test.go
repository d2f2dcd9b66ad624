package transport

import (
	"bufio"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// distantListener accepts connections on which each answer takes a round trip.
type distantListener struct {
	net.Listener
	roundTrip time.Duration
}

func (l distantListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return distantConn{c, l.roundTrip}, err
}

type distantConn struct {
	net.Conn
	roundTrip time.Duration
}

func (c distantConn) Write(p []byte) (int, error) {
	time.Sleep(c.roundTrip)
	return c.Conn.Write(p)
}

// withCertificate gives c a node certificate from the authority in dir.
func withCertificate(t *testing.T, dir string, c *Config) {
	name := fmt.Sprint("node-", c.Self)
	ca, err := certs.OpenAuthority(dir, time.Hour)
	if err == nil {
		err = ca.Issue(name, certs.Identity{Node: c.Self}, time.Hour)
	}
	if err == nil {
		c.TLS, err = certs.Beside(filepath.Join(dir, name)).Load()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestDistantPeersConnect makes the whole handshake take longer than DialTimeout, and then each of its round trips too.
// Nodes with one fixed timeout would never connect.
func TestDistantPeersConnect(t *testing.T) {
	const roundTrip = 200 * time.Millisecond
	for _, timeout := range []time.Duration{roundTrip * 2, roundTrip * 9 / 10} {
		t.Run(timeout.String(), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			a, b, _, _ := pair(t, func(c *Config) {
				c.Listener, c.DialTimeout = distantListener{c.Listener, roundTrip}, timeout
				c.Standing = func(wire.NodeID, Standing) Standing { return Standing{Details: "x"} }
				c.Admit = func(wire.NodeID, Standing) error { return nil }
				withCertificate(t, dir, c)
			})
			if n := a.Stats().Rejected[RejectGarbage] + b.Stats().Rejected[RejectGarbage]; n != 0 {
				t.Errorf("%d handshakes were counted as garbage", n)
			}
		})
	}
}

// TestUnfinishedTLSIsNotGarbage checks the reason for a TLS handshake that stalls or is abandoned. "garbage" would make
// an operator look for a foreign program instead of a slow network.
func TestUnfinishedTLSIsNotGarbage(t *testing.T) {
	c := Config{Self: 1, FirstBytesTimeout: 100 * time.Millisecond}
	withCertificate(t, t.TempDir(), &c)
	n, _ := hostileNode(t, c)
	const start = "\x16\x03\x01\x02\x00\x01"
	dialRaw(t, n, start)
	dialRaw(t, n, "\x16").Close()
	dialRaw(t, n, start).Close()
	dialRaw(t, n, "\x16\x03\x01\x00\x04\xff\x00\x00\x00")
	eventually(t, "counted", func() bool { s := n.Stats(); return s.RejectedTotal() == 4 })
	if s := n.Stats(); s.Rejected[RejectSilent] != 3 || s.Rejected[RejectGarbage] != 1 {
		t.Errorf("rejected: %v", s.Rejected)
	}
}

// TestLargeFrameOnSlowLink sends a frame that takes a minute at 1 Mbit/s. It must arrive, and be reported meanwhile.
func TestLargeFrameOnSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		sent := copyOf(newFrame(2, 8<<20, 1))
		go func() {
			for p := range slices.Chunk(sent, 12500) {
				time.Sleep(100 * time.Millisecond)
				far.Write(p)
			}
		}()
		reports := 0
		in := input{raw: near, timeout: time.Second, arriving: func(wire.Header) { reports++ }}
		f, _, err := in.frame(bufio.NewReader(&in), wire.FrameMax, peerStep)
		if err != nil {
			t.Fatal(err)
		}
		if f.Release(); reports != len(sent)/12500 {
			t.Errorf("%d reports for %d pieces", reports, len(sent)/12500)
		}
	})
}
