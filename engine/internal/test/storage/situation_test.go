package storage

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestSituation checks that the handling of a torn log depends on the current membership, not the initial one.
// Otherwise a node whose cluster has grown would be advised to truncate its log, and one that is now alone would wait
// for peers forever.
func TestSituation(t *testing.T) {
	testutil.Slow(t)
	for _, test := range []struct {
		name           string
		initialMembers int
		change         func(c *rig.Cluster)
		node           wire.NodeID // the node whose log is damaged
		want           engine.Situation
		recovers       bool
	}{
		{"one", 1, nil, 1, engine.Situation{Node: 1, Members: ids(1)}, false},
		{"two", 2, nil, 2, engine.Situation{Node: 2, Members: ids(1, 2)}, true},
		{"three", 3, nil, 2, engine.Situation{Node: 2, Members: ids(1, 2, 3)}, true},
		{"five", 5, nil, 5, engine.Situation{Node: 5, Members: ids(1, 2, 3, 4, 5)}, true},
		{"three with a read replica", 3, func(c *rig.Cluster) { c.Must(c.Join(4, paxos.Change{ReadReplica: true})) }, 2,
			engine.Situation{Node: 2, Members: ids(1, 2, 3)}, true},
		{"grown", 1, func(c *rig.Cluster) { c.Must(c.Add(2)); c.Must(c.Add(3)) }, 1,
			engine.Situation{Node: 1, Members: ids(1, 2, 3), Changed: true}, true},
		{"joined", 1, func(c *rig.Cluster) { c.Must(c.Add(2)) }, 2,
			engine.Situation{Node: 2, Members: ids(1, 2), Changed: true}, true},
		{"shrunk", 2, func(c *rig.Cluster) { c.Must(c.Change(paxos.Change{Remove: 2})); c.Stop(2) }, 1,
			engine.Situation{Node: 1, Members: ids(1), Changed: true}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := rig.NewCluster(t, test.initialMembers, true, nil)
			if test.change != nil {
				test.change(c)
			}
			for range 3 { // add records after the change, so that damaging the last one does not hide the change
				c.Propose("acknowledged")
			}
			c.Equal(1) // make sure that the node to be damaged has these slots
			for id := range c.Nodes {
				c.Stop(id)
			}
			test.want.Whole = true
			dir := engine.Config{Dir: filepath.Join(c.Dir, string('0'+rune(test.node)))}
			for _, damaged := range []bool{false, true} {
				if damaged {
					damageTail(c, test.node)
				}
				if s := engine.Examine(dir); s.Node != test.want.Node || s.Changed != test.want.Changed || !s.Whole ||
					!slices.Equal(s.Members, test.want.Members) {
					t.Errorf("damaged %v: %+v, want %+v", damaged, s, test.want)
				}
			}
			if test.node > wire.NodeID(test.initialMembers) {
				return // the test cluster cannot restart a joined node with its own Config
			}
			n, err := c.Open(test.node, false, nil)
			var torn *wal.TornError
			switch {
			case test.recovers && (err != nil || n.Group(1).Status().Suspect == ""):
				t.Errorf("the node did not enter recovery: %v", err)
			case !test.recovers && !errors.As(err, &torn):
				t.Errorf("it is not refused: %v", err)
			}
		})
	}
}

func ids(ids ...wire.NodeID) []wire.NodeID { return ids }
