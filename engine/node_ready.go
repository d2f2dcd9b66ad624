package engine

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// lag returns the number of slots that the replica knows to be chosen but has not applied.
func (s *Status) lag() wire.Slot {
	if s.Auxiliary {
		return 0
	}
	return max(s.Heard, s.Applied) - s.Applied
}

// readyWindows is the largest lag, in multiples of Config.Window, at which a node still counts as caught up.
const readyWindows = 4

// Ready returns nil if the node is ready, and otherwise an error that says why not. A node is ready if, in every group,
// it votes (unless it is a read replica), knows the leader and has caught up. Ready does not block.
//
// While a node is not ready, the cluster may not survive the loss of another one. In a rolling restart, wait for each
// node to become ready before stopping the next.
func (n *Node) Ready() error {
	switch {
	case n.Err() != nil:
		return n.Err()
	case n.down():
		return errors.New("the node is stopping")
	case n.waiting.now.Load() != nil:
		return errors.New(n.waiting.String())
	}
	for _, g := range n.groups {
		s := g.statusNow(nil, "")
		switch {
		case s.Removed:
			return fmt.Errorf("group %d: this node has been removed", g.id)
		case s.Suspect != "":
			return fmt.Errorf("group %d: this node does not vote: %s", g.id, s.Suspect)
		case s.Leader == 0:
			return fmt.Errorf("group %d: no leader is known", g.id)
		case s.lag() > readyWindows*wire.Slot(n.c.Window):
			return fmt.Errorf("group %d: this node lags by %d slots", g.id, s.lag())
		}
	}
	return nil
}
