package transport

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// deadConn is a connection that reads from r and ignores read deadlines.
type deadConn struct {
	net.Conn
	r io.Reader
}

func (c deadConn) Read(p []byte) (int, error)      { return c.r.Read(p) }
func (c deadConn) SetReadDeadline(time.Time) error { return nil }

// FuzzOpening checks that readOpening never panics, never accepts an unknown node as a peer, and never reads past the
// introduction.
func FuzzOpening(f *testing.F) {
	good := introduction(testCluster, 2, 1)
	f.Add(good)
	f.Add(edited(good, 8, 2))
	f.Add(edited(good, 11, 0))
	f.Add(good[:30])
	f.Add([]byte(wire.ClientPreamble))
	f.Add([]byte("GET / HTTP/1.1\r\n"))
	f.Add([]byte{0x16, 3, 1, 2, 0, 1, 0, 1})
	f.Fuzz(func(t *testing.T, p []byte) {
		r := bytes.NewReader(p)
		o, err := readOpening(r, testCluster, 1, func(id wire.NodeID) bool { return id == 2 || id == 3 })
		if used := len(p) - r.Len(); used > identitySize {
			t.Fatalf("read %d bytes", used)
		}
		if err != nil {
			return
		}
		if o.peer {
			known := o.from == 2 || o.from == 3 || o.purpose == purposeAsk
			if names := appendNames(nil, testCluster, o.from, 1); !known || !bytes.Equal(p[handshakeSize:namesSize], names) {
				t.Fatalf("took %q for node %d", p, o.from)
			}
		} else if !bytes.HasPrefix(p, []byte(wire.ClientPreamble)) {
			t.Fatalf("took %q for a client", p)
		}
	})
}

// FuzzFrames checks that the frame reader never panics, leaks a buffer or returns bytes that were not sent. Reading one
// byte at a time must give the same result as reading everything at once.
func FuzzFrames(f *testing.F) {
	accept := copyOf(newFrame(2, 300, 1))
	f.Add(accept)
	f.Add(append(bytes.Clone(accept), copyOf(query(testCluster, 3, 5))...))
	f.Add(edited(accept, 24, 255, 255, 255, 255))
	f.Add(edited(accept, 24, 0, 0, 0xb0, 0))
	f.Add(edited(accept, 100, 1))
	f.Add(append([]byte(denial), make([]byte, 24)...))
	f.Fuzz(func(t *testing.T, p []byte) {
		mark := wire.Outstanding()
		whole := readAll(t, bytes.NewReader(p), p)
		if split := readAll(t, &oneByte{p}, p); split != whole {
			t.Fatalf("%d bytes of frames at once, %d one by one", whole, split)
		}
		if wire.Outstanding() != mark {
			t.Fatal("leaked a buffer")
		}
	})
}

// readAll reads frames from r until an error occurs, and returns their total size. It checks each frame against p,
// which must hold the same bytes as r.
func readAll(t *testing.T, r io.Reader, p []byte) (used int) {
	const step = 256
	in := input{raw: deadConn{r: r}, timeout: time.Hour}
	br := bufio.NewReaderSize(&in, readBuffer)
	for {
		f, h, err := in.frame(br, wire.FrameMax, step)
		if err != nil {
			var blame *rejection
			var told *DeniedError
			if err != io.EOF && !errors.As(err, &blame) && !errors.As(err, &told) {
				t.Fatalf("error without a reason: %v", err)
			}
			return used
		}
		if f.Len() != h.Size() || used+f.Len() > len(p) || !bytes.Equal(f.Bytes(), p[used:used+f.Len()]) {
			t.Fatalf("frame of %d bytes at %d is not what was sent", f.Len(), used)
		}
		used += f.Len()
		f.Release()
	}
}

// oneByte is a reader that returns one byte per call.
type oneByte struct{ rest []byte }

func (o *oneByte) Read(p []byte) (int, error) {
	if len(o.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:1], o.rest)
	o.rest = o.rest[n:]
	return n, nil
}

// TestFrameBufferGrowsGradually checks that a frame's buffer at most doubles as bytes arrive, so that a false length in
// a header costs little memory.
func TestFrameBufferGrowsGradually(t *testing.T) {
	for _, size := range []int{100, 5000, 200_000, 3 << 20} {
		want := copyOf(newFrame(2, size, 1))
		for _, step := range []int{128, 4096, peerStep} {
			meter := &growth{rest: want}
			f, err := new(input).readFull(bufio.NewReaderSize(meter, 16), len(want), step)
			if err != nil || !bytes.Equal(f.Bytes(), want) {
				t.Fatalf("size %d, step %d: %v", size, step, err)
			}
			f.Release()
			// bufio passes large reads straight through, so each read's size reveals the free space in the frame's
			// buffer.
			for i, asked := range meter.asked {
				if limit := max(step, meter.given[i]) * 3 / 2; asked > limit+128 {
					t.Errorf("size %d, step %d: asked for %d bytes after %d", size, step, asked, meter.given[i])
				}
			}
		}
	}
}

// growth is a reader that records the size of each read, and how many bytes it had returned before that read.
type growth struct {
	rest         []byte
	total        int
	asked, given []int
}

func (g *growth) Read(p []byte) (int, error) {
	g.asked, g.given = append(g.asked, len(p)), append(g.given, g.total)
	n := copy(p, g.rest)
	g.rest, g.total = g.rest[n:], g.total+n
	return n, nil
}
