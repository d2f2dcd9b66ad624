package transport

import (
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// lossyProxy is a TCP proxy that can slow its connections down, or silently discard their data.
type lossyProxy struct {
	addr     string
	accepted atomic.Int32
	deadUpTo [2]atomic.Int32 // per direction: the first n connections stay open but discard all data
	step     atomic.Int32    // if not 0, each connection forwards this many bytes per millisecond
}

// newLossyProxy starts a proxy to the given address.
func newLossyProxy(t *testing.T, to string) *lossyProxy {
	lns, addrs := bind(t, 1)
	p := &lossyProxy{addr: addrs[1]}
	var running sync.WaitGroup
	t.Cleanup(func() { lns[0].Close(); running.Wait() })
	pipe := func(n int32, back int, from, to net.Conn) {
		for buf := make([]byte, 32<<10); ; {
			space := buf
			if step := p.step.Load(); step != 0 {
				time.Sleep(time.Millisecond)
				space = buf[:step]
			}
			k, err := from.Read(space)
			if n > p.deadUpTo[back].Load() {
				if to.Write(buf[:k]); err != nil {
					to.Close()
				}
			}
			if err != nil {
				return
			}
		}
	}
	running.Go(func() {
		for {
			near, err := lns[0].Accept()
			if err != nil {
				return
			}
			defer near.Close()
			if far, err := net.Dial("tcp", to); err == nil {
				defer far.Close()
				n := p.accepted.Add(1)
				running.Go(func() { pipe(n, 0, near, far) })
				running.Go(func() { pipe(n, 1, far, near) })
			}
		}
	})
	return p
}

// proxiedPair returns two nodes, the first of which reaches the second through a lossyProxy. kind is "plain" or "tls".
// The periodic liveness checks are disabled, so that tests can call checkLinks
// themselves and do not depend on timing.
func proxiedPair(t *testing.T, kind string) (a, b *TCP, p *lossyProxy, inB inbox) {
	dir := t.TempDir()
	a, b, inA, inB := pair(t, func(c *Config) {
		c.checkEvery = time.Hour
		if c.Self == 1 {
			p = newLossyProxy(t, c.Peers[2])
			c.Peers = map[wire.NodeID]string{2: p.addr}
		}
		switch name := fmt.Sprint("node-", c.Self); kind {
		case "tls":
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
	})
	t.Cleanup(func() {
		for len(inA) > 0 {
			inA.next(t)
		}
	})
	return a, b, p, inB
}

// TestDeadConnectionIsReplaced makes a proxy lose the data of an idle connection, in either direction, while TCP sees
// no fault. The sender must connect again by itself.
func TestDeadConnectionIsReplaced(t *testing.T) {
	for _, kind := range []string{"plain", "tls"} {
		for back := range 2 {
			t.Run(fmt.Sprint(kind, back), func(t *testing.T) {
				a, b, p, inB := proxiedPair(t, kind)
				p.deadUpTo[back].Store(p.accepted.Load())
				for range lateChecks + 1 {
					a.checkLinks()
				}
				if out, _ := a.linkWorks(2); out {
					t.Error("a dead link is reported as working")
				}
				eventually(t, "a new connection", func() bool {
					a.checkLinks()
					return a.Stats().Connects > 1
				})
				a.Send(2, newFrame(1, 16, 7))
				inB.next(t)
				out, _ := a.linkWorks(2)
				if _, in := b.linkWorks(1); !out || !in {
					t.Errorf("the new connection works for the sender: %v, for the receiver: %v", out, in)
				}
			})
		}
	}
}

// TestChecksRunByThemselves checks that a running transport performs its liveness checks on a timer. The other tests
// call checkLinks directly.
func TestChecksRunByThemselves(t *testing.T) {
	var p *lossyProxy
	a, _, _, _ := pair(t, func(c *Config) {
		if c.checkEvery = 20 * time.Millisecond; c.Self == 1 {
			p = newLossyProxy(t, c.Peers[2])
			c.Peers = map[wire.NodeID]string{2: p.addr}
		}
	})
	p.deadUpTo[0].Store(p.accepted.Load())
	eventually(t, "a new connection", func() bool { return a.Stats().Connects > 1 })
}

// TestReceiverClosesDeadConnection checks that the receiver frees a dead connection that the sender cannot close.
func TestReceiverClosesDeadConnection(t *testing.T) {
	_, b, p, _ := proxiedPair(t, "plain")
	eventually(t, "a connection", func() bool { return b.inbound(1) != nil })
	dead := b.inbound(1)
	p.deadUpTo[0].Store(p.accepted.Load())
	eventually(t, "the connection is closed", func() bool {
		b.checkLinks()
		return b.inbound(1) != dead
	})
}

// TestLiveConnectionStays checks that the liveness check keeps a working connection open. It covers an idle connection,
// and one that is too slow to deliver a frame or even a TLS record between two checks.
func TestLiveConnectionStays(t *testing.T) {
	for _, kind := range []string{"plain", "tls"} {
		a, b, p, inB := proxiedPair(t, kind)
		c := a.link(2).current()
		rounds := func() {
			for range 2 * deadChecks {
				c.pulse.silent.Store(1)
				eventually(t, "a receipt", func() bool {
					b.inbound(1).pulse.silent.Store(1)
					c.pingDue.Store(true)
					a.link(2).slot.arm()
					return c.pulse.silent.Load() == 0
				})
			}
		}
		rounds()
		p.step.Store(1)
		a.Send(2, newFrame(1, 1<<20, 1))
		rounds()
		p.step.Store(0)
		if inB.next(t); a.Stats().Disconnects != 0 {
			t.Errorf("%s: a live connection was closed", kind)
		}
	}
}
