package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/internal/membership"
)

// bootstrapPoll is how often Bootstrap looks for the cluster UUID.
const bootstrapPoll = 10 * time.Millisecond

// Bootstrap creates the cluster, as "paxbench init" does. Call it on any one of the initial members, which must all be
// running. It returns nil once this node belongs to a cluster, whether or not this call has created it. It changes nothing
// if any member has data, so it is harmless to repeat it, or to call it on several nodes at once.
//
// Call it only when an operator asks for a new cluster. A program that calls it at every start creates an empty cluster
// whenever all nodes have lost their directories, as with Config.Unattended.
//
// If ctx ends first, the error says what the node waits for. The cluster may then still come into being, if all members
// have answered. Bootstrap needs the TCP transport; with your own, set Config.Bootstrap for the first start.
func (n *Node) Bootstrap(ctx context.Context) error {
	if !n.admission.HasHandshake() {
		return errors.New("engine: Node.Bootstrap needs the TCP transport: set Config.Bootstrap for the first start instead")
	}
	if n.ClusterUUID() != "" {
		return nil
	}
	if n.c.Join {
		return fmt.Errorf("engine: node %d joins a cluster, and cannot create one: bootstrap an initial member", n.c.Node)
	}
	if ctx.Err() == nil {
		withdraw := n.admission.RequestBootstrap()
		defer withdraw()
	}
	poll := time.NewTicker(bootstrapPoll)
	defer poll.Stop()
	for n.ClusterUUID() == "" {
		select {
		case <-poll.C:
		case <-n.stopping:
			return errors.Join(ErrClosed, n.Err())
		case <-ctx.Done():
			if why := n.Ready(); why != nil {
				return fmt.Errorf("engine: bootstrap: %w: %v", ctx.Err(), why)
			}
			return fmt.Errorf("engine: bootstrap: %w", ctx.Err())
		}
	}
	return nil
}

// createFirst creates the cluster once all nodes at Config.JoinVia are empty, or stops the node if it must join one instead.
func (n *Node) createFirst() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() { // Node.Bootstrap or "paxbench init" may come first
		poll := time.NewTicker(bootstrapPoll)
		defer poll.Stop()
		for range poll.C {
			if ctx.Err() != nil || n.down() || n.ClusterUUID() != "" {
				cancel()
				return
			}
		}
	}()
	c := n.c.joinConfig()
	c.Listen = n.Addr().String()
	logged := ""
	err := membership.AwaitAllEmpty(ctx, c, func(why error) {
		if why.Error() != logged {
			logged = why.Error()
			n.log.Warn("this node creates a cluster once every node at JoinVia has answered that it is empty", "err", why)
		}
	})
	if err == nil {
		_ = n.Bootstrap(ctx) // it fails only if the node stops, which Err reports
	} else if errors.Is(err, membership.ErrClusterFound) && n.ClusterUUID() == "" {
		n.fail(fmt.Errorf("engine: %w", err))
	}
}
