package engine

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/wire"
)

// lag returns the number of slots that the replica knows to be chosen but has not applied.
func (s *Status) lag() wire.Slot {
	if s.Auxiliary {
		return 0
	}
	return max(s.Heard, s.Applied) - s.Applied
}

// readyWindows is the largest lag of a ready node, in multiples of Config.Window.
const readyWindows = 4

// readyLag returns the largest lag of a ready replica. The no-ops of a membership change are chosen in bursts that
// exceed the window, and do not count.
func (g *Group) readyLag(applied wire.Slot) wire.Slot {
	lag := readyWindows * wire.Slot(g.node.c.Window)
	if m := g.loop.Members().Newest(); m.Slot <= applied && applied < m.From {
		lag += m.From - 1 - applied
	}
	return lag
}

// Ready returns nil if the node is ready, and otherwise an error that says why not. A node is ready if, in every group,
// it votes (unless it is a read replica), knows the leader and has caught up. To be caught up, it must have applied
// every slot that was chosen when it found the leader, and every slot that it has known to be chosen for more than a
// few seconds. Ready never blocks on the log or the state machine, but it can block while the identity file is being
// written.
//
// While a node is not ready, the cluster may not survive the loss of another one. In a rolling restart, wait for each
// node to become ready before stopping the next. Ready describes only this node; "paxbench status" also checks the
// links between the others.
func (n *Node) Ready() error {
	if err := n.caughtUp(); err != nil {
		return err
	}
	if n.admission.ChecksBuild() {
		return errors.New("this node is checking its new build against the data")
	}
	for _, g := range n.groups {
		if g.applier.Replay.Running() {
			return fmt.Errorf("group %d: this node has yet to reach the state that it had before its restart", g.id)
		}
		switch d := g.applier.Hashes.Divergence(); {
		case d.Waits():
			return fmt.Errorf("group %d: a peer has another state, and this node waits for a majority to confirm its own", g.id)
		case d.Refuses():
			return d.Err()
		}
	}
	return nil
}

// caughtUp is Ready without the checks of the build and the state, which need the current state.
func (n *Node) caughtUp() error {
	switch {
	case n.Err() != nil:
		return n.Err()
	case n.down():
		return errors.New("the node is stopping")
	case n.waiting.Active():
		return errors.New(n.waiting.String())
	case n.disk.Writing() > replica.ReadyDelay:
		return errors.New("the disk has not finished a write to the log")
	}
	if err := n.joiner.Err(); err != nil {
		return err
	}
	if why := n.admission.Waits(); why != "" {
		if n.admission.AwaitsInit() {
			return n.noCluster(why)
		}
		return errors.New(why)
	}
	for _, g := range n.groups {
		s := g.statusNow(nil, "")
		switch goal, hung := g.loop.Progress(); {
		case hung:
			return fmt.Errorf("group %d: the state machine hangs in %s", g.id, g.applier.BusyWith())
		case g.applier.Scrubber.StoreLost() != nil:
			return fmt.Errorf("group %d: do not stop this node before it has saved its state: %w", g.id,
				g.applier.Scrubber.StoreLost())
		case s.Removed:
			return fmt.Errorf("group %d: this node has been removed", g.id)
		case s.Suspect != "":
			return fmt.Errorf("group %d: this node does not vote: %s", g.id, s.Suspect)
		case s.AwaitsMainNodes:
			return fmt.Errorf("group %d: a restored cluster with auxiliary nodes needs every main node once: start them all", g.id)
		case s.Leader == 0:
			return fmt.Errorf("group %d: no leader is known", g.id)
		case s.lag() > g.readyLag(s.Applied):
			return fmt.Errorf("group %d: this node lags by %d slots", g.id, s.lag())
		case s.Applied < goal && !s.Auxiliary:
			return fmt.Errorf("group %d: this node has applied its log up to slot %d of %d", g.id, s.Applied, goal)
		}
	}
	return nil
}
