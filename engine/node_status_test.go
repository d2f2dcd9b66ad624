package engine

import (
	"testing"

	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// TestFirstStatusHasDiskSpace checks that a node knows its disk space even if its first status request cannot wait for
// the file system. The status would otherwise omit it, and the metrics would show a full disk.
func TestFirstStatusHasDiskSpace(t *testing.T) {
	ln, dir := testcluster.Listen(t), t.TempDir()
	n, err := Open(Config{Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: ln.Addr().String()}, Listener: ln,
		Dir: dir, Bootstrap: true, SegmentBytes: 1 << 20, NewStateMachine: fake.NewTally, Logger: testcluster.Logger(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	n.fileFacts.asking.Store(true) // another request is still waiting for the file system
	_, _, err = headroom.DiskSpace(dir)
	supported := err == nil
	if s := n.about(nil); (s.DiskFree > 0) != supported || (s.DiskSize > 0) != supported {
		t.Errorf("the node reports %d of %d bytes free; asking the file system gives the error %v", s.DiskFree, s.DiskSize, err)
	}
}
