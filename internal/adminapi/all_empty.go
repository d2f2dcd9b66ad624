package adminapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
)

// This file decides whether a node with --start alone and --join-via may bootstrap a cluster.

// ListenFor is how long members that are not listed get to dial the empty nodes, which they try several times a second.
// AllEmpty must hold before and after that time.
const ListenFor = time.Second

// bootstrapByHand is advice only where evidence is missing, and not where a node knows of a cluster.
const bootstrapByHand = "if there is no cluster yet, you can also start it once without --join-via"

var errNotListed = errors.New("--join-via does not list two or more nodes, each by an address of its own; " + bootstrapByHand)

// EmptyAnswer is what the node at one address says about its past.
type EmptyAnswer struct {
	Addr   string
	Silent string // why it has not answered, or "" if it has
	Node   wire.NodeID
	Used   bool // it has a cluster UUID, or is recovering
	Report Report
}

func (a EmptyAnswer) String() string { return fmt.Sprintf("node %d (%s)", a.Node, a.Addr) }

// AllEmpty returns nil if every address has answered, and no node knows of a cluster.
func AllEmpty(ctx context.Context, answers []EmptyAnswer, self wire.NodeID, via []string) error {
	for _, a := range answers {
		switch {
		case a.Silent != "":
			return fmt.Errorf("%s does not answer: %s; %s", a.Addr, a.Silent, bootstrapByHand)
		case a.Used:
			return fmt.Errorf("%v has been part of a cluster", a)
		case a.Report.Start.Rejoin:
			return fmt.Errorf("%v has --rejoin, so it has been part of a cluster", a)
		case a.Report.Dialer != nil:
			return fmt.Errorf("a member of the cluster with UUID %s has dialed %v: check that the data directories are "+
				"in place, and list all members in --join-via", a.Report.Dialer.UUID, a)
		case a.Report.Start.AloneVia != nil && a.Node < self:
			return fmt.Errorf("%v has --start alone too, and goes first", a)
		}
	}
	return checkListed(ctx, answers, via)
}

// checkListed demands that each entry of via stands for one node, because a name for several may list only those that are up.
func checkListed(ctx context.Context, answers []EmptyAnswer, via []string) error {
	listed := map[wire.NodeID]bool{}
	for _, name := range via {
		var node wire.NodeID
		for _, addr := range netutil.Expand(ctx, []string{name}) {
			i := slices.IndexFunc(answers, func(a EmptyAnswer) bool { return a.Addr == addr })
			if i < 0 || node != 0 && answers[i].Node != node {
				return errNotListed
			}
			node = answers[i].Node
		}
		listed[node] = true
	}
	if len(listed) < max(len(via), 2) {
		return errNotListed
	}
	return nil
}
