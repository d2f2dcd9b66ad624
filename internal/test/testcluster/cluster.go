// Package testcluster starts the nodes of a cluster in a test's process, stops them, and starts them again.
//
// It does not import package engine, whose own tests use it as well: each test supplies the function that opens a node.
package testcluster

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// Node is an *engine.Node.
type Node interface {
	Close() error
	Err() error
}

// NodeConfig holds the settings that the cluster chooses for one node.
type NodeConfig struct {
	Node      wire.NodeID
	Members   map[wire.NodeID]string
	Dir       string
	Bootstrap bool
	Listener  net.Listener        // if nil, the node listens at its own address
	Transport transport.Transport // nil for TCP
}

// Cluster has real nodes, with real files, over TCP or a network in memory.
type Cluster[N Node] struct {
	T       testing.TB
	Dir     string                      // each node's directory is in it, under the node's id
	Net     *transport.Loopback         // nil for TCP
	Members map[wire.NodeID]string      // the addresses given to each node when it starts
	Nodes   map[wire.NodeID]N           // the running nodes
	Boot    func(NodeConfig) (N, error) // opens a node
}

// New starts nodes 1 to size, over TCP or in memory. They are closed when the test ends.
func New[N Node](t testing.TB, size int, tcp bool, boot func(NodeConfig) (N, error)) *Cluster[N] {
	t.Helper()
	c := &Cluster[N]{T: t, Dir: t.TempDir(), Members: map[wire.NodeID]string{}, Nodes: map[wire.NodeID]N{}, Boot: boot}
	if !tcp {
		c.Net = transport.NewLoopback(1)
	}
	listeners := map[wire.NodeID]net.Listener{}
	for id := wire.NodeID(1); int(id) <= size; id++ {
		c.Members[id] = fmt.Sprintf("node-%d", id)
		if tcp {
			listeners[id] = Listen(t)
			c.Members[id] = listeners[id].Addr().String()
		}
	}
	t.Cleanup(c.Close)
	for id := range c.Members {
		if _, err := c.Open(id, true, listeners[id]); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// Open starts a node, with a listener if it already has one.
func (c *Cluster[N]) Open(id wire.NodeID, bootstrap bool, ln net.Listener) (N, error) {
	s := NodeConfig{Node: id, Members: c.Members, Dir: filepath.Join(c.Dir, fmt.Sprint(id)), Bootstrap: bootstrap,
		Listener: ln}
	if c.Net != nil {
		s.Transport = c.Net.Node(id)
	}
	n, err := c.Boot(s)
	if err == nil {
		c.Nodes[id] = n
	}
	return n, err
}

// Start starts a node that was stopped.
func (c *Cluster[N]) Start(id wire.NodeID) N {
	c.T.Helper()
	n, err := c.Open(id, false, nil)
	if err != nil {
		c.T.Fatalf("start node %d: %v", id, err)
	}
	return n
}

// Stop closes a node.
func (c *Cluster[N]) Stop(id wire.NodeID) {
	c.T.Helper()
	if err := c.Nodes[id].Close(); err != nil {
		c.T.Fatalf("close node %d: %v", id, err)
	}
	delete(c.Nodes, id)
}

// Close closes all running nodes. It ignores the error of a node that has already failed.
func (c *Cluster[N]) Close() {
	for id, n := range maps.Clone(c.Nodes) {
		if err := n.Close(); err != nil && n.Err() == nil {
			c.T.Errorf("close node %d: %v", id, err)
		}
		delete(c.Nodes, id)
	}
}

// Listen returns a listener on a free port of this machine.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

// Eventually polls until cond is true. It fails the test after half a minute.
func Eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for !cond() {
		if time.Now().After(deadline) {
			t.Fatalf("never happened: %s", what)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// CheckReleased fails the test if it leaves buffers behind. Call it before New: the check then runs after the nodes are
// closed. The count covers the whole process, so the test must not be parallel.
func CheckReleased(t testing.TB) {
	t.Setenv("TEST_COUNTS_BUFFERS", "1") // panics in a parallel test
	held := wire.Outstanding()
	t.Cleanup(func() {
		// Frames in flight in a socket or to a closed client are released a moment later.
		Eventually(t, "every buffer is released", func() bool { return wire.Outstanding() == held })
	})
}

// Logger returns a logger whose output is shown only if the test fails.
func Logger(t testing.TB) *slog.Logger {
	l := &lines{}
	t.Cleanup(func() {
		if t.Failed() {
			l.mu.Lock()
			t.Output().Write(l.buf.Bytes())
			l.mu.Unlock()
		}
	})
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

type lines struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}
