package transport

import (
	"testing"

	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

func withBudget(total int64) (c Config) {
	*hidden.In(&c) = budget.New(total, 1)
	return c
}

// TestUploadsShareTheBudget lets many clients send all but the last byte of a large frame. The node must not read them
// all at once, must still read a small frame, and must finish every one in the end.
func TestUploadsShareTheBudget(t *testing.T) {
	const clients, size = 32, 300 << 10
	n, boxes := clientNode(t, withBudget(8<<20))
	large, small := query(testCluster, 1, size), query(testCluster, 2, 10)
	defer large.Release()
	defer small.Release()
	frame := append([]byte(nil), large.Bytes()...)
	finish := make(chan struct{})
	var ends []*box
	for range clients {
		raw := dialRaw(t, n, wire.ClientPreamble)
		ends = append(ends, <-boxes)
		go func() {
			raw.Write(frame[:len(frame)-1])
			<-finish
			raw.Write(frame[len(frame)-1:])
		}()
	}
	eventually(t, "frames overdraw the pool", func() bool { return len(n.uploads.overdraft) == overdraftsMax })
	dialRaw(t, n, wire.ClientPreamble).Write(small.Bytes())
	(<-boxes).next(t)
	if used := n.uploads.memory.Used(); used > clients*size/3 {
		t.Errorf("the node holds %d bytes of unfinished frames", used)
	}
	close(finish)
	for _, end := range ends {
		end.next(t)
	}
	eventually(t, "nothing is charged", func() bool { return n.uploads.memory.Used() == 0 })
}

// TestSlowReaderLeavesRoom checks that a client that reads nothing runs out of room for answers before it is disconnected,
// and before another client does.
func TestSlowReaderLeavesRoom(t *testing.T) {
	const size = 60_000
	n, boxes := clientNode(t, withBudget(budget.Min))
	dialRaw(t, n, wire.ClientPreamble)
	slow := (<-boxes).conn
	for slow.HasRoom(size) {
		if !slow.Send(query(testCluster, 1, size)) {
			t.Fatal("the client was disconnected")
		}
	}
	dialRaw(t, n, wire.ClientPreamble)
	if !(<-boxes).conn.HasRoom(1 << 20) {
		t.Error("another client has no room")
	}
}
