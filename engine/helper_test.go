package engine

import (
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// The tests of this package need its private names, or count allocations. The other tests of whole clusters are in
// internal/test.

// cluster is a rig.Cluster. These tests cannot import that package, because it imports this one.
type cluster struct {
	*testcluster.Cluster[*Node]
	ClusterSteps
}

// ClusterSteps has the methods of rig.Cluster that these tests use.
type ClusterSteps interface {
	Add(id wire.NodeID) error
	AwaitUUID()
	Equal(g wire.GroupID) (s Status)
	Followers(n *Node) (f []*Node)
	Halt(id wire.NodeID) Config
	Leader() *Node
	LeaderOf(g wire.GroupID) (leader *Node)
	Must(err error)
	OpenSession() (id wire.SessionID)
	Propose(cmd string) string
}

// StartCluster is set by rig_test.go.
var StartCluster func(t testing.TB, size int, tcp bool, config func(*Config)) (*testcluster.Cluster[*Node], ClusterSteps)

func newCluster(t testing.TB, size int, tcp bool, config func(*Config)) *cluster {
	t.Helper()
	nodes, steps := StartCluster(t, size, tcp, config)
	return &cluster{nodes, steps}
}

// commands16 appends a block of count 16-byte commands to f.
func commands16(f *wire.Buffer, id wire.SessionID, first wire.Seq, count int) {
	f.SetBytes(wire.AppendBlockHeader(f.Bytes(), id, first, first, count, count*17))
	var cmd [16]byte
	for range count {
		f.SetBytes(wire.AppendCommand(f.Bytes(), cmd[:]))
	}
}

// silent is a transport that drops every frame.
type silent struct{}

func (silent) Send(_ wire.NodeID, f *wire.Buffer) bool     { f.Release(); return true }
func (silent) Serve(func(wire.NodeID, *wire.Buffer)) error { return nil }
func (silent) Close() error                                { return nil }
func (silent) Stats() transport.Stats                      { return transport.Stats{} }
