package transport

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// syncBuffer is a log buffer that is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) count(what string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(s.b.String(), what)
}

// TestClientsLeaveFilesForOthers checks that clients cannot use up the descriptors that the node needs for its log and
// its peers. Each rejected client must learn the reason, and the log must get only one line for all of them.
func TestClientsLeaveFilesForOthers(t *testing.T) {
	var log syncBuffer
	lns, addrs := bind(t, 2)
	n := open(t, Config{Self: 1, Listener: lns[0], Peers: addrs, FilesKept: 10,
		Logger: slog.New(slog.NewTextHandler(&log, nil))})
	n.ServeClients(func(c *ClientConn) ClientHandler { return &echo{c} })
	marker, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer marker.Close()
	// Each client uses two descriptors, because both ends are in this process. About 20 clients fit in the 60
	// descriptors before the reserved range starts.
	limit := fileNumber(marker) + 60
	n.fileLimit = func() int { return limit }
	in := serve(t, n)
	served, refused := 0, 0
	for range 40 {
		b := dialBox(t, n.Addr().String(), ClientConfig{})
		b.conn.Send(query(testCluster, 1, 10))
		select {
		case f := <-b.frames:
			f.Release()
			served++
		case err := <-b.closed:
			var denied *DeniedError
			if !errors.As(err, &denied) || denied.Reason != RejectFiles ||
				!strings.Contains(err.Error(), "limit of open files") {
				t.Fatalf("client %d: %v", served+refused+1, err)
			}
			refused++
		}
	}
	if served < 5 || refused < 5 {
		t.Errorf("%d clients served, %d refused", served, refused)
	}
	n.mu.Lock()
	for c := range n.clients {
		if fd := fileNumber(c.raw); fd >= limit-10-undecidedFiles {
			t.Errorf("a client has descriptor %d, the limit is %d", fd, limit)
		}
	}
	n.mu.Unlock()
	if lines := log.count("turned away"); lines != 1 {
		t.Errorf("%d lines for %d clients", lines, refused)
	}
	peer := open(t, Config{Self: 2, Listener: lns[1], Peers: addrs})
	if err := peer.Serve(discard); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the peer is connected", func() bool { return peer.Stats().Connects > 0 })
	peer.Send(1, newFrame(2, 100, 7))
	if number, from := in.next(t); number != 7 || from != 2 {
		t.Errorf("frame %d from %d", number, from)
	}
}

// TestRefusalForFilesIsKnownToEarlierBuilds checks that RejectFiles is encoded so that older clients read it as
// RejectTotal instead of as a corrupt frame.
func TestRefusalForFilesIsKnownToEarlierBuilds(t *testing.T) {
	ours, theirs := net.Pipe()
	go deny(ours, RejectFiles)
	p := make([]byte, wire.HeaderSize)
	if _, err := theirs.Read(p); err != nil {
		t.Fatal(err)
	}
	theirs.Close()
	if p[len(denial)] != byte(RejectTotal) {
		t.Errorf("reason %d", p[len(denial)])
	}
	var denied1 *DeniedError
	if err := denied(p); !errors.As(err, &denied1) || denied1.Reason != RejectFiles {
		t.Errorf("%v", err)
	}
}
