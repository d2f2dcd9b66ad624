package storage

import (
	"encoding/base64"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
)

// When the interval follows the state's size, the log's limit must rise with it, also after a restart. The group would
// otherwise reject commands before a snapshot is due. Nor may the number of segments force an early snapshot.
func TestLogStretches(t *testing.T) {
	if free, _, _ := headroom.DiskSpace(t.TempDir()); free == 0 {
		t.Skip("the free space is unknown on this system")
	}
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
			c.SnapshotBytes = 4 << 10
			c.RetainBytes = 4 << 10
			c.StretchLog = true
			c.Groups = 2
			c.SegmentBytes = 64 << 10
			*rig.Limits(c) = engine.Limits{ApplyBacklog: 16 << 10, Frame: 4 << 10}
		})
		g, random := c.Leader().Group(1), rand.NewChaCha8([32]byte{})
		var cmd string
		for range 100 {
			p := make([]byte, 1500)
			random.Read(p)
			cmd = base64.StdEncoding.EncodeToString(p)
			c.Propose(cmd)
		}
		for range 2 {
			if _, err := g.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
			before, written := g.Metrics().Snapshots, int64(0)
			for ; g.Metrics().Snapshots == before; written += int64(len(cmd)) {
				c.Propose(cmd)
				time.Sleep(10 * time.Millisecond) // lets the monitor look for old segments
			}
			size, limit := rig.Stages(g).Snapshots.Size(), rig.Parts(rig.NodeOf(g)).LogBytesMax
			if written < 3*size/2 || written > 3*size || written < limit {
				t.Errorf("%d bytes between snapshots of %d bytes; the usual limit of the log is %d", written, size, limit)
			}
			c.Stop(1)
			g = c.Start(1).Group(1)
			c.Propose(cmd)
		}
	})
}
