package transport

import (
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/paxbench/paxbench/wire"
)

const testCluster wire.ClusterID = 0xc1

// TestMain fails if a test leaks a goroutine. It ignores the goroutines that fastrpc cannot stop: one global clock
// goroutine, and two for each fastrpc.Client.
func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("github.com/valyala/fastrpc.init.0.func1"),
		goleak.IgnoreAnyFunction("github.com/valyala/fastrpc.(*Client).init.func1"),
		goleak.IgnoreAnyFunction("github.com/valyala/fastrpc.(*Client).worker"),
	)
}

var quiet = slog.New(slog.NewTextHandler(io.Discard, nil))

// newFrame returns an Accept frame for the given slot number. Its payload is size bytes (at least 16) of filler,
// because the transport does not inspect payloads.
func newFrame(from wire.NodeID, size int, number uint64) *wire.Buffer {
	f := wire.NewAccept(size)
	p := f.Extend(size)
	for i := range p {
		p[i] = byte(number) + byte(i)
	}
	wire.SealAccept(f, testCluster, 1, from, wire.NewBallot(1, from), wire.Slot(number), 0)
	return f
}

// numberOf returns the slot number of a frame made by newFrame.
func numberOf(f *wire.Buffer) uint64 {
	return binary.LittleEndian.Uint64(f.Bytes()[wire.HeaderSize+8:])
}

// query returns a client frame with a body of size bytes.
func query(c wire.ClusterID, request uint64, size int) *wire.Buffer {
	f := wire.Get(wire.HeaderSize + 16 + size)
	wire.AppendQuery(f, c, 1, &wire.Query{Request: request, Body: make([]byte, size)})
	return f
}

func requestOf(f *wire.Buffer) uint64 {
	return binary.LittleEndian.Uint64(f.Bytes()[wire.HeaderSize:])
}

// bind returns n listeners on free ports, and their addresses keyed by node IDs 1 to n.
func bind(tb testing.TB, n int) ([]net.Listener, map[wire.NodeID]string) {
	tb.Helper()
	lns, addrs := make([]net.Listener, n), make(map[wire.NodeID]string)
	for i := range lns {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			tb.Fatal(err)
		}
		lns[i], addrs[wire.NodeID(i+1)] = ln, ln.Addr().String()
	}
	return lns, addrs
}

// open creates a transport that is closed when the test ends.
func open(tb testing.TB, c Config) *TCP {
	tb.Helper()
	if c.Cluster == 0 {
		c.Cluster = testCluster
	}
	if c.Logger == nil {
		c.Logger = quiet
	}
	t, err := Listen(c)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { t.Close() })
	return t
}

// inbox collects the frames that a node receives.
type inbox chan arrival

type arrival struct {
	from wire.NodeID
	f    *wire.Buffer
}

func (in inbox) handle(from wire.NodeID, f *wire.Buffer) { in <- arrival{from, f} }

// next waits for a frame, releases it, and returns its number and sender.
func (in inbox) next(tb testing.TB) (number uint64, from wire.NodeID) {
	tb.Helper()
	select {
	case a := <-in:
		defer a.f.Release()
		return numberOf(a.f), a.from
	case <-time.After(10 * time.Second):
		tb.Fatal("no frame arrives")
		return 0, 0
	}
}

func serve(tb testing.TB, t Transport) inbox {
	tb.Helper()
	in := make(inbox, 1<<16)
	if err := t.Serve(in.handle); err != nil {
		tb.Fatal(err)
	}
	return in
}

// discard is a handler that releases every frame.
func discard(_ wire.NodeID, f *wire.Buffer) { f.Release() }

// eventually polls until cond is true, and fails the test after ten seconds.
func eventually(tb testing.TB, what string, cond func() bool) {
	tb.Helper()
	for limit := time.Now().Add(10 * time.Second); !cond(); time.Sleep(time.Millisecond) {
		if time.Now().After(limit) {
			tb.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// noneOutstanding fails the test if a buffer has leaked. It waits for the number of buffers in use (wire.Outstanding)
// to return to the given earlier value.
func noneOutstanding(tb testing.TB, mark int64) {
	tb.Helper()
	eventually(tb, "all buffers released", func() bool { return wire.Outstanding() == mark })
}

// pair returns two connected nodes and their inboxes.
func pair(tb testing.TB, adjust func(*Config)) (a, b *TCP, inA, inB inbox) {
	tb.Helper()
	lns, addrs := bind(tb, 2)
	nodes := make([]*TCP, 2)
	for i := range nodes {
		c := Config{Self: wire.NodeID(i + 1), Listener: lns[i], Peers: addrs}
		if adjust != nil {
			adjust(&c)
		}
		nodes[i] = open(tb, c)
	}
	a, b = nodes[0], nodes[1]
	inA, inB = serve(tb, a), serve(tb, b)
	eventually(tb, "both connected", func() bool { return a.Stats().Connects > 0 && b.Stats().Connects > 0 })
	return a, b, inA, inB
}

// introduction returns the first bytes that a peer sends.
func introduction(c wire.ClusterID, from, to wire.NodeID) []byte {
	return appendIdentity(nil, purposeConnect, c, from, to, Standing{Life: 1})
}

// acceptance returns the bytes with which node 2 accepts node 1.
func acceptance() []byte {
	answer := handshakeBytes()
	return append(appendIdentity(nil, purposeAnswer, testCluster, 2, 1, Standing{Life: 2}), answer[:]...)
}
