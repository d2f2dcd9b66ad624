package enginetest

import (
	"bytes"
	"fmt"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// build is a configure function, with the state machine versions that it sets.
type build struct {
	configure       func(*engine.Config)
	lowest, highest int
}

// firstStep returns the number of steps at the start of a history that the build has retired.
func (b build) firstStep(steps []step) (first int) {
	if steps[0].version >= b.lowest { // every build can migrate the empty state
		return 0
	}
	for first < len(steps) && steps[first].from < b.lowest {
		first++
	}
	return first
}

// Upgrade restarts the given nodes, or all nodes if none is given, one at a time with another build. For those nodes and
// for nodes that are added later, configure replaces the function given to [New]. To roll a node back, pass the earlier
// function again; the test fails if it is too late for that.
//
// The first node that a cluster upgrades replays its log, so the test fails if the new build executes an old command
// differently. Every later node first takes a snapshot if it is running, which the other build must restore.
//
// Upgrade returns once the highest [engine.Config.StateMachineVersion] that all nodes support is in force and saved. It
// does not wait for that during a partition, while a node is down, if a node sets HoldUpgrade, or while typed
// state machines have different declarations.
func (c *Cluster) Upgrade(configure func(*engine.Config), ids ...wire.NodeID) {
	c.t.Helper()
	if c.configure = configure; len(ids) == 0 {
		ids = c.ids()
	}
	for _, id := range ids {
		if c.connected() {
			c.compare() // the node catches up, so that its log or its snapshot has every command
		}
		if c.upgraded && c.nodes.Nodes[id] != nil {
			c.snapshot(id)
		}
		c.builds[id] = build{configure: configure}
		c.upgraded = true
		c.Restart(id)
		c.awaitBuildCheck(id)
	}
	if c.awaitVersion(); c.connected() {
		c.compare()
	}
}

// awaitBuildCheck waits until a node with a typed state machine has accepted its build.
func (c *Cluster) awaitBuildCheck(id wire.NodeID) {
	c.t.Helper()
	if _, typed := c.machines[replica{id, 1}].asTyped(); !typed || !c.connected() {
		return
	}
	testcluster.Eventually(c.t, fmt.Sprintf("node %d is ready", id), func() bool {
		c.checkRunning()
		return c.Node(id).Ready() == nil || c.Node(id).Group(1).Status().Removed
	})
}

// connected reports whether all nodes are running, without a partition.
func (c *Cluster) connected() bool {
	return len(c.cutOff) == 0 && len(c.nodes.Nodes) == len(c.nodes.Members)
}

// awaitVersion waits until every replica has the highest version that all nodes support, if the cluster can rise.
func (c *Cluster) awaitVersion() {
	c.t.Helper()
	want := wire.VersionMax
	for _, n := range c.nodes.Nodes {
		s := n.Group(1).Status()
		want = min(want, s.StateMachineVersionSupported)
		if s.HoldUpgrade || !c.connected() {
			return
		}
	}
	if c.schemasDiffer() {
		return
	}
	for r, m := range c.machines {
		t, typed := m.asTyped()
		if want == 0 && !typed {
			continue
		}
		testcluster.Eventually(c.t, fmt.Sprintf("node %d has state machine version %d", r.node, want), func() bool {
			c.checkRunning()
			recorded := !typed || t.HasSchema()
			s := c.Node(r.node).Group(r.group).Status()
			saved := !s.VersionUnsaved || s.SnapshotError != ""
			inForce := s.StateMachineVersion >= want && recorded && saved
			return inForce || s.Auxiliary || s.Removed
		})
	}
}

// schemasDiffer reports whether two replicas of a typed state machine have different declarations.
func (c *Cluster) schemasDiffer() bool {
	schemas := map[wire.GroupID][]byte{}
	for r, m := range c.machines {
		if t, ok := m.asTyped(); ok {
			if other := schemas[r.group]; other != nil && !bytes.Equal(other, t.Schema()) {
				return true
			}
			schemas[r.group] = t.Schema()
		}
	}
	return false
}

// checkRunning fails the test if a node has stopped by itself, as it does when it refuses its build.
func (c *Cluster) checkRunning() {
	c.t.Helper()
	for id, n := range c.nodes.Nodes {
		if err := n.Err(); err != nil {
			c.t.Fatalf("enginetest: node %d has stopped: %v", id, err)
		}
	}
}
