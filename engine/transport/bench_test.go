package transport

import (
	"context"
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// benchPair returns two connected nodes that use the given handlers.
func benchPair(b *testing.B, hA, hB func(wire.NodeID, *wire.Buffer)) (*TCP, *TCP) {
	lns, addrs := bind(b, 2)
	x := open(b, Config{Self: 1, Listener: lns[0], Peers: addrs})
	y := open(b, Config{Self: 2, Listener: lns[1], Peers: addrs})
	for t, h := range map[*TCP]func(wire.NodeID, *wire.Buffer){x: hA, y: hB} {
		if err := t.Serve(h); err != nil {
			b.Fatal(err)
		}
	}
	eventually(b, "both connected", func() bool { return x.Stats().Connects > 0 && y.Stats().Connects > 0 })
	return x, y
}

// BenchmarkOneWay measures the throughput from node 1 to node 2, with a bounded number of frames in flight. Both ends
// run in this process, so the result includes the CPU time of both.
func BenchmarkOneWay(b *testing.B) {
	for _, size := range []int{64, 1 << 10, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprintf("%dB", size), func(b *testing.B) {
			window := int64(max(16, min(1024, 8<<20/size)))
			var received aligned.Int64
			space := make(chan struct{}, 1)
			x, _ := benchPair(b, discard, func(_ wire.NodeID, f *wire.Buffer) {
				f.Release()
				if received.Add(1)%(window/4) == 0 {
					select {
					case space <- struct{}{}:
					default:
					}
				}
			})
			f := newFrame(1, size, 1)
			defer f.Release()
			b.SetBytes(int64(f.Len()))
			b.ReportAllocs()
			b.ResetTimer()
			for i := range int64(b.N) {
				for i-received.Load() >= window {
					<-space
				}
				if !x.Send(2, f.Retain()) {
					b.Fatal("dropped")
				}
			}
			for received.Load() < int64(b.N) {
				select {
				case <-space:
				default:
				}
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "frames/s")
		})
	}
}

// BenchmarkPingPong measures the round-trip time between two peers, one frame at a time.
func BenchmarkPingPong(b *testing.B) {
	back := make(chan struct{}, 1)
	var y *TCP
	ready := make(chan struct{})
	pong := newFrame(2, 64, 1)
	defer pong.Release()
	x, yy := benchPair(b, func(_ wire.NodeID, f *wire.Buffer) {
		f.Release()
		back <- struct{}{}
	}, func(_ wire.NodeID, f *wire.Buffer) {
		<-ready
		f.Release()
		y.Send(1, pong.Retain())
	})
	y = yy
	close(ready)
	ping := newFrame(1, 64, 1)
	defer ping.Release()
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		x.Send(2, ping.Retain())
		<-back
	}
}

// BenchmarkClient measures a client that sends 64-byte queries to an echoing node, with 1 or 256 in flight.
func BenchmarkClient(b *testing.B) {
	for _, window := range []int{1, 256} {
		b.Run(fmt.Sprintf("inflight=%d", window), func(b *testing.B) {
			n := open(b, Config{Self: 1, Addr: "127.0.0.1:0"})
			n.ServeClients(func(c *ClientConn) ClientHandler { return &echo{conn: c} })
			if err := n.Serve(discard); err != nil {
				b.Fatal(err)
			}
			space := make(chan struct{}, window)
			c, err := DialClient(context.Background(), n.Addr().String(), ClientConfig{Cluster: testCluster},
				func(*ClientConn) ClientHandler {
					return frameFunc(func(f *wire.Buffer) {
						f.Release()
						<-space
					})
				})
			if err != nil {
				b.Fatal(err)
			}
			defer func() { c.Close(); <-c.Done() }()
			f := query(testCluster, 1, 64)
			defer f.Release()
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N {
				space <- struct{}{}
				c.Send(f.Retain())
			}
			for range window {
				space <- struct{}{}
			}
		})
	}
}

// BenchmarkLoopback measures one-way sends over a Loopback without faults.
func BenchmarkLoopback(b *testing.B) {
	l := NewLoopback(1)
	defer l.Close()
	x, y := l.Node(1), l.Node(2)
	var received aligned.Int64
	y.Serve(func(_ wire.NodeID, f *wire.Buffer) {
		f.Release()
		received.Add(1)
	})
	f := newFrame(1, 64, 1)
	defer f.Release()
	b.ReportAllocs()
	b.ResetTimer()
	for i := range int64(b.N) {
		for !x.Send(2, f.Retain()) || i-received.Load() > 1024 {
		}
	}
}
