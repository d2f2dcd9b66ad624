//go:build !race

package transport

import (
	"context"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// These tests are excluded under the race detector, which empties pools at random.

// TestPeerFramesDoNotAllocate checks that sending and receiving a peer frame allocates nothing. At a million commands
// per second, per-frame garbage would cost significant CPU time. Both ends run in this process, so one count covers
// both.
func TestPeerFramesDoNotAllocate(t *testing.T) {
	for name, size := range map[string]int{"small": 64, "large": 100_000} {
		t.Run(name, func(t *testing.T) {
			lns, addrs := bind(t, 2)
			a := open(t, Config{Self: 1, Listener: lns[0], Peers: addrs})
			b := open(t, Config{Self: 2, Listener: lns[1], Peers: addrs})
			arrived := make(chan struct{}, 64)
			a.Serve(discard)
			b.Serve(func(_ wire.NodeID, f *wire.Buffer) {
				f.Release()
				arrived <- struct{}{}
			})
			eventually(t, "connected", func() bool { return a.link(2).state.Load() == linkUp })
			f := newFrame(1, size, 1)
			defer f.Release()
			const burst = 4
			allocs := testing.AllocsPerRun(2000, func() {
				for range burst {
					a.Send(2, f.Retain())
				}
				for range burst {
					<-arrived
				}
			})
			// AllocsPerRun rounds down, so a rare refill of a sync.Pool after a garbage collection does not count. One
			// allocation per frame would still be detected.
			if allocs >= 1 {
				t.Errorf("%v allocations for %d frames", allocs, burst)
			}
		})
	}
}

// TestClientFramesDoNotAllocate checks that a client's request and its answer allocate nothing at either end.
func TestClientFramesDoNotAllocate(t *testing.T) {
	n := open(t, Config{Self: 1, Addr: "127.0.0.1:0"})
	n.ServeClients(func(c *ClientConn) ClientHandler { return &echo{conn: c} })
	n.Serve(discard)
	arrived := make(chan struct{}, 64)
	c, err := DialClient(context.Background(), n.Addr().String(), ClientConfig{Cluster: testCluster},
		func(*ClientConn) ClientHandler {
			return frameFunc(func(f *wire.Buffer) {
				f.Release()
				arrived <- struct{}{}
			})
		})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { c.Close(); <-c.Done() }()
	for _, size := range []int{64, 50_000} {
		f := query(testCluster, 1, size)
		const burst = 4
		allocs := testing.AllocsPerRun(2000, func() {
			for range burst {
				c.Send(f.Retain())
			}
			for range burst {
				<-arrived
			}
		})
		f.Release()
		if allocs >= 1 {
			t.Errorf("%v allocations for %d requests of %d bytes and their answers", allocs, burst, size)
		}
	}
}

// TestLoopbackDoesNotAllocate checks that sending a frame over a Loopback allocates nothing.
func TestLoopbackDoesNotAllocate(t *testing.T) {
	l := NewLoopback(1)
	defer l.Close()
	a, b := l.Node(1), l.Node(2)
	arrived := make(chan struct{}, 1)
	b.Serve(func(_ wire.NodeID, f *wire.Buffer) {
		f.Release()
		arrived <- struct{}{}
	})
	f := newFrame(1, 64, 1)
	defer f.Release()
	if allocs := testing.AllocsPerRun(2000, func() {
		a.Send(2, f.Retain())
		<-arrived
	}); allocs >= 1 {
		t.Errorf("%v allocations for a frame", allocs)
	}
}
