package enginetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"runtime"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// Check ends the partition, restarts the nodes that are down, and compares the replicas. It then restarts the last node
// from a snapshot, and compares them again. The test must not be sending commands meanwhile.
func (c *Cluster) Check() {
	c.t.Helper()
	c.Heal()
	for _, id := range c.ids() {
		if c.nodes.Nodes[id] == nil {
			c.Restart(id)
		}
	}
	c.compare()
	runtime.GC() // clears the weak pointers to commands that no state machine has kept
	for _, m := range c.machines {
		m.checkRetained()
	}
	if c.t.Failed() {
		return
	}
	last := slices.Max(c.ids())
	c.snapshot(last)
	c.Restart(last)
	c.compare()
	if c.emptyStores(last) {
		c.Restart(last)
		c.compare()
	}
}

// snapshot makes a running node take a snapshot of each group, if the state machine supports that.
func (c *Cluster) snapshot(id wire.NodeID) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for g := range c.logs {
		if !takesSnapshots(c.machines[replica{id, g}].sm) {
			continue
		}
		if _, err := c.Node(id).Group(g).Snapshot(ctx); err != nil && !errors.Is(err, engine.ErrAuxiliary) {
			c.t.Fatalf("enginetest: snapshot of group %d on node %d: %v", g, id, err)
		}
	}
}

// compare waits until every replica is up to date, and then records its hash and its answers to the latest queries.
func (c *Cluster) compare() {
	c.t.Helper()
	for r, m := range c.machines {
		if s := c.Node(r.node).Group(r.group).Status(); s.Auxiliary || s.Removed {
			continue
		}
		slot := c.Node(c.leader(r.group)).Group(r.group).Status().Applied
		testcluster.Eventually(c.t, fmt.Sprintf("node %d applies slot %d", r.node, slot), func() bool {
			c.checkRunning()
			return c.Node(r.node).Group(r.group).Status().Applied >= slot
		})
		m.probe(c.Node(r.node).Group(r.group), slot)
	}
}

// repeatCommands executes the latest commands again, and compares the replicas.
func (c *Cluster) repeatCommands() {
	if c.t.Failed() {
		return
	}
	for g, log := range c.logs {
		for _, cmd := range log.commands.all() {
			c.call(g, "command", (*engine.Group).Propose, []byte(cmd))
		}
	}
	c.compare()
}

// replay checks each group's history on each type of state machine that has run it. The nodes must have stopped. It
// also runs after a failure, whose cause it may be able to name.
func (c *Cluster) replay(dir string) {
	for _, m := range c.machines {
		if len(m.mu) > 0 {
			return // the state machine hangs, and so might the replay
		}
	}
	replays := 0
	for _, g := range slices.Sorted(maps.Keys(c.logs)) {
		log := c.logs[g]
		seen := map[reflect.Type]bool{nil: true} // an auxiliary node needs no state machine
		for _, id := range slices.Sorted(maps.Keys(c.configs)) {
			m := c.machines[replica{id, g}]
			if m == nil || seen[reflect.TypeOf(m.sm)] || len(log.steps) == 0 {
				continue
			}
			seen[reflect.TypeOf(m.sm)] = true
			r, err := c.newReplay(replica{id, g}, c.builds[id], log.steps, dir)
			if errors.Is(err, errNoBuild) {
				c.t.Logf("enginetest: group %d: snapshots and commits were not checked: %v", g, err)
				continue
			}
			if err != nil {
				c.t.Errorf("enginetest: group %d: the replay of an earlier build fails: %v", g, err)
				return
			}
			replays++
			r.skipsClock = replays > clockChecksMax
			if mistake, skipped := r.check(); mistake != nil {
				c.t.Errorf("enginetest: group %d: %v", g, mistake)
				return
			} else if skipped != nil {
				c.t.Logf("enginetest: group %d: snapshots and commits were not fully checked: %v", g, skipped)
			}
		}
	}
}

var errNoBuild = errors.New("no build supports the first commands")

// newReplay returns a replay of the steps on a build. If the build has retired the first steps, an earlier build executes
// those, and the replay starts from its snapshot.
func (c *Cluster) newReplay(at replica, b build, steps []step, root string) (*replay, error) {
	first := b.firstStep(steps)
	r := &replay{steps: steps[first:], queries: c.logs[at.group].queries.all(), root: root}
	r.create = func(dir string) engine.StateMachine {
		config := c.configs[at.node]
		config.Dir = dir
		b.configure(&config)
		sm := config.NewStateMachine(at.group)
		if t, ok := sm.(upkeep.Typed); ok {
			_ = t.UseBuild(upkeep.Build{Version: b.highest, VersionMin: b.lowest}) // a node has accepted this build
		}
		return sm
	}
	if first == 0 {
		return r, nil
	}
	i := slices.IndexFunc(c.started, func(b build) bool { return b.highest >= steps[first-1].version && b.firstStep(steps) < first })
	if i < 0 {
		return nil, errNoBuild
	}
	earlier, err := c.newReplay(at, c.started[i], steps[:first], root)
	if err != nil {
		return nil, err
	}
	earlier.want = map[replayCall]string{}
	return r, earlier.run(func() {
		earlier.play(len(earlier.steps))
		earlier.commit()
		r.base, err = write(earlier.snapshot())
		earlier.failed("Snapshot.WriteTo", err)
	})
}

// watch returns a state machine that reports everything that sm does to the group's record.
func (c *Cluster) watch(r replica, sm engine.StateMachine) engine.StateMachine {
	if c.logs[r.group] == nil {
		c.logs[r.group] = &observed{t: c.t, group: r.group, outputs: map[input]output{}}
	}
	c.machines[r] = &machine{mu: make(mutex, 1), node: r.node, sm: sm, log: c.logs[r.group]}
	if disk, ok := sm.(engine.DiskStateMachine); ok {
		return diskMachine{c.machines[r], disk}
	}
	if t, ok := c.machines[r].asTyped(); ok {
		return t
	}
	return c.machines[r]
}
