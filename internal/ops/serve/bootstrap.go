package serve

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// This file decides whether a node with --start alone and --join-via may bootstrap a cluster.

// listenFor is how long members that are not listed get to dial the empty nodes, which they try several times a second.
const listenFor = time.Second

// bootstrapByHand is advice only where evidence is missing, and not where a node knows of a cluster.
const bootstrapByHand = "if there is no cluster yet, you can also start it once without --join-via"

var (
	errListening = errors.New("it listens for members of an existing cluster before it bootstraps one")
	errNotListed = errors.New("--join-via does not list two or more nodes, each by an address of its own; " + bootstrapByHand)
)

// askAndListen is like ask, but allows a bootstrap only if the answer is the same after listenFor. addr is where the open
// node listens: the members may find the node, even if it does not find them.
func (s *Start) askAndListen(ctx context.Context, addr string) (answer, error) {
	a, err := s.ask(ctx, addr)
	if !a.bootstrap {
		return a, err
	}
	if err := await.Sleep(ctx, listenFor); err != nil {
		return answer{}, err
	}
	return s.ask(ctx, addr)
}

// allEmpty returns nil if every address has answered, and no node knows of a cluster.
func allEmpty(ctx context.Context, conns admin.Conns, self wire.NodeID, via []string) error {
	for _, c := range conns {
		if c.Err != nil {
			return fmt.Errorf("%s does not answer: %s; %s", c.Addr, admin.Why(c.Err), bootstrapByHand)
		}
		r, err := healthOf(ctx, c)
		switch {
		case err != nil:
			return fmt.Errorf("%s does not answer: %s", c.Addr, admin.Why(err))
		case c.Founding != "" || c.Status.Suspect != "":
			return fmt.Errorf("%v has been part of a cluster", c)
		case r.Start.Rejoin:
			return fmt.Errorf("%v has --rejoin, so it has been part of a cluster", c)
		case r.Dialer != nil:
			return fmt.Errorf("a member of the cluster with UUID %s has dialed %v: check that the data directories are "+
				"in place, and list all members in --join-via", r.Dialer.UUID, c)
		case r.Start.AloneVia != nil && c.Node < self:
			return fmt.Errorf("%v has --start alone too, and goes first", c)
		}
	}
	return checkListed(ctx, conns, via)
}

// checkListed demands that each entry of via stands for one node, because a name for several may list only those that are up.
func checkListed(ctx context.Context, conns admin.Conns, via []string) error {
	listed := map[wire.NodeID]bool{}
	for _, name := range via {
		var node wire.NodeID
		for _, addr := range netutil.Expand(ctx, []string{name}) {
			c := conns.At(addr)
			if c == nil || node != 0 && c.Node != node {
				return errNotListed
			}
			node = c.Node
		}
		listed[node] = true
	}
	if len(listed) < max(len(via), 2) {
		return errNotListed
	}
	return nil
}
