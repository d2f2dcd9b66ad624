package fault

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/wire"
)

// This file implements the faults that act on processes.

// activeFault is a fault that is being injected.
type activeFault struct {
	*Injected
	i        *Injector
	ctx      context.Context
	loadDone <-chan struct{} // closed when the load has ended, which heals the fault early
	rng      *rand.Rand

	// effective is when the fault took effect, if injecting it takes noticeable time.
	effective time.Time

	counts []faultdisk.Counts // disk counters at the time of injection, indexed by node ID
}

func (n *activeFault) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	n.Notes = append(n.Notes, text)
	n.i.log("%s: %s", n.Fault, text)
}

func (n *activeFault) each(fn func(Node) error) error {
	return forEach(n.Nodes, func(id wire.NodeID) error { return fn(n.i.Cluster.Node(id)) })
}

// due returns the time at which the fault should be healed.
func (n *activeFault) due() time.Time { return n.Struck.Add(n.For) }

func (n *activeFault) kill() error   { return n.signal(Node.Kill) }
func (n *activeFault) stop() error   { return n.each(Node.Stop) }
func (n *activeFault) pause() error  { return n.signal(Node.Pause) }
func (n *activeFault) resume() error { return n.each(Node.Resume) }
func (n *activeFault) start() error {
	return n.each(func(m Node) error { return m.Start(n.ctx) })
}

// signal is like each, for an action that sends a signal. Through an agent, the fault's first signal takes effect when
// it arrives. An operation that the node answered before then must not count as the end of the outage.
func (n *activeFault) signal(send func(Node) error) error {
	err := n.each(send)
	if n.i.Site != nil && n.effective.IsZero() {
		if at := n.i.Site.Signalled(); at.After(n.Struck) {
			n.effective = at
		}
	}
	return err
}

// roll restarts the nodes one at a time, with the leader last.
func (n *activeFault) roll() error {
	order := slices.DeleteFunc(slices.Clone(n.Nodes), func(node wire.NodeID) bool { return node == n.LeaderBefore })
	if slices.Contains(n.Nodes, n.LeaderBefore) {
		order = append(order, n.LeaderBefore)
	}
	for k, node := range order {
		if !sleepUntil(n.ctx, n.Struck.Add(n.For*time.Duration(k)/time.Duration(len(order))), n.loadDone) {
			return nil // all nodes are up, so there is nothing to heal
		}
		m := n.i.Cluster.Node(node)
		if err := m.Stop(); err != nil {
			return err
		}
		if err := m.Start(n.ctx); err != nil {
			return err
		}
		if err := n.i.Cluster.CaughtUp(n.ctx, node); err != nil {
			return err
		}
	}
	sleepUntil(n.ctx, n.due(), n.loadDone)
	return nil
}

func (n *activeFault) replace() error {
	cluster, ok := n.i.Cluster.(Replacer)
	if !ok {
		return errors.New("this system cannot replace a node")
	}
	begun := time.Now()
	id, err := cluster.Replace(n.ctx, n.Nodes[0])
	if err == nil {
		n.note("node %d took the place of node %d, and voted after %s", id, n.Nodes[0], time.Since(begun).Round(time.Millisecond))
	}
	return err
}
