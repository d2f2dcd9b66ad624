package duty_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// The status command cannot tell from the members alone which nodes may stop, or whether one can recover.
func TestHealthHasQuorums(t *testing.T) {
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 3, Accept: 1} })
	r := rig.Parts(c.Nodes[1]).Checkup.Report()
	if fmt.Sprint(r.Quorums) != "[{[1 2 3] 3}]" || !r.NeedsAll {
		t.Errorf("got quorums %v, and NeedsAll %v", r.Quorums, r.NeedsAll)
	}
}

// A stopped peer must show in the report, and must not be confused with the peer that is running.
func TestReportNamesTheStoppedPeer(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	c.Stop(3)
	testcluster.Eventually(t, "only the link to node 3 is broken", func() bool {
		broken := map[wire.NodeID]bool{}
		for _, l := range rig.Parts(c.Nodes[1]).Checkup.Report().Links {
			broken[l.Peer] = l.Error != ""
		}
		return len(broken) == 2 && !broken[2] && broken[3]
	})
}

// sized is a state machine that reports a fixed size.
type sized struct {
	fake.Null
	size api.StateSize
}

func (s *sized) StateSize() api.StateSize { return s.size }

// Sizes add up, but each group has its own quota. An average would hide the group that is about to refuse writes.
func TestQuotaOfTheFullestGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sizes := []api.StateSize{{Bytes: 90, Quota: 100, Keys: 1}, {Bytes: 10, Quota: 100, Keys: 2}, {Bytes: 500, Keys: 4}}
		c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
			c.Groups = len(sizes)
			c.NewStateMachine = func(g wire.GroupID) engine.StateMachine { return &sized{size: sizes[g-1]} }
		})
		c.DoInEveryGroup(1, "a")
		synctest.Wait()
		var metrics measure.List
		rig.Parts(c.Nodes[1]).Checkup.MeasureData(&metrics)
		got := map[string]float64{}
		for _, m := range metrics {
			got[m.Name] = m.Value
		}
		for name, want := range map[string]float64{
			"store_bytes": 600, "store_keys": 7, "store_quota_bytes": 200, "store_quota_used_ratio": 0.9,
		} {
			if got[name] != want {
				t.Errorf("%s is %v, want %v", name, got[name], want)
			}
		}
	})
}
