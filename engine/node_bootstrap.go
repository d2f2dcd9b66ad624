package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/internal/membership"
	"github.com/paxbench/paxbench/internal/adminapi"
)

// bootstrapPoll is how often Bootstrap looks for the cluster UUID.
const bootstrapPoll = 10 * time.Millisecond

// Bootstrap creates the cluster, as "paxbench init" does. Call it on any one of the initial members, which must all be
// running. It returns nil once this node belongs to a cluster, whether or not this call has created it. It changes nothing
// if any member has data, so it is harmless to repeat it, or to call it on several nodes at once. It fails if a later member
// of an existing cluster has dialed the waiting node. On a node that creates the cluster by itself once all nodes at
// Config.JoinVia are empty, it only waits for that.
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
	if n.c.goesFirst || ctx.Err() != nil {
		return n.awaitCluster(ctx)
	}
	return n.requestCluster(ctx)
}

// requestCluster asks for the cluster until it exists. The handshake consults the initial members, so only the dial of a
// later member needs a check here.
func (n *Node) requestCluster(ctx context.Context) error {
	if d := n.admission.Dialer(); d != nil && n.admission.AwaitsInit() {
		if _, initial := n.c.Members[d.Node]; !initial {
			return fmt.Errorf("engine: bootstrap: node %d of the cluster with UUID %s has dialed this node, so that cluster "+
				"still has data: open this node on its original directory, or with JoinVia (--join-via). To give that "+
				"cluster up, stop its nodes and restart this one", d.Node, d.UUID)
		}
	}
	withdraw := n.admission.RequestBootstrap()
	defer withdraw()
	return n.awaitCluster(ctx)
}

// awaitCluster returns nil once the node has a cluster UUID.
func (n *Node) awaitCluster(ctx context.Context) error {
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
	go func() {
		select {
		case <-n.stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	c := n.c.joinConfig()
	c.Listen = n.Addr().String()
	waits := func(why error) {
		if n.firstObstacle.Swap(why.Error()) != why.Error() {
			n.log.Warn(firstWaits, "err", why)
		}
	}
	err := membership.AwaitAllEmpty(ctx, c, waits)
	if err == nil {
		err = n.requestCluster(ctx)
	}
	switch {
	case errors.Is(err, membership.ErrClusterFound):
		n.fail(fmt.Errorf("engine: %w", err))
	case err != nil && !n.down():
		waits(err)
	}
}

// firstWaits describes a node whose createFirst has not asked for the cluster yet.
const firstWaits = "this node creates a cluster once every node at JoinVia has answered that it is empty"

// noCluster is the error of Ready while the node waits for its cluster to be created. why is the handshake's reason, which
// considers only the initial members.
func (n *Node) noCluster(why string) error {
	if n.c.goesFirst {
		why = firstWaits
		if obstacle := n.firstObstacle.Load(); obstacle != "" {
			why += ": " + obstacle
		}
	}
	return adminapi.NoClusterError(why)
}
