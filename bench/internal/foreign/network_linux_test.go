package foreign

import (
	"io"
	"net"
	"os"
	"testing"

	"github.com/paxbench/paxbench/bench/proxy"
)

// TestDialerLookup checks how a connection is traced to its process. A mistake would put a node's traffic on another
// node's link, or let it bypass the network.
func TestDialerLookup(t *testing.T) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialed.Close()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	if inode := peerInode(accepted); !ownsSocket(os.Getpid(), inode) || ownsSocket(os.Getppid(), inode) {
		t.Errorf("socket %q was not traced to this process alone", inode)
	}
	if from := (&cluster{}).dialer(accepted); from != -1 {
		t.Errorf("a process that is not a node counts as endpoint %d", from)
	}
	dialed.Close()
	io.Copy(io.Discard, accepted) // wait for the end of the stream
	if from := (&cluster{}).dialer(accepted); from != proxy.Clients {
		t.Errorf("a closed connection counts as endpoint %d", from)
	}
}
