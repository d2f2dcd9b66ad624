package storage

import (
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/enginetest"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// A node that starts from a snapshot, a checkpoint or a peer's snapshot must go on with the log checksum. Without it, the
// node would not notice a wrong value until the checksum restarts. Each snapshot shows the checksum that its node had.
func TestLogChecksumSurvivesSnapshots(t *testing.T) {
	testutil.Long(t)
	for name, machine := range map[string]func() engine.StateMachine{
		"memory": func() engine.StateMachine { return kv.New() },
		"disk":   func() engine.StateMachine { return diskkv.New() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dirs := map[wire.NodeID]string{}
				var cluster wire.ClusterID
				c := enginetest.New(t, 3, func(c *engine.Config) {
					dirs[c.Node], cluster = c.Dir, c.Cluster
					c.SnapshotBytes, c.RetainBytes = 32<<10, 32<<10
					c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return machine() }
				})
				compare := func(after string) {
					t.Helper()
					c.Do(kv.AppendPut(nil, []byte("k"), nil))
					seen := map[snapshot.Meta]bool{}
					for id, dir := range dirs {
						g := c.Node(id).Group(1)
						if err := g.ReadBarrier(t.Context()); err != nil {
							t.Fatal(err)
						}
						if _, err := g.Snapshot(t.Context()); err != nil {
							t.Fatal(err)
						}
						f, err := snapshot.Latest(nil, filepath.Join(dir, "snap"), cluster, 1)
						if err != nil {
							t.Fatal(err)
						}
						if seen[snapshot.Meta{Slot: f.Meta.Slot, Checksum: f.Meta.Checksum}] = true; f.Meta.Checksum == 0 {
							t.Errorf("after %s, node %d has no log checksum", after, id)
						}
					}
					if len(seen) != 1 {
						t.Errorf("after %s, the snapshots differ: %v", after, seen)
					}
				}
				compare("the first start")
				for id := range dirs {
					c.Restart(id)
				}
				compare("a restart")
				away := c.Leader()%3 + 1
				c.Crash(away)
				for range 100 {
					c.Do(kv.AppendPut(nil, []byte("k"), make([]byte, 4<<10)))
				}
				c.Restart(away)
				compare("a transfer")
				if synctest.Wait(); c.Node(away).Group(1).Metrics().SnapInstalls == 0 {
					t.Error("no snapshot was transferred")
				}
			})
		})
	}
}
