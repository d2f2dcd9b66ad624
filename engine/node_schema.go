package engine

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// useBuild completes b from the configuration, and passes it to sm if that is a typed state machine.
func (c *Config) useBuild(sm StateMachine, b upkeep.Build) error {
	t, ok := sm.(upkeep.Typed)
	if !ok {
		return nil
	}
	b.Version = c.StateMachineVersion
	b.VersionMin = c.StateMachineVersionMin
	b.Dir = c.Dir
	return t.UseBuild(b)
}

// schemaDigest identifies the schemas of this build's state machines. It is "" if the node runs none that has one.
func (n *Node) schemaDigest() string {
	sum := sha256.New()
	size := 0
	for _, g := range n.groups {
		sum.Write(g.applier.Typed.Schema())
		size += len(g.applier.Typed.Schema())
	}
	if size == 0 || n.c.auxiliary() {
		return ""
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil))
}

// chosenSlots returns the end of each core's chosen prefix.
func chosenSlots(cores []*paxos.Replica) (slots []wire.Slot) {
	for _, core := range cores {
		slots = append(slots, core.Status().Chosen)
	}
	return slots
}

// checkLog lets each typed state machine execute its log up to the given slot, so that Open can refuse the build. The same
// checks stop the node later, for what it has yet to learn from its peers.
func (n *Node) checkLog(chosen []wire.Slot) error {
	for i, g := range n.groups {
		if g.applier.Typed.Schema() == nil || n.c.auxiliary() {
			continue
		}
		if g.awaitReplay(chosen[i]) {
			passed := make(chan struct{})
			g.applier.Typed.CheckLog(func() { close(passed) })
			n.wait(replayStall, passed, n.stopping, nil)
		}
		if err := n.Err(); err != nil {
			return err
		}
	}
	return nil
}

// replayStall is how long Open waits for the next slot of a replay. A command that blocks must not keep it from returning.
const replayStall = 2 * time.Second

// awaitReplay reports whether the group has applied the slot before it stalled or stopped.
func (g *Group) awaitReplay(slot wire.Slot) bool {
	applied := g.applier.Applied()
	for progressed := time.Now(); applied < slot; {
		if time.Since(progressed) > replayStall || !g.node.view.Sleep(time.Millisecond) {
			return false
		}
		if now := g.applier.Applied(); now > applied {
			applied = now
			progressed = time.Now()
		}
	}
	return true
}

// noteLeftovers tells the appliers which slots drainTyped had to leave in flight when the node last stopped. A release
// below feature.SavedAtClose left others too. The stored level tells, because a typed node takes the usual rise.
func (n *Node) noteLeftovers(cores []*paxos.Replica) {
	if !n.stoppedCleanly || n.admission.Levels().Level < feature.SavedAtClose {
		return
	}
	for i, g := range n.groups {
		if s := cores[i].Status(); s.Chosen <= g.applier.Applied() {
			g.applier.Typed.LeftInFlight(s.Last)
		}
	}
}
